import { expect, it } from 'vitest'
import { describeStatus } from '../../../src/cli/commands/status.ts'
import { render } from '../../../src/cli/report.ts'
import type { Notice } from '../../../src/ops/notice.ts'
import { judgeStatus } from '../../../src/ops/status/concerns.ts'
import type { StatusFacts } from '../../../src/ops/status/status-facts.ts'
import { DAY } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'

const NONE = { count: 0, capped: false }
const LISTS = { consumers: [], sweepers: [], workers: [], handlers: [], holds: [], pauses: [] }

function print(more: Partial<StatusFacts>, queues: Parameters<typeof judgeStatus>[1] = [], extra: Notice[] = []) {
  const facts = { at: 0, pending: NONE, scheduled: NONE, dead: NONE, ...LISTS, ...more }
  const { concerns, notes } = judgeStatus(facts, queues, {})
  const status = { ...facts, concerns, notes: [...notes, ...extra] }
  return render(describeStatus(status, undefined), { width: 999, systemFlags: '' })
}

const queued = (ageMs: number | undefined, inFlight = 0): string =>
  print({}, [
    { name: 'shop', queueUrl: 'a.fifo', visible: 5, inFlight, ageMs, retentionMs: 14 * DAY, isExplained: true },
  ])

it('prints the verdict first, then the worst problem, and last its command', () => {
  const pauses = [{ name: 'shop/pay', ledgerTable: 'ledger', operator: { by: 'ann', since: 0 } }]
  const queue = { name: 'shop', queueUrl: 'a.fifo', visible: 5, inFlight: 0, ageMs: DAY, isExplained: true }
  expect(print({ pauses }, [queue])).toMatch(
    /^2 problems need attention\.\nat .*\n! a message.*\n! shop\/pay is paused.*\n.* resume shop\/pay\nNext: .* doctor\n$/,
  )
})

const DEAD = { name: 'shop/pay', retrying: 0, waiting: 0, overdue: 0, late: 0, dead: 1, parked: 0, since: 0 }
const HOLD = { id: 'e1', handler: 'shop/pay', source: 'shop', group: 'g', since: 0, parked: 0, handlers: [] }
const printHolds = (holds: StatusFacts['holds']): string =>
  print({ handlers: [{ ...DEAD, failure: 'refused', example: 'e1' }] as never, holds })

it('counts a dead letter and the group that it holds as one problem', () => {
  expect(printHolds([{ ...HOLD, state: 'dead' }])).toMatch(
    /^1 problem needs attention\.\n.*\n! 1 dead letter\.\n.*\n {2}shop\/pay holds group g of shop: later events will wait behind e1\. To release.*\nNext: .* redrive e1\n$/s,
  )
  expect(printHolds(upTo(7).map((n) => ({ ...HOLD, group: `g${n}`, state: 'dead' })))).toMatch(
    /^1 problem needs attention\..*\n {2}2 more held groups\./s,
  )
})

it('counts a held group without a dead letter as a problem of its own', () => {
  expect(printHolds([{ ...HOLD, state: 'parked', parked: 2 }])).toMatch(
    /^2 problems need attention\..*\n! shop\/pay holds group g of shop: 2 parked events, and no dead letter/s,
  )
})

it.each(['no-route', 'unrouted', 'unfinished-replay', 'leftover', 'different-limits', 'long-queue'])(
  'does not say that nothing needs attention beside a note of the kind %s',
  (kind) => expect(print({}, [], [{ kind, text: 'Look.' }])).toMatch(/^No event is overdue or dead, but.*Look\.\n$/s),
)

it.each(['planned', 'shared-limit'])('stays calm beside a note of the kind %s, which a sound system has', (kind) => {
  expect(print({}, [], [{ kind, text: 'Look.' }])).toMatch(/^Nothing needs attention/)
})

it('names `doctor` for a queue with nothing in flight, once a message is known to be a minute old', () => {
  for (const age of [120_000, DAY]) expect(queued(age)).toMatch(/in flight.*doctor\n$/s)
  for (const text of [queued(undefined), queued(5000), queued(DAY, 1)]) expect(text).not.toContain('doctor')
})

it('mentions the end of SQS retention only in its last week', () => {
  const paused = (deadline: number): string =>
    print({ pauses: [{ name: 'shop', ledgerTable: 'ledger', operator: { by: 'ann', since: 0 }, deadline }] })
  for (const text of [queued(6 * DAY), paused(8 * DAY)]) expect(text).not.toContain('SQS')
  for (const text of [queued(8 * DAY), paused(6 * DAY)]) expect(text).toMatch(/SQS.* 1970-01-07/)
})

it('mentions a distant end of SQS retention if a pause is set to last until its last week', () => {
  const paused = (until: number): string =>
    print({ pauses: [{ name: 'a', ledgerTable: 'b', operator: { by: 'ann', since: 0, until }, deadline: 14 * DAY }] })
  expect(paused(DAY)).not.toContain('SQS')
  expect(paused(20 * DAY)).toMatch(/SQS.* 1970-01-15/)
})

it('asks whether a worker is running if its rows are overdue', () => {
  expect(print({ workers: [{ ...NONE, source: 'jobs', overdueMs: DAY }] })).toContain('whether a worker is running')
})
