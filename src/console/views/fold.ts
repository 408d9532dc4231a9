import { omitUndefined } from '../../base/members.ts'
import { pluralize } from '../../base/words.ts'
import { failureKind } from '../../ops/failure-kind.ts'
import { failedBeforeTurn } from '../../ops/format-limits.ts'
import type { CountedEvent, EventKind, ListedRetry, Step } from './api.ts'

/* Groups repeated events, steps and lines for display. These functions are pure, and also run in the browser. */

/** The state that the console shows for a follow-up event that it did not look up, to limit its DynamoDB requests. */
export const NOT_READ = 'not read'

/** The states that need an operator's attention, most severe first. */
const NEED_ATTENTION = ['dead', 'unhandled', 'retrying', 'parked']
const FINISHED = ['handled', NOT_READ]

export function needsAttention(stateName: string): boolean {
  return NEED_ATTENTION.includes(stateName)
}

/**
 * Orders event states for display: those that need attention first, then other unfinished states, then finished ones.
 */
export function byAttention(one: string, other: string): number {
  const rank = (name: string): number =>
    needsAttention(name) ? NEED_ATTENTION.indexOf(name) : NEED_ATTENTION.length + FINISHED.indexOf(name) + 1
  return rank(one) - rank(other)
}

/** Keeps the first `most` items, plus the first `most` urgent items, in their original order. */
export function firstAndUrgent<Item>(
  items: readonly Item[],
  most: number,
  isUrgent: (item: Item) => boolean,
): readonly Item[] {
  let urgent = 0
  return items.filter((item, n) => (isUrgent(item) && ++urgent <= most) || n < most)
}

const MAX_EXAMPLES = 50
const MAX_FAILURES = 3

/** Counts events by type and state. Sorts the result by severity, then by descending count. */
export function countKinds(events: readonly CountedEvent[]): readonly EventKind[] {
  const kinds = Map.groupBy(events, ({ type, stateName, progress }) => JSON.stringify([type, stateName, progress]))
  return Array.from(kinds.values(), (some): EventKind => {
    const { type, stateName = 'unknown', progress } = some[0] ?? {}
    const causes = Map.groupBy(
      some.flatMap(({ id, failure }) => (failure === undefined ? [] : [{ example: id, text: failure }])),
      ({ text }) => failureKind(text),
    )
    const failures = [...causes.values()]
      .flatMap((same) =>
        same
          .slice(0, 1)
          .map((first) => ({ ...first, count: same.length, differs: same.some(({ text }) => text !== first.text) })),
      )
      .sort((a, b) => b.count - a.count)

    return {
      ...omitUndefined({ type, progress }),
      stateName,
      count: some.length,
      failures: failures.slice(0, MAX_FAILURES),
      otherFailures: failures.slice(MAX_FAILURES).reduce((sum, one) => sum + one.count, 0),
      examples: some.slice(0, MAX_EXAMPLES).map(({ id, source, key, group, sequence, timer }) => ({
        id,
        ...omitUndefined({ source, key, group, sequence, timer }),
      })),
    }
  }).sort((a, b) => byAttention(a.stateName, b.stateName) || b.count - a.count)
}

/** Retries with the same handler, state and kind of failure. `first` is the retry that is due soonest. */
export type FoldedRetries = { readonly key: string; readonly first: ListedRetry; readonly all: readonly ListedRetry[] }

/**
 * Returns true if the handler has committed part of a long job, and is only waiting to continue with the next part.
 * Nothing has failed, so the Retries screen omits such events.
 */
export function isPaging({ planned, pages, attempts, putOff }: ListedRetry): boolean {
  return planned !== undefined && pages !== undefined && attempts === 0 && !putOff
}

/**
 * Groups retries by handler, state and reason. Failures sort before plain waits, and larger groups before smaller ones.
 */
export function foldRetries(retries: readonly ListedRetry[]): readonly FoldedRetries[] {
  const causes = Map.groupBy(
    retries.toSorted((a, b) => a.nextAt - b.nextAt),
    ({ handler, state, turn, planned, putOff, reason }) =>
      JSON.stringify([handler, state, turn?.name, planned && !putOff ? planned : failureKind(reason)]),
  )
  return [...causes]
    .flatMap(([key, all]) => all.slice(0, 1).map((first) => ({ key, first, all })))
    .sort(
      (a, b) =>
        byAttention(a.first.state, b.first.state) ||
        Number(failedBeforeTurn(b.first)) - Number(failedBeforeTurn(a.first)) ||
        b.all.length - a.all.length,
    )
}

/** The latest of several timeline steps with the same result. `earlier` lists the others, oldest first. */
export type FoldedStep = Step & { readonly earlier: readonly Step[] }

/**
 * Merges timeline steps with the same result, even if they are not adjacent. Ids and numbers in errors are ignored.
 * Steps before and after an operator action, such as a redrive, are never merged.
 */
export function foldSteps(steps: readonly Step[]): readonly FoldedStep[] {
  const folds = new Map<string, Step[]>()
  let acts = 0
  for (const step of steps) {
    const { text, failure, stack = [], isAct } = step
    if (isAct) acts += 1
    const what = failure === undefined ? text.replace(/\d[\d,]*/g, '#') : [failureKind(failure), stack]
    const key = JSON.stringify([acts, isAct, what])

    const same = folds.get(key) ?? []
    same.push(step)
    // Delete and reinsert the key, so that the merged entry takes the position of its latest step.
    folds.delete(key)
    folds.set(key, same)
  }

  return [...folds.values()].flatMap((same) => same.slice(-1).map((last) => ({ ...last, earlier: same.slice(0, -1) })))
}

const MIN_REPEATS = 3

/** Splits text into lines, and collapses three or more identical consecutive lines into one with a repeat count. */
export function foldLines(text: string): readonly string[] {
  const runs: { readonly line: string; times: number }[] = []
  for (const line of text.replace(/\n$/, '').split('\n')) {
    const last = runs.at(-1)
    if (last?.line === line) last.times += 1
    else runs.push({ line, times: 1 })
  }

  return runs.flatMap(({ line, times }) =>
    times < MIN_REPEATS ? Array<string>(times).fill(line) : [`${line}  (${pluralize(times, 'time')})`],
  )
}
