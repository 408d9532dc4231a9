import { stepOf } from '../../ledger/dynamo-limits.ts'
import type { LedgerRow, Rate } from '../../ledger/ledger-row.ts'
import type { OpenEntry } from '../../ledger/list-open.ts'
import { isClaimed, isKeptForever, lastDue } from '../../ledger/state.ts'
import { failureKind } from '../failure-kind.ts'

/*
 * Under a backlog, a retry waits at the end of the line. So every call can fail for hours before one event has used three
 * attempts. This file compares the failures with the starts of the same time.
 */

/** An event that waits for its turn or its next page. `row` may be its item in the index. `error`: why it has failed before. */
export type Waiting = {
  readonly entry: OpenEntry
  readonly row: LedgerRow
  readonly limit?: Rate
  readonly error?: string | undefined
}

/** Events that have failed, and whose retry waits for its turn. */
export type FailedWaits = {
  readonly count: number
  /** When the first of them has failed, in ms since 1970. */
  readonly since: number
  /** The most frequent error, and an event that has it. */
  readonly failure: string
  readonly example: string
  /** More than half of the recent starts under this rate limit have failed. */
  readonly isMost: boolean
}

const LEAST_FAILURES = 5
/** As without a limit, a trouble of less than a minute needs no attention. In ms. */
const SHORTEST_MS = 60_000
/** So many turns show how fast a slow line moves. */
const LEAST_TURNS = 50

/** For a row that waits for its turn. That of a suspect, whose process has crashed, is claimed before it is due. */
export const hasFailed = (row: LedgerRow, now: number): boolean =>
  row.attempts > 0 || (isClaimed(row) && lastDue(row) > now)

/** For a row that waits for its turn. Earlier rounds and pages count as runs too, so such rows are left out. */
export const wasPutOff = (row: LedgerRow, now: number): boolean =>
  row.runs > 0 && row.round === 0 && !isKeptForever(row) && !isClaimed(row) && !hasFailed(row, now)

/** The index has no errors. There, the time at which the retry took its turn stands for the failure. */
const failedAt = ({ row }: Waiting): number => (row.attempts > 0 ? row.errors?.at(-1)?.at : undefined) ?? row.changed

/** `all`: the waits of one ledger. `capped`: handlers of which they are a sample. Returns a summary for some of them. */
export function judgeFailedWaits(
  all: readonly Waiting[],
  capped: ReadonlySet<string>,
  now: number,
): (some: readonly Waiting[]) => FailedWaits | undefined {
  const byLimit = Map.groupBy(all, ({ limit }) => limit?.name)
  const failing = new Set([...byLimit].flatMap(([name, line]) => (mostHaveFailed(line, capped, now) ? [name] : [])))
  return (some) => {
    const failed = some.filter(({ error }) => error !== undefined)
    const kinds = [...Map.groupBy(failed, ({ error = '' }) => failureKind(error)).values()]
    const main = kinds.sort((a, b) => b.length - a.length)[0]?.[0]
    if (main?.error === undefined) return undefined
    const since = failed.reduce((first, one) => Math.min(first, one.row.errors?.[0]?.at ?? failedAt(one)), now)
    const isMost = failing.has(main.limit?.name)
    return { count: failed.length, since, failure: main.error, example: main.entry.id, isMost }
  }
}

/** It tries each failure as the beginning, so that hours of success do not hide an outage that follows them. */
function mostHaveFailed(line: readonly Waiting[], capped: ReadonlySet<string>, now: number): boolean {
  const limit = line[0]?.limit
  if (limit === undefined) return false
  // Each `key` has a line of its own, so together they are faster than the limit. A sample is slower.
  const isSample = line.some(({ entry }) => capped.has(entry.name))
  const startsPerMs = Math.max(turnsPerMs(line, now), isSample ? 0 : 1 / stepOf(limit))
  const newestFirst = line.flatMap((one) => (one.error === undefined ? [] : failedAt(one))).sort((a, b) => b - a)
  return newestFirst.some(
    (at, n) => n + 1 >= LEAST_FAILURES && n + 1 > (Math.max(SHORTEST_MS, now - at) * startsPerMs) / 2,
  )
}

/** How close together the next turns are. */
function turnsPerMs(line: readonly Waiting[], now: number): number {
  const ahead = line.flatMap(({ row }) => (lastDue(row) > now ? lastDue(row) - now : [])).sort((a, b) => a - b)
  const next = ahead.filter((ms, n) => n < LEAST_TURNS || ms < SHORTEST_MS)
  return next.length / Math.max(SHORTEST_MS, next.at(-1) ?? 0)
}
