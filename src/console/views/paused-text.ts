import { pluralize } from '../../base/words.ts'

/** `at-most`: other handlers' messages may be included. `at-least`: some could not be counted. */
export type PausedCount = { readonly count: number; readonly bound?: 'at-most' | 'at-least' }

/** `unstarted` has the events that wait for any pause, and that `status` does not count. */
export type PausedEvents = { readonly unstarted: PausedCount; readonly byPause: Readonly<Record<string, PausedCount>> }

/** Such as `up to 3 events wait for it`. This file also runs in the browser. */
export function pausedText({ count, bound }: PausedCount): string {
  if (bound === 'at-least' && count === 0) return 'the events that wait for it could not be counted'
  const prefix = { 'at-most': 'up to ', 'at-least': 'at least ', exact: '' }[bound ?? 'exact']
  return `${prefix}${pluralize(count, 'event waits', 'events wait')} for it`
}
