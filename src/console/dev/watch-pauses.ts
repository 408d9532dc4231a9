import { type LedgerTable, readPauseEnds } from '../../ops/local/local-ledger.ts'

const POLL_MS = 1000

/**
 * Calls `onEnd` after each end of a pause, until `signal` aborts. It reads the ledger, because the console, a command,
 * the user's app and the clock can all end a pause.
 */
export async function watchPauses(ledger: LedgerTable, onEnd: () => void, signal: AbortSignal): Promise<void> {
  const { clock } = ledger
  const seen = new Map<string, number>()

  while (!signal.aborted) {
    // If the read fails, the next one finds the same ends.
    const pauses = await readPauseEnds(ledger).catch(() => [])
    const ended = pauses.filter(({ name, end }) => end <= clock.now() && end !== seen.get(name))
    for (const { name, end } of ended) seen.set(name, end)
    if (ended.length > 0) onEnd()

    await clock.sleep(POLL_MS, signal).catch(() => {})
  }
}
