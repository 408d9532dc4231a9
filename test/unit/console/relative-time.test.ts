import { expect, it } from 'vitest'
import { relativeTime } from '../../../src/console/page/relative-time.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'

it.each([
  ['in 7 days', 7 * DAY - 2000],
  ['in 6 days', 6.4 * DAY],
  ['tomorrow', DAY - 2000],
  ['in 23 hr.', 23.4 * HOUR],
  ['in 1 hr.', HOUR - 2000],
  ['in 1 min.', MINUTE - 100],
  ['in 40 sec.', 40_000],
  ['now', -400],
  ['45 sec. ago', -45_600],
  ['1 min. ago', -1.5 * MINUTE],
  ['6 days ago', -6.9 * DAY],
])('rounds a time to "%s"', (text, ms) => {
  expect(relativeTime(ms)).toBe(text)
})
