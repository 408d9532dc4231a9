import { errorName } from '../../base/errors.ts'
import { pluralize } from '../../base/words.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isDone, isGivenUp } from '../../ledger/format/state.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { formatDuration, formatTime } from '../format.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import type { LetterTarget } from '../stored-messages/resolve-letters.ts'
import type { CheckedSystem } from '../system.ts'
import { ignoreUnlessRequired, type Unchecked } from '../unchecked.ts'
import { describeOldRuns, type FirstRun, findOldRuns } from './old-runs.ts'
import { earliest, findUncertainRun, type UncertainRun } from './uncertain-runs.ts'

/*
 * A redrive repeats a handler's external call. That is harmful if an earlier call has succeeded, and the called service
 * has forgotten its idempotency key. So `redrive` looks for two signs in each dead letter's ledger rows:
 *
 *   an uncertain run   timed out, crashed or got a server error        a note on the event, and a warning
 *   an old run         was so long ago that its key may have expired   only a warning
 *
 * There is one warning for each handler. Old runs get no note, because their notes would hide the others.
 */

export type CallCheck = {
  /** Reads the ledger rows of the stored ones among these dead letters. A row that could not be read is missing. */
  readonly readRows: (targets: readonly LetterTarget[]) => Promise<StoredRows>
  /** Returns a note for each of these dead letters whose call may have succeeded. */
  readonly ofLetters: (targets: readonly LetterTarget[], rows: StoredRows) => readonly (string | undefined)[]
  /** The same for a dead outbox row. Only those of workers have run a handler. */
  readonly ofRow: (item: DeadItem) => Promise<string | undefined>
  /** Returns the warnings about all dead letters that were checked so far. */
  readonly warnings: () => readonly string[]
}

type StoredRows = ReadonlyMap<LetterTarget, LedgerRow | undefined>

type CallCheckOptions = { readonly dryRun?: boolean; readonly onUncertain?: (item: DeadItem) => void }

/** What one redrive has found. A dead letter is *listed under* its handler, or under `worker` if it is a worker's. */
type Findings = {
  /** One run for each dead letter that has any, by the name that the dead letter is listed under. */
  readonly uncertainRuns: Map<string, UncertainRun[]>
  readonly oldRuns: (FirstRun & { readonly listedUnder: string })[]
}

type Check = CallCheckOptions & {
  readonly system: CheckedSystem
  readonly unchecked: Unchecked
  readonly findings: Findings
}

export function createCallCheck(system: CheckedSystem, unchecked: Unchecked, options: CallCheckOptions): CallCheck {
  const findings: Findings = { uncertainRuns: new Map(), oldRuns: [] }
  const check: Check = { ...options, system, unchecked, findings }

  return {
    readRows: (targets) => readStoredRows(check, targets),
    ofLetters: (targets, storedRows) =>
      targets.map((target) => {
        const rows = target.copy?.ledgerEntries.map(({ row }) => row) ?? [storedRows.get(target)]
        return recordRuns(check, target.letter.item, rows)
      }),
    ofRow: async (item) => {
      if (item.handler !== 'worker') return undefined
      const event = await readFromAllLedgers(system, item.id).catch((error) => reportUnread(check, error))
      const rows = event?.ledgerEntries.map(({ row }) => row) ?? []
      return recordRuns(check, item, rows.filter(isGivenUp))
    },
    warnings: () => warningsOf(findings, adviceFor(options), system.clock.now()),
  }
}

/** Reads the rows with one batch for each ledger. A target that has a DLQ message (`copy`) brings its rows along. */
async function readStoredRows(check: Check, targets: readonly LetterTarget[]): Promise<StoredRows> {
  const rows = new Map<LetterTarget, LedgerRow | undefined>()
  const withoutCopy = targets.filter(({ copy }) => copy === undefined)

  for (const ofOneLedger of Map.groupBy(withoutCopy, ({ letter }) => letter.ledger.tableName).values()) {
    const letters = ofOneLedger.map(({ letter }) => letter)
    const ledger = letters[0]?.ledger
    const read = ledger && (await readRows(ledger, letters).catch((error) => reportUnread(check, error)))
    for (const [n, target] of ofOneLedger.entries()) rows.set(target, read?.[n])
  }
  return rows
}

/** These reads only add warnings, so a passing fault must not fail the redrive. */
function reportUnread({ unchecked }: Check, error: unknown): undefined {
  ignoreUnlessRequired(error)
  unchecked.add(`whether earlier attempts timed out or crashed: the ledger could not be read (${errorName(error)})`)
}

/** Adds a dead letter's old and uncertain runs to the findings. Returns its note, if it has an uncertain run. */
function recordRuns(check: Check, item: DeadItem, read: readonly (LedgerRow | undefined)[]): string | undefined {
  const { uncertainRuns, oldRuns } = check.findings
  const now = check.system.clock.now()
  const rows = read.filter((row) => row !== undefined)
  for (const run of findOldRuns(item, rows, now)) oldRuns.push({ ...run, listedUnder: item.handler })

  const unfinished = rows.filter((row) => !isDone(row))
  const { run, mayMissTimeout } = findUncertainRun(item, unfinished)
  if (mayMissTimeout && check.dryRun)
    check.unchecked.add(
      `whether the first attempts of ${item.handler} timed out: the ledger keeps only the last errors`,
    )
  if (run === undefined) return undefined

  const runs = uncertainRuns.get(item.handler) ?? []
  runs.push(run)
  uncertainRuns.set(item.handler, runs)
  check.onUncertain?.(item)

  const when = run.at === undefined ? '' : ` ${ago(now - run.at, run.mayBeOlder)}`
  return `An attempt ${run.how}${when}, so its call may have succeeded`
}

/** A handler's old runs are appended to the warning about its uncertain runs. Without those, they get their own. */
function warningsOf({ uncertainRuns, oldRuns }: Findings, advice: string, now: number): readonly string[] {
  const aboutUncertain = Array.from(uncertainRuns, ([name, runs]) => {
    const alsoOld = oldRuns.filter(({ listedUnder }) => listedUnder === name)
    return [describeUncertain(name, runs, now), advice, ...describeOld(alsoOld, now)].join(' ')
  })

  const onlyOld = oldRuns.filter(({ listedUnder }) => !uncertainRuns.has(listedUnder))
  return [...aboutUncertain, ...describeOld(onlyOld, now).map((text) => `${text} ${advice}`)]
}

function describeUncertain(name: string, runs: readonly UncertainRun[], now: number): string {
  const hows = [...new Set(runs.map(({ how }) => how))].join(', or ')
  const at = earliest(runs)?.at
  const mayBeOlder = runs.some((run) => run.mayBeOlder)
  const orEarlier = mayBeOlder ? ' or earlier' : ''
  const when = at === undefined ? '' : ` The first was ${ago(now - at, mayBeOlder)}, at ${formatTime(at)}${orEarlier}.`
  return `In ${name}, ${pluralize(runs.length, 'event has', 'events have')} an attempt that ${hows}.${when} Its call may have succeeded, and a redrive repeats it.`
}

/** Returns one text for each handler. */
function describeOld(runs: readonly FirstRun[], now: number): readonly string[] {
  const byHandler = Map.groupBy(runs, ({ handler }) => handler)
  return Array.from(byHandler, ([handler, own]) => describeOldRuns(handler, own, now))
}

function adviceFor({ dryRun }: CallCheckOptions): string {
  const step = dryRun
    ? 'Before you redrive, check with the called service which calls took effect, and whether it still keeps their idempotency keys.'
    : 'Check with the called service which calls took effect twice.'
  return `${step} See "A call may have succeeded" in the runbook.`
}

function ago(ms: number, mayBeOlder: boolean): string {
  return `${mayBeOlder ? 'at least ' : ''}${formatDuration(ms)} ago`
}
