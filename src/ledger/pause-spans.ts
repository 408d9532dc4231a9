import type { Item } from './items.ts'
import { NEVER } from './ledger-row.ts'

/* When a handler or a consumer was paused. `verify` does not count that time against an event. */

/** From when until when, in ms since 1970. It begins at 0 if an older version has not stored its start. */
export type Span = readonly [since: number, until: number]

/** The attributes of a pause's item. Handlers write `spans`, and operators `operatorSpans`, so neither undoes the other. */
type Stored = {
  readonly until?: number
  readonly resumed?: number
  readonly operator?: { readonly since: number; readonly until?: number }
  readonly spans?: readonly Span[]
  readonly operatorSpans?: readonly Span[]
}

/** Each consumer reads the item every 10 seconds, so it stays small. */
const MAX_SPANS = 8
/** In an outage, the event that has paused its handler is back within six minutes, and pauses it again. */
const SAME_OUTAGE_MS = 420_000

/** The pauses that the handler has set itself, the last one last. */
export function ownSpans(item: Item): readonly Span[] {
  const { until = 0, resumed = 0, spans = [] } = item as Stored
  const known = spans.map(([since, end]): Span => [since, Math.min(end, Math.max(until, resumed))])
  return until > (known.at(-1)?.[1] ?? 0) ? [...known, [0, until]] : known
}

/** The pauses of operators. `end`: when the last one ends at the latest. */
export function operatorSpans(item: Item, end = NEVER): readonly Span[] {
  const { operator, resumed = 0, operatorSpans: ended = [] } = item as Stored
  const isKnown = resumed === 0 || [...ended, ...ownSpans(item)].some(([, until]) => until >= resumed)
  const earlier: readonly Span[] = isKnown ? ended : [[0, resumed]]
  return operator ? withSpan(earlier, [operator.since, Math.min(end, operator.until ?? NEVER)]) : earlier
}

/** Adds a pause of the handler. The pauses of one outage become one. */
export function withOwnPause(spans: readonly Span[], now: number, until: number): readonly Span[] {
  const [since, end] = spans.at(-1) ?? [0, 0]
  // In a long outage, a wait grows to a hundredth of the time so far, and a pause to a tenth of the wait.
  const growth = Math.min((end - since) / 50, (until - now) * 10)
  const goesOn = end > 0 && now - end <= SAME_OUTAGE_MS + growth
  return goesOn ? [...spans.slice(0, -1), [since, Math.max(end, until)]] : withSpan(spans, [now, until])
}

/** If there are too many, the shortest of those that can still matter goes. */
function withSpan(spans: readonly Span[], last: Span): readonly Span[] {
  const recent = spans.filter(([, until]) => last[0] - until < 14 * 86_400_000)
  const longest = [...recent].sort((a, b) => b[1] - b[0] - (a[1] - a[0]) || b[1] - a[1]).slice(0, MAX_SPANS - 1)
  return [...recent.filter((span) => longest.includes(span)), last]
}

/** How much of the time from `from` to `to` lies in none of the spans, in ms. */
export function timeOutside(spans: readonly Span[], from: number, to: number): number {
  let [outside, reached] = [0, from]
  for (const [since, until] of [...spans].sort((a, b) => a[0] - b[0])) {
    outside += Math.max(0, Math.min(since, to) - reached)
    reached = Math.max(reached, since, until)
  }
  return outside + Math.max(0, to - reached)
}
