import { expect, it } from 'vitest'
import { findRootCauses } from '../../../src/console/views/root-causes.ts'
import type { Concern } from '../../../src/ops/notice.ts'
import { judgeStatus } from '../../../src/ops/status/concerns.ts'
import type { HandlerStatus } from '../../../src/ops/status/failures.ts'
import type { StatusFacts } from '../../../src/ops/status/status-facts.ts'
import type { ConsumerResources } from '../../../src/ops/system.ts'
import { HOUR } from '../../support/durations.ts'

const at = 1_800_000_000_000
const NONE = { count: 0, capped: false }
const STOPPED = [{ region: 'eu-west-1', at: at - HOUR, agoMs: HOUR }] as never
const VERIFIED = { at, checked: 9, unknown: 0, unaccounted: 0, events: [], unchecked: [], isLate: false }

const handler = (name: string, counts: Partial<HandlerStatus>): HandlerStatus => ({
  ...{ name, retrying: 0, waiting: 0, dead: 0, parked: 0, overdue: 0, late: 0 },
  ...{ since: at - HOUR, failure: 'Error: down', example: `${name}-1`, ...counts },
})
const depth = (name: string, visible = 0, inFlight = 0) => ({
  queueUrl: `https://sqs/1/${name}.fifo`,
  visible,
  inFlight,
})
const consumer = (name: string, { inFlight = 0, copies = 0 } = {}) =>
  ({ name, queue: depth(name, 0, inFlight), deadLetters: depth(`${name}-dead`, copies) }) as StatusFacts['consumers'][0]
const pause = (name: string, reason = 'moving') => ({
  name,
  ledgerTable: 'ledger',
  operator: { by: 'ann', since: at - HOUR, reason },
})

/**
 * Runs the `status` checks on a healthy system with `change` applied, and returns the root causes that the console
 * would show. `old` lists the consumers whose oldest message is an hour old.
 */
function causesOf(
  change: Partial<StatusFacts>,
  old: readonly string[] = [],
  more: readonly Concern[] = [],
  consumers: readonly ConsumerResources[] = [],
) {
  const facts: StatusFacts = {
    ...{ at, sweepers: [{ region: 'eu-west-1', at, agoMs: 0 }] as never, consumers: [], workers: [] },
    ...{ pending: NONE, scheduled: NONE, dead: NONE, handlers: [], holds: [], pauses: [], ...change },
  }
  const backlogs = old.map((name) => ({ ...consumer(name).queue, name, ageMs: HOUR, isExplained: true }))
  return findRootCauses(
    {
      ...facts,
      forConsole: { parked: facts.handlers.map(({ name, parked }) => ({ handlers: [name], events: parked })) },
      concerns: [...judgeStatus(facts, backlogs, { outboxTable: 'outbox' }).concerns, ...more],
    },
    consumers,
  )
}

it('the console reports no problems for a healthy system', () => {
  expect(causesOf({ verified: VERIFIED })).toEqual([])
})

it('the console reports 25 consumers failing with similar errors as one problem', () => {
  const names = Array.from({ length: 25 }, (_, n) => `c${n}`)
  const handlers = names.map((name, n) =>
    handler(`${name}/run`, { retrying: 2, overdue: 2, failure: `Error: request ${n} timed out` }),
  )
  const causes = causesOf({ handlers }, names)
  expect(causes).toMatchObject([{ mood: 'bad', text: '25 handlers: 50 retrying', next: { screen: '/retries' } }])
  expect(causes[0]?.details).toHaveLength(50)
  expect(causes[0]?.failure).toEqual({ text: 'Error: request 0 timed out', example: 'c0/run-1' })
})

it("the console reports a handler that only waits in a held group with the dead letter's handler", () => {
  const holds = [{ id: 'bad', handler: 'shop/pay', handlers: ['shop/mail'], since: at, parked: 2 }]
  const handlers = [
    handler('shop/mail', { parked: 2, failure: 'parked behind a dead letter of its group' }),
    handler('shop/pay', { dead: 1, failure: 'Error: refused' }),
  ]
  expect(causesOf({ handlers, holds })).toMatchObject([
    {
      text: 'shop/pay and shop/mail: 1 dead, 2 parked, 1 held group',
      failure: { text: 'Error: refused' },
      details: expect.arrayContaining([expect.stringContaining('for shop/mail'), expect.stringMatching(/^To release/)]),
    },
  ])
})

it("the console reports a handler's dead letters and the groups they block as one problem", () => {
  const holds = ['a', 'b'].map((group) => ({
    source: 'shop',
    group,
    id: group,
    handlers: ['shop/pay'],
    handler: 'shop/pay',
    since: at,
    parked: 2,
  }))
  const handlers = [handler('shop/pay', { dead: 2, parked: 4 })]
  expect(causesOf({ handlers, holds, consumers: [consumer('shop', { copies: 2 })] })).toMatchObject([
    { text: 'shop/pay: 2 dead, 4 parked, 2 held groups', since: at - HOUR, next: { screen: '/dead-letters' } },
  ])
})

it.each([
  ['in the outbox table', { dead: { count: 3, capped: false } }, /^3 dead/],
  ['that exist only in a DLQ', { consumers: [consumer('shop', { copies: 4 })] }, /3 more messages/],
])("the console reports dead letters %s separately from a handler's dead letters", (_, change, text) => {
  const causes = causesOf({ handlers: [handler('shop/pay', { dead: 1 })], ...change })
  expect(causes.map((cause) => cause.text)).toEqual(['shop/pay: 1 dead', expect.stringMatching(text)])
})

it("the console reports a handler's dead letters and retries as two problems if their errors differ", () => {
  const ofDead = { since: at - 2 * HOUR, failure: 'Error: refused', example: 'bad' }
  const pay = handler('shop/pay', { retrying: 3, overdue: 3, dead: 1, parked: 2, ofDead })
  const holds = [
    { source: 'shop', group: 'a', id: 'bad', handler: 'shop/pay', since: at, parked: 2, handlers: ['shop/pay'] },
  ]
  const letters = { failure: { text: 'Error: refused', example: 'bad' }, since: ofDead.since }
  expect(causesOf({ handlers: [pay], holds })).toMatchObject([
    { text: 'shop/pay: 1 dead, 2 parked, 1 held group', ...letters, next: { screen: '/dead-letters' } },
    { text: 'shop/pay: 3 retrying', failure: { text: 'Error: down' }, next: { screen: '/retries' } },
  ])
  expect(causesOf({ handlers: [pay], pauses: [pause('shop')] })[0]).toMatchObject(letters)
  expect(causesOf({ handlers: [{ ...pay, failure: ofDead.failure }] })).toMatchObject([
    { text: 'shop/pay: 1 dead, 2 parked, 3 retrying' },
  ])
})

it('the console reports a paused consumer and the resulting backlog as one problem', () => {
  const handlers = [handler('shop/pay', { waiting: 5, overdue: 5, dead: 1 })]
  const [dead, paused, ...rest] = causesOf({ handlers, pauses: [pause('shop')] }, ['shop'])
  expect(dead?.text).toBe('shop/pay: 1 dead')
  expect(dead).not.toHaveProperty('failure')
  expect(paused).toMatchObject({
    text: expect.stringMatching(/^shop is paused by ann/),
    details: ['shop/pay: 5 waiting (Error: down)', expect.stringContaining('a message of shop')],
  })
  expect(rest).toEqual([])
})

it('the console reports several consumers that an operator paused for the same reason as one problem', () => {
  const own = { name: 'mail/send', ledgerTable: 'ledger', until: at + HOUR }
  const pauses = [own, pause('a'), pause('b'), pause('c', 'other')]
  expect(causesOf({ handlers: [handler('mail/send', { waiting: 1 })], pauses })).toMatchObject([
    { mood: 'bad', text: 'mail/send: 1 waiting', details: [expect.stringContaining('has paused itself')] },
    { text: '2 handlers or consumers are paused by ann (moving)' },
    { text: expect.stringMatching(/^c is paused/) },
  ])
  expect(causesOf({ pauses: [own] })).toMatchObject([{ text: expect.stringContaining('has paused itself') }])
})

it('the console blames a stopped sweeper for overdue events in the outbox', () => {
  const overdue = { count: 1, capped: false, overdueMs: HOUR }
  expect(causesOf({ sweepers: STOPPED, pending: overdue, workers: [{ source: 'jobs', ...overdue }] })).toMatchObject([
    {
      text: expect.stringContaining('sweeper'),
      details: [expect.stringContaining('pending')],
      next: { command: 'doctor' },
    },
    { text: expect.stringContaining('workers of jobs'), next: { command: expect.stringMatching(/^list /) } },
  ])
})

it('the console sorts problems by severity', () => {
  const stuck: Concern = { kind: 'stuck', consumer: 'stock', text: 'stock is stuck', command: 'doctor' }
  const facts = {
    sweepers: STOPPED,
    consumers: [consumer('mail', { inFlight: 70_000 })],
    handlers: [
      handler('a/new', { retrying: 1, failure: 'Error: new' }),
      handler('b/old', { retrying: 1, overdue: 1, failure: 'Error: old' }),
      handler('c/few', { dead: 1, failure: 'Error: few' }),
      handler('d/many', { dead: 7, failure: 'Error: many' }),
    ],
    verified: { ...VERIFIED, unaccounted: 2, isLate: true },
  }
  const lines = causesOf(facts, ['stock', 'x', 'y'], [stuck]).map(
    ({ mood, text, next }) => `${mood} ${Object.values(next)} ${text}`,
  )
  expect(lines).toEqual(
    [
      /^bad \/verify .*2 unaccounted/,
      /^bad \/retries mail has 70,000 messages in flight/,
      /^bad doctor the sweeper/,
      /^bad doctor stock is stuck/,
      /^bad \/dead-letters d\/many/,
      /^bad \/dead-letters c\/few/,
      /^bad doctor 2 consumers have old messages/,
      /^bad \/retries b\/old/,
      /^warning \/verify the verifier has not finished a check/,
      /^warning \/retries a\/new/,
    ].map((line) => expect.stringMatching(line)),
  )
})

it('the console links to its verify screen if the last `verify` run could not check some events', () => {
  expect(causesOf({ verified: { ...VERIFIED, unchecked: ['the events of mail'] } })).toMatchObject([
    { mood: 'bad', text: expect.stringContaining('the events of mail'), next: { screen: '/verify' } },
  ])
})

it('the console blames a handler that has moved only for the old messages of its new queue', () => {
  const pair = Object.entries({ shop: 'shop/charge', Mail: 'shop/confirm' }).map(([name, own]) => ({
    name,
    ledgerTable: 'ledger',
    queueUrl: depth(name).queueUrl,
    deadLetterQueueUrl: depth(`${name}-dead`).queueUrl,
    handlers: [own],
  }))
  const waited = (name: string) => expect.stringContaining(`a message of ${name} has waited`)
  const handlers = [handler('shop/confirm', { retrying: 1, overdue: 1 })]
  expect(causesOf({ handlers }, ['shop', 'Mail'], [], pair)).toMatchObject([
    { text: waited('shop') },
    { text: 'shop/confirm: 1 retrying', details: [waited('Mail')] },
  ])
  expect(causesOf({ pauses: [pause('shop')] }, ['shop', 'Mail'], [], pair)).toMatchObject([
    { details: [waited('shop'), waited('Mail')] },
  ])
})
