import type { Item } from '../format/items.ts'
import { NEVER_DUE } from '../format/ledger-row.ts'

/*
 * The pause history of a handler or consumer. `verify` excludes paused time when it decides whether an event is
 * overdue.
 *
 * When was it paused? Normally the stored spans say so. But some stored pauses have only the end of a pause, in `until`
 * or `resumed`. So if no span reaches such an end, all time before it counts as paused.
 */

/** The start and end of a pause, in epoch milliseconds. The start is 0 if it was not recorded. */
export type Span = readonly [since: number, until: number]

/**
 * The attributes of a pause item. Handlers write their pause history to `spans` and operators to `operatorSpans`, so
 * that they cannot overwrite each other.
 */
type PauseItem = {
  /** When the handler's own latest pause ends. `resume` removes it. */
  readonly until?: number
  /** When an operator last ran `resume`. */
  readonly resumed?: number
  /** The operator's latest pause, which may have run out. It is not in `operatorSpans` yet. `resume` removes it. */
  readonly operator?: { readonly since: number; readonly until?: number }
  readonly spans?: readonly Span[]
  readonly operatorSpans?: readonly Span[]
}

/** The maximum length of a pause history. It keeps the item small, because every consumer reads it every 10 seconds. */
const MAX_SPANS = 8
/**
 * Two pauses that a handler sets with `retryLater({ all: true })` count as one outage if they are at most this far
 * apart. During an outage, the next pause follows within six minutes, when an event is redelivered and fails again.
 */
const SAME_OUTAGE_MS = 420_000

/** Returns the periods during which the handler paused itself, oldest first. */
export function ownSpans(item: Item): readonly Span[] {
  const { until = 0, resumed = 0, spans = [] } = item as PauseItem
  // `resume` does not rewrite `spans`, so cut off the part of a pause that never took place.
  const known = spans.map(([since, end]): Span => [since, Math.min(end, Math.max(until, resumed))])
  return until > (known.at(-1)?.[1] ?? 0) ? [...known, [0, until]] : known
}

/**
 * Returns the start and end of each recent pause that an operator has set. To end the current pause early, pass its new
 * end as `end`.
 */
export function operatorSpans(item: Item, end = NEVER_DUE): readonly Span[] {
  const { operator, resumed = 0, operatorSpans: ended = [] } = item as PauseItem
  // Whether a stored span accounts for the pause that the last `resume` ended.
  const isKnown = resumed === 0 || [...ended, ...ownSpans(item)].some(([, until]) => until >= resumed)
  const earlier: readonly Span[] = isKnown ? ended : [[0, resumed]]
  return operator ? withSpan(earlier, [operator.since, Math.min(end, operator.until ?? NEVER_DUE)]) : earlier
}

/**
 * Adds a pause that a handler has set with `retryLater({ all: true })` to the handler's pause history. If the previous
 * pause ended only a few minutes ago, both belong to the same outage, and are merged. `due` is when the event that
 * causes the pause is retried.
 */
export function withOwnPause(spans: readonly Span[], now: number, until: number, due = until): readonly Span[] {
  const [since, end] = spans.at(-1) ?? [0, 0]
  // The longer an outage has lasted, the larger the gap between two pauses that still counts as the same outage.
  // Retries slow down over time: after a day, an event is retried about every 15 minutes, but each retry pauses the
  // handler for only about 90 seconds. A pause stops growing at five minutes, and the event's own delay does not.
  const growth = Math.min((end - since) / 50, Math.max((until - now) * 10, due - now))
  const goesOn = end > 0 && now - end <= SAME_OUTAGE_MS + growth
  return goesOn ? [...spans.slice(0, -1), [since, Math.max(end, until)]] : withSpan(spans, [now, until])
}

/**
 * Appends a pause to the history. Drops pauses older than 14 days, and then the shortest ones, to stay within
 * `MAX_SPANS`.
 */
function withSpan(spans: readonly Span[], last: Span): readonly Span[] {
  const recent = spans.filter(([, until]) => last[0] - until < 14 * 86_400_000)
  const longest = [...recent].sort((a, b) => b[1] - b[0] - (a[1] - a[0]) || b[1] - a[1]).slice(0, MAX_SPANS - 1)
  return [...recent.filter((span) => longest.includes(span)), last]
}

/** Returns how many ms between `from` and `to` are not covered by any of these pauses. */
export function timeOutside(spans: readonly Span[], from: number, to: number): number {
  let outside = 0
  let reached = from
  for (const [since, until] of [...spans].sort((a, b) => a[0] - b[0])) {
    outside += Math.max(0, Math.min(since, to) - reached)
    reached = Math.max(reached, since, until)
  }
  return outside + Math.max(0, to - reached)
}
