import { expect, it } from 'vitest'
import { waitSeconds, yieldSeconds } from '../../../../src/base/backoff.ts'
import {
  operatorSpans,
  ownSpans,
  type Span,
  timeOutside,
  withOwnPause,
} from '../../../../src/ledger/pauses/pause-spans.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'

const START = Date.UTC(2026, 0)

it("a handler's repeated pauses during a five-day outage are recorded as one interval", () => {
  let [spans, now]: [readonly Span[], number] = [[], START]
  for (let receives = 1; now < START + 120 * HOUR; receives++) {
    const seconds = Math.max(1, waitSeconds(receives) / 10)
    spans = withOwnPause(spans, now, now + seconds * 1000)
    now += (Math.max(seconds, yieldSeconds(receives)) + 60) * 1000
  }
  expect(spans).toEqual([[START, expect.any(Number)]])
})

it.for([
  ['ten minutes', 10 * MINUTE],
  ['an hour', HOUR],
  ['four hours', 4 * HOUR],
] as const)("a long pause stays in a handler's pause history after many short pauses %s apart", ([_, gap]) => {
  const end = START + 48 * HOUR
  let spans: readonly Span[] = [[START, end]]
  for (let n = 1; n <= 30; n++) spans = withOwnPause(spans, end + n * gap, end + n * gap + 1000)
  expect(spans.length).toEqual(8)
  expect(spans[0]).toEqual([START, end])
  expect(timeOutside(spans, START, end + 30 * gap)).toBe(30 * gap - 6000)
})

it('a pause that an older release stored without a start time is assumed to start at epoch 0', () => {
  expect(ownSpans({ until: 9 })).toEqual([[0, 9]])
  expect(ownSpans({ until: 9, spans: [[3, 5]] }).at(-1)).toEqual([0, 9])
  expect(operatorSpans({ resumed: 9, operatorSpans: [[3, 5]] })).toEqual([[0, 9]])
})

it('`resume` also ends a pause that the handler started itself with retryLater', () => {
  const item = { resumed: 4, spans: [[3, 9]] }
  expect(ownSpans(item)).toEqual([[3, 4]])
  expect(operatorSpans(item)).toEqual([])
})

it('the overlap of two pauses counts only once as paused time', () => {
  const spans: Span[] = [
    [40, 60],
    [0, 20],
    [50, 70],
    [200, 300],
  ]
  expect(timeOutside(spans, 10, 100)).toBe(50)
})
