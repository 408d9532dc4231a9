import assert from 'node:assert/strict'
import { createOutbox, type NewEvent } from 'dynamodb-outbox'
import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { listDeadLetters, redrive } from 'dynamodb-outbox/ops'
import { type LocalAws, startLocalAws } from 'dynamodb-outbox/testing'

type Runner = {
  readonly describe: (title: string, declare: () => void) => unknown
  readonly test: (title: string, run: () => Promise<void>) => unknown
  readonly beforeAll: (run: () => Promise<void>) => unknown
  readonly afterAll: (run: () => Promise<void>) => unknown
}

type Shop = {
  readonly aws: LocalAws
  /** When each handler has run. */
  readonly runs: Record<'poll' | 'trial' | 'hold' | 'charge' | 'mail', Date[]>
  readonly bank: { isDown: boolean }
}

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

const timer = (type: string, ms: number) => ({
  source: 'shop',
  type,
  timer: type,
  data: {},
  deliverAt: Date.now() + ms,
})
const write = (event: NewEvent) => createOutbox().transact({ events: [event] })

async function startShop(): Promise<Shop> {
  const aws = await startLocalAws()
  Object.assign(process.env, aws.env)
  const runs: Shop['runs'] = { poll: [], trial: [], hold: [], charge: [], mail: [] }
  const bank = { isDown: true }
  const record = (type: string, name: keyof typeof runs) => on(type, name, () => void runs[name].push(new Date()))
  const poll = on(
    'poll.due',
    'poll',
    async (_, ctx) => {
      runs.poll.push(new Date())
      await ctx.commit([], { events: [timer('poll.due', HOUR)] })
    },
    { emits: ['poll.due'] },
  )
  const charge = on('order.placed', 'charge', () => {
    if (bank.isDown) throw new Error('The bank is down')
    runs.charge.push(new Date())
  })
  await aws.deliverTo(
    { name: 'timers', handlers: [poll, record('hold.expired', 'hold')] },
    createConsumer({ name: 'billing', handlers: [charge, record('trial.ended', 'trial')] }),
    { name: 'mail', handlers: [record('order.placed', 'mail')] },
  )
  return { aws, runs, bank }
}

const TESTS: Record<string, (shop: Shop) => Promise<void>> = {
  'an hourly timer runs three times in three hours': async ({ aws, runs }) => {
    await write(timer('poll.due', HOUR))
    await aws.advanceTime(3 * HOUR)
    await createOutbox().transact({ cancels: [{ source: 'shop', timer: 'poll.due' }] })
    assert.equal(runs.poll.length, 3)
  },
  "a trial's handler sees the date of 14 days later": async ({ aws, runs }) => {
    const start = Date.now()
    await write(timer('trial.ended', 14 * DAY))
    await aws.advanceTime(20 * DAY)
    assert.deepEqual(
      runs.trial.map((at) => Math.floor((at.getTime() - start) / DAY)),
      [14],
    )
  },
  'a hold has not expired after 9 minutes, and has after 11': async ({ aws, runs }) => {
    await write({ ...timer('hold.expired', 0), deliverAt: new Date(Date.now() + 10 * MINUTE) })
    await aws.advanceTime(9 * MINUTE)
    assert.equal(runs.hold.length, 0)
    await aws.advanceTime(2 * MINUTE)
    assert.equal(runs.hold.length, 1)
  },
  'a failing handler becomes a dead letter, and is redriven': async ({ aws, runs, bank }) => {
    await write({ source: 'shop', type: 'order.placed', data: {} })
    await aws.advanceTime(DAY)
    assert.deepEqual(
      (await listDeadLetters(aws.system())).groups.map(({ handler }) => handler),
      ['billing/charge'],
    )
    bank.isDown = false
    await redrive(aws.system(), { select: { all: true }, by: 'test' })
    await aws.idle()
    assert.equal(runs.charge.length, 1)
    assert.equal(runs.mail.length, 1)
    assert.equal((await listDeadLetters(aws.system())).groups.length, 0)
  },
}

/** Declares ordinary tests of time for any runner. They share a kit, so each runs after others have skipped time. */
export function describeTime({ describe, test, beforeAll, afterAll }: Runner): void {
  const orders = { 'in order': Object.entries(TESTS), 'in reverse order': Object.entries(TESTS).reverse() }
  for (const [order, tests] of Object.entries(orders))
    describe(`tests of time that share a kit, ${order}`, () => {
      const env = { ...process.env }
      let shop: Shop
      beforeAll(async () => {
        shop = await startShop()
      })
      afterAll(async () => {
        await shop.aws.stop()
        for (const name of Object.keys(shop.aws.env)) delete process.env[name]
        Object.assign(process.env, env)
      })
      for (const [title, run] of tests) test(title, () => run(shop))
    })
}
