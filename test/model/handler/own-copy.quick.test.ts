import { describe, expect, it } from 'vitest'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { defineEvent } from '../../../src/event/define-event.ts'
import type { Event } from '../../../src/event/event.ts'
import { MINUTE } from '../../support/durations.ts'
import { openSite, RUNNERS } from '../simulator/site.ts'

type Payment = { amount: number; accounts: string[] }

const SENT: Payment = { amount: 12, accounts: ['to', 'from'] }
const LIMIT = { runs: 10, perSeconds: 1 }

/** Defines the event `t` with a schema that turns the amount into cents in place, and then accepts or rejects it. */
function inCents(accepts = true) {
  const validate = (data: unknown) => {
    const payment = data as Payment
    payment.amount *= 100
    return accepts ? { value: payment } : { issues: [{ message: 'has no currency' }] }
  }
  return defineEvent({ type: 't', schema: { '~standard': { version: 1, vendor: 'test', validate } } })
}

type Note = (event: Event) => void

/** Sends one event, and returns the data that the handlers got, in order. */
async function dataSeen(handlers: (note: Note) => Handler[], options: Partial<Parameters<typeof openSite>[0]>) {
  const seen: unknown[] = []
  const site = openSite({ runner: 'worker', handlers: () => handlers(({ data }) => void seen.push(data)), ...options })
  site.write('g', { data: SENT })
  await site.until(() => seen.length === handlers(() => {}).length, MINUTE)
  expect(site.violations).toEqual([])
  return seen
}

describe.for(RUNNERS)('user code that changes the data in place, in a %s', (runner) => {
  const cents = { ...SENT, amount: 1200 }

  it.for([
    ['without a key', LIMIT],
    ['with a key', { ...LIMIT, key: () => 'all' }],
  ] as const)('converts the amount once under a rate limit %s', async ([, rateLimit]) => {
    const pay = (note: Note) => on(inCents(), 'pay', note, { rateLimit })
    expect(await dataSeen((note) => [pay(note)], { runner })).toEqual([cents])
    expect(await dataSeen((note) => [pay(note), on('t', 'audit', note)], { runner })).toEqual([cents, SENT])
  })

  it('does not reach any handler from rateLimit.key', async () => {
    const keys: string[] = []
    const key = ({ data }: Event) => keys[keys.push((data as Payment).accounts.sort().join()) - 1]
    const handlers = (note: Note) => [on('t', 'pay', note, { rateLimit: { ...LIMIT, key } }), on('t', 'audit', note)]
    expect(await dataSeen(handlers, { runner })).toEqual([SENT, SENT])
    expect(keys).toEqual(['from,to'])
  })

  it('does not reach the next version from a schema that rejects the data', async () => {
    expect(await dataSeen((note) => [on([inCents(), inCents(false)], 'pay', note)], { runner })).toEqual([cents])
    expect(await dataSeen((note) => [on(['t', inCents(false)], 'pay', note)], { runner })).toEqual([SENT])
    expect(await dataSeen((note) => [on([inCents(false), inCents()], 'pay', note)], { runner })).toEqual([cents])
  })
})

describe('data that only decode can copy', () => {
  class Transfer {
    accounts = ['to', 'from']
    pair() {
      return this.accounts.sort().join()
    }
  }
  const withFunction = () => ({ accounts: ['to', 'from'], pair: Transfer.prototype.pair })

  const foreignData = async (data: () => object, handler: (note: Note) => Handler) => {
    const seen: unknown[] = []
    const site = openSite({
      runner: 'Lambda consumer',
      decode: () => ({ id: 'transfer-1', source: 'bank', type: 't', data: data() }),
      handlers: () => [handler((event) => void seen.push(event.data))],
    })
    const ids = { MessageGroupId: 'g', MessageDeduplicationId: '1' }
    void site.sqs.put(site.queue.name, { Id: '0', MessageBody: 'to,from', ...ids })
    await site.until(() => seen.length > 0, MINUTE)
    return seen
  }

  describe.for([
    ['a class instance', () => new Transfer()],
    ['an object with a function', withFunction],
  ] as const)('such as %s', ([, data]) => {
    it('keeps its methods in rateLimit.key, which gets a copy', async () => {
      const rateLimit = { ...LIMIT, key: (event: Event) => (event.data as Transfer).pair() }
      expect(await foreignData(data, (note) => on('t', 'pay', note, { rateLimit }))).toStrictEqual([data()])
    })

    it('keeps its methods in each of several schemas', async () => {
      const validate = (value: unknown) => ({ value })
      const accepting = defineEvent({ type: 't', schema: { '~standard': { version: 1, vendor: 'test', validate } } })
      expect(await foreignData(data, (note) => on([inCents(), accepting], 'pay', note))).toStrictEqual([data()])
    })
  })
})
