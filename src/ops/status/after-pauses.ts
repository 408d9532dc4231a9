import { DEFAULT_BACKOFF } from '../../base/backoff.ts'
import { pluralize } from '../../base/words.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { hasEnd, type PauseEnd, readPauseEnds } from '../../ledger/pauses/dynamo-pauses.ts'
import { formatTime } from '../format.ts'
import type { Notice } from '../notice.ts'
import { retryOf } from '../show/list-retries.ts'
import { ifAllowed } from '../unchecked.ts'
import { appliesTo, withHeirs } from '../wiring/heirs.ts'
import type { OpenEvent } from './open-events.ts'

/*
 * Is an event that has missed its time late, or has a pause sent it back? An event that meets a pause waits again, and
 * its ledger row does not record that. This wait grows with the event's age, to save its receives. So after two days under
 * `retryLater({ all: true })`, most events are half an hour past their stored time, and most of the time no pause is in force.
 *
 *   1. No pause of its handler has ended since it was due.          late
 *   2. The longest wait from the end of that pause has not passed.  sent back
 *   3. Otherwise.                                                   late
 */

/** An event that a pause has sent back. It is tried again by `returnsBy`. Times are in epoch milliseconds. */
type SentBack = { readonly pauseEnd: number; readonly returnsBy: number }

/** An event that is past the time of its next run. */
type Missed = { readonly event: OpenEvent; readonly due: number }

/** The usual longest backoff, with its jitter. */
const BACKOFF_MS = DEFAULT_BACKOFF.capSeconds * 1200
/** Beyond that, `waitSeconds` grows by 1 % with each receive, and so by a hundredth of the time that has passed. */
const GROWTH = 0.01

/** Makes no request unless an event has missed its time. `readPauses` reports it if the pauses cannot be read. */
export async function readSentBack(
  ledger: LedgerTable,
  missed: readonly Missed[],
): Promise<ReadonlyMap<OpenEvent, SentBack>> {
  if (missed.length === 0) return new Map()
  const reading = readPauseEnds(ledger).then((ends) => withHeirs(ledger, ends))
  const pauses = ((await ifAllowed(reading, '', new Set())) ?? []).filter(hasEnd)

  const sentBack = new Map<OpenEvent, SentBack>()
  for (const one of missed) {
    const wait = waitAfter(pauses, one)
    if (wait !== undefined && wait.returnsBy > ledger.clock.now()) sentBack.set(one.event, wait)
  }
  return sentBack
}

function waitAfter(pauses: readonly PauseEnd[], { event: { entry }, due }: Missed): SentBack | undefined {
  const met = pauses.filter((pause) => appliesTo(pause, entry.name) && pause.end >= due)
  if (met.length === 0) return undefined

  const pauseEnd = Math.max(...met.map(({ end }) => end))
  // The message can be older than its ledger row, because pauses may have kept it from its first run.
  const starts = met.flatMap(({ spans }) =>
    spans.flatMap(([start, end]) => (start > 0 && end >= entry.since ? start : [])),
  )
  const ageMs = pauseEnd - Math.min(entry.since, ...starts)
  return { pauseEnd, returnsBy: Math.ceil(pauseEnd + Math.min(ageMs, BACKOFF_MS) + ageMs * GROWTH) }
}

/** Says for each handler what such events wait for. While a pause is in force, its own concern says that. */
export function sentBackNotes(sentBack: ReadonlyMap<OpenEvent, SentBack>, now: number): readonly Notice[] {
  const byHandler = Map.groupBy(sentBack, ([{ entry }]) => entry.name)
  return [...byHandler].flatMap(([name, own]) => {
    const latest = (time: keyof SentBack): number => own.reduce((last, [, one]) => Math.max(last, one[time]), 0)
    const [example] = own.find(([{ error }]) => error !== undefined) ?? own[0] ?? []
    if (example === undefined || latest('pauseEnd') > now) return []

    const reason = example.error ?? retryOf(example.entry, example.row).reason
    const text = `${name} was paused until ${formatTime(latest('pauseEnd'))}, and has ${pluralize(own.length, 'event')} waiting for the next delivery (${reason}). That wait grows during a long outage, and ends by ${formatTime(latest('returnsBy'))}.`
    return { kind: 'after-pause', text }
  })
}
