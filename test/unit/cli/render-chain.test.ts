import { expect, it } from 'vitest'
import { describeChain } from '../../../src/cli/render-chain.ts'
import { render } from '../../../src/cli/report.ts'
import type { ChainEvent } from '../../../src/ops/find/chain.ts'

const name = 'mail/send'
const row = (more = {}) => ({ name, status: 'done', attempts: 0, runs: 1, changed: 0, due: 0, history: [], ...more })
const event = (id: string, more = {}) =>
  ({
    id,
    depth: 1,
    cause: 'root',
    source: 'shop',
    type: 'mail.requested',
    state: 'relayed',
    owedBy: [],
    handlers: [row()],
    ...more,
  }) as unknown as ChainEvent
const several = (more = {}, length = 6) => Array.from({ length }, (_, n) => event(`e-${n}`, more))
const withHandler = (more: object) => ({ handlers: [row(more)] })
const notStarted = { name: 'crm/note', state: 'not started' }
/** Renders the chain, and returns only the printed event ids and the counts of collapsed events. */
const shown = (events: readonly ChainEvent[], { own = 'root', more = false } = {}) =>
  render(describeChain({ events, page: 1, more }, own), { width: 80, systemFlags: '' })
    .match(/\be-\d|\d+(?= more events like)/g)
    ?.join(' ')
const ALL = 'e-0 e-1 e-2 e-3 e-4 e-5'

it.each([
  ['handled', {}],
  ['running', { ...withHandler({ status: 'running' }), owedBy: [{ name, state: 'running' }] }],
  ['scheduled', { state: 'scheduled', handlers: [], owedBy: [notStarted] }],
  ['handled and no longer in the outbox table', { state: undefined }],
])('the CLI collapses similar follow-up events into a count if they are %s', (_, more) => {
  expect(shown(several(more))).toBe('e-0 5')
})

it('the CLI collapses rate-limited follow-up events into a count, even if their retry times differ', () => {
  const turn = (at: number) => ({ name: 'mail', runs: 1, perSeconds: 1, token: 't', at })
  const waiting = (n: number) => withHandler({ status: 'failed', waits: 1, token: 't', turn: turn(n * 1000) })
  expect(shown(several().map(({ id }, n) => event(id, waiting(n))))).toBe('e-0 5')
})

it('the CLI collapses similar follow-up events only if there are at least five', () => {
  expect(shown(several({}, 4))).toBe('e-0 e-1 e-2 e-3')
  expect(shown(several({}, 5))).toBe('e-0 4')
})

it.each([
  ['is a dead letter of a handler', withHandler({ status: 'dead' })],
  ['is retrying', withHandler({ status: 'failed', due: 5 })],
  ['the relay has dead-lettered', { state: 'dead', handlers: [] }],
  ['waits for a paused handler', { state: 'pending', handlers: [], owedBy: [{ ...notStarted, reason: 'paused' }] }],
  ['arrived while one of its handlers was not deployed', { skippedBy: [{ name: 'crm/note', state: 'skipped' }] }],
  ['was sent, and has not reached one of its handlers', { owedBy: [notStarted] }],
  ['has an unknown state for one of its handlers', { owedBy: [{ name: 'crm/note', state: 'unknown' }] }],
  ['no handler has received', { handlers: [] }],
  ['is in neither the outbox table nor a ledger', { state: undefined, handlers: [] }],
])('the CLI never collapses a follow-up event that %s', (_, more) => {
  expect(shown(several(more))).toBe(ALL)
})

it('the CLI never collapses the queried event, or an event that may have follow-up events', () => {
  expect(shown(several(), { own: 'e-5' })).toBe('e-0 4 e-5')
  expect(shown([...several(), event('e-6', { depth: 2, cause: 'e-5' })])).toBe('e-0 4 e-5 e-6')
  expect(shown(several(), { more: true })).toBe('e-0 4 e-5')
})

it.each([
  ['has a different parent event', {}, { cause: 'other' }],
  ['has a different source', {}, { source: 'other' }],
  ['has a different type', {}, { type: 'other' }],
  ['has a different state', {}, { state: undefined }],
  ['is the only one that `forget` has erased', {}, { forgotten: true }],
  ['has a different handler', {}, withHandler({ name: 'mail/other' })],
  ['has a handler in a different state', {}, withHandler({ closed: 'discarded' })],
  ['has a different number of fan-out pages', {}, withHandler({ pages: 3 })],
  [
    'has a different error message',
    withHandler({ status: 'running' }),
    withHandler({ status: 'running', failure: 'Error: down' }),
  ],
  ['is waiting for different handlers', { state: 'pending' }, { state: 'pending', owedBy: [notStarted] }],
])('the CLI does not collapse a follow-up event with the others if it %s', (_, usual, other) => {
  expect(shown([...several(usual), event('e-6', other)])).toBe('e-0 5 e-6')
})
