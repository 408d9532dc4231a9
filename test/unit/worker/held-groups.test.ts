import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { discard, forget, redrive } from '../../../src/ops/index.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { asks, precededBy, readsIndex, refused } from '../../support/faults/wire.ts'
import { deadRow, orderedRow } from '../../support/outbox-rows.ts'
import { openHeldPrices } from '../../support/setups/held-prices.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const SOON = 15_000
const fail = (): Promise<never> => Promise.reject(permanentError('no'))

describe.each(['worker', 'claimer'] as const)('a dead letter of a %s', (runner) => {
  it.each([{}, { onDeadLetter: 'hold' }] as const)(
    'holds only its own group until a redrive, with %j',
    async (more) => {
      const shop = await openHeldPrices({ runner, ...more })
      await shop.add('p4', 'q1', 'q2')
      await shop.pass(11 * MINUTE)
      expect(shop.saved).toEqual(['p1', 'q1', 'q2'])
      expect(['p2', 'p3', 'p4'].map((price) => shop.row(price)?.['expires'])).toEqual([undefined, undefined, undefined])
      expect(shop.logs).toContainEqual({
        message: 'the group is held behind a dead letter; redrive or discard it',
        eventId: shop.idOf('p3'),
        hint: expect.stringContaining("'continue'"),
      })

      shop.broken.clear()
      expect(await shop.answered(redrive(shop.system, shop.select('p2')))).toMatchObject({ done: 1, kept: 0 })
      await shop.drain(SOON)
      expect(shop.saved.slice(3)).toEqual(['p2', 'p3', 'p4'])
    },
  )

  it('holds its group again if the redrive fails', async () => {
    const shop = await openHeldPrices({ runner })
    await shop.answered(redrive(shop.system, shop.select('p2')))
    await shop.pass(6 * MINUTE)
    expect([shop.isDead('p2'), shop.saved]).toEqual([true, ['p1']])
  })

  it('holds its group if only the second write makes the row dead', async () => {
    const shop = await openHeldPrices({ runner })
    const makesDead = asks('UpdateItem', '#holds')
    const before = shop.wire.requests.filter(makesDead).length
    shop.wire.once(makesDead, refused())
    await shop.answered(redrive(shop.system, shop.select('p2')))
    await shop.pass(MINUTE)
    expect(shop.wire.requests.filter(makesDead)).toHaveLength(before + 2)
    expect([shop.isDead('p2'), shop.saved]).toEqual([true, ['p1']])
  })

  it('releases its group when it is discarded', async () => {
    const shop = await openHeldPrices({ runner })
    await shop.answered(discard(shop.system, { ...shop.select('p2'), reason: 'wrong' }))
    await shop.drain(SOON)
    expect(shop.saved).toEqual(['p1', 'p3'])
  })

  it('releases its group when it is forgotten', async () => {
    const shop = await openHeldPrices({ runner })
    await shop.answered(forget(shop.system, { id: shop.idOf('p2') }, { by: 'ann' }))
    await shop.drain(SOON)
    expect(shop.saved).toEqual(['p1', 'p3'])
  })

  it("holds nothing with 'continue', and its redrive then needs `outOfOrder`", async () => {
    const shop = await openHeldPrices({ runner, onDeadLetter: 'continue' })
    expect(shop.saved).toEqual(['p1', 'p3'])
    shop.broken.clear()
    expect(await shop.answered(redrive(shop.system, shop.select('p2')))).toMatchObject({ done: 0, kept: 1 })
    await shop.answered(redrive(shop.system, { ...shop.select('p2'), outOfOrder: true }))
    await shop.drain(SOON)
    expect(shop.saved).toEqual(['p1', 'p3', 'p2'])
  })
})

describe('a group stays held', () => {
  it('if the next event is forgotten or malformed', async () => {
    for (const spoil of ['forgotten', 'malformed']) {
      const shop = await openHeldPrices()
      await shop.add('p4')
      if (spoil === 'malformed') shop.rows.put({ ...shop.row('p3'), type: { N: '1' } })
      else await shop.answered(forget(shop.system, { id: shop.idOf('p3') }, { by: 'ann', undelivered: true }))
      await shop.pass(11 * MINUTE)
      expect(shop.saved).toEqual(['p1'])

      await shop.answered(discard(shop.system, { ...shop.select('p2'), reason: 'wrong' }))
      await shop.drain(MINUTE)
      expect(shop.saved).toEqual(['p1', 'p4'])
    }
  })

  it.each([
    ['consecutive numbers', (n: number) => n],
    ['gaps in its numbers', (n: number) => 100 * n],
  ])('for a new worker that sees only the last row of a long group with %s', async (_, sequenceOf) => {
    const kit = openWiredWorkers()
    for (const n of upTo(60)) await kit.write({ group: 'g', sequence: sequenceOf(n), data: `g${n}` })
    // The first 25 rows are one chunk.
    const handler = kit.handler('h', ({ data }) => data === 'g25' && fail())
    const first = kit.start([handler])
    await kit.until(() => kit.isDead('g25'))
    first.kill()

    kit.wire.always(readsIndex, async (send) => {
      const page = (await send()) as { Items: { sk: { S: string } }[] }
      return { ...page, Items: page.Items.filter(({ sk }) => sk.S === kit.row('g60')?.['sk']?.S) }
    })
    const second = kit.start([handler])
    await kit.pass(6 * MINUTE)
    await second.stop()
    expect(kit.runs).toEqual(upTo(25).map((n) => `h g${n}`))
  })

  it('for a worker that read it before another one stored the dead letter', async () => {
    const kit = openWiredWorkers()
    await kit.write({ group: 'g', data: 'g1' }, { group: 'g', data: 'g2' })
    kit.wire.once(
      asks('BatchGetItem', 'shop/h'),
      precededBy(() => kit.clock.sleep(500)),
    )
    const workers = [kit.start([kit.handler('h', fail)]), kit.start([kit.handler('h', fail)])]
    await kit.pass(MINUTE)
    for (const { stop } of workers) await stop()
    expect(kit.runs).toEqual(['h g1'])
  })
})

it.each([
  [{ mail: true, ship: false }, false],
  [{ mail: false, ship: true }, true],
  [{ mail: true, ship: true }, true],
])("with 'continue' only for `mail`, and the failures %j, a group is held: %s", async (fails, isHeld) => {
  const kit = openWiredWorkers()
  await kit.write({ group: 'g', data: 'g1' }, { group: 'g', data: 'g2' })
  const worker = kit.start([
    kit.handler('ship', ({ data }) => fails.ship && data === 'g1' && fail()),
    kit.handler('mail', ({ data }) => fails.mail && data === 'g1' && fail(), { onDeadLetter: 'continue' }),
  ])
  await kit.pass(MINUTE)
  await worker.stop()
  expect(kit.runs).toEqual(['ship g1', 'mail g1', ...(isHeld ? [] : ['ship g2', 'mail g2'])])
  expect(kit.row('g1')?.['failure']?.S).toMatch(isHeld ? /^shop\/ship/ : /^shop\/mail/)
})

describe("a dead letter of a handler with 'continue'", () => {
  /** `mail` gives up `g1`, and `second` fails on `g2`. */
  const failTwice = async (second: 'mail' | 'ship', error = permanentError('no') as Error) => {
    const kit = openWiredWorkers()
    await kit.write({ group: 'g', data: 'g1' }, { group: 'g', data: 'g2' })
    const act = (name: string, data: unknown): unknown =>
      data === 'g1' ? name === 'mail' && fail() : name === second && Promise.reject(error)
    const worker = kit.start([
      kit.handler('ship', ({ data }) => act('ship', data)),
      kit.handler('mail', ({ data }) => act('mail', data), { onDeadLetter: 'continue' }),
    ])
    await kit.pass(SOON)
    await worker.stop()
    return kit
  }
  const ALL = { by: 'ann', select: { all: true } } as const

  it.each([
    ['is a dead letter', permanentError('no')],
    ['is being retried', new Error('later')],
  ])('is overtaken by a later event that it has finished, and that %s of another handler', async (_, error) => {
    const kit = await failTwice('ship', error)
    expect(await kit.answered(redrive(kit.system, ALL))).toMatchObject({ done: 0 })
    expect(kit.isDead('g1')).toBe(true)
    await kit.answered(redrive(kit.system, { ...ALL, outOfOrder: true }))
    expect(kit.isDead('g1')).toBe(false)
  })

  it('is overtaken by a later event that it has finished, and that was then discarded', async () => {
    const kit = await failTwice('ship')
    const discarding = discard(kit.system, { by: 'ann', reason: 'wrong', select: { handler: 'shop/ship' } })
    expect(await kit.answered(discarding)).toMatchObject({ done: 1 })
    expect(await kit.answered(redrive(kit.system, ALL))).toMatchObject({ done: 0, kept: 1 })
  })

  it('is not overtaken by a later event that only other handlers have finished', async () => {
    const kit = await failTwice('mail')
    expect(await kit.answered(redrive(kit.system, ALL))).toMatchObject({ done: 2, kept: 0 })
  })
})

it('the metric of the alarm on dead rows stays above zero for as long as a group is held', async () => {
  const kit = openWiredWorkers()
  await kit.write({ group: 'g', data: 'g1' }, { group: 'g', data: 'g2' })
  const { client, tableName, clock, logger, telemetry } = kit.shared
  const to = createSqsPublisher({ client: kit.system.sqs, queueUrl: 'http://127.0.0.1/000000000000/shop.fifo' })
  const sweep = createSweeper({ client, tableName, clock, logger, telemetry, routes: [{ to }] })
  const deadRowsAfter = async (ms: number): Promise<number | undefined> => {
    await clock.advance(ms)
    const worker = kit.start([kit.handler('h', ({ data }) => data === 'g1' && fail())])
    await kit.pass(SOON)
    await worker.stop()
    kit.counts.clear()
    await kit.answered(sweep({}, { getRemainingTimeInMillis: () => MINUTE }))
    return kit.counts.get('deadRowsTotal')
  }

  for (const ms of [0, 15 * DAY, 100 * DAY]) expect(await deadRowsAfter(ms)).toBe(1)
  expect(kit.runs).toEqual(['h g1'])
  expect(kit.row('g1')).not.toHaveProperty('expires')

  await kit.answered(discard(kit.system, { by: 'ann', reason: 'wrong', select: { all: true } }))
  expect(await deadRowsAfter(15 * MINUTE)).toBe(0)
  expect(kit.runs).toEqual(['h g1', 'h g2'])
})

it("a redrive releases a group whose handler now says 'continue'", async () => {
  const kit = openWiredWorkers()
  await kit.write({ group: 'g', data: 'g1' }, { group: 'g', data: 'g2' })
  for (const options of [{}, { onDeadLetter: 'continue' }] as const) {
    const worker = kit.start([kit.handler('h', ({ data }) => data === 'g1' && fail(), options)])
    await kit.answered(redrive(kit.system, { by: 'ann', select: { all: true } }))
    await kit.pass(SOON)
    await worker.stop()
  }
  expect(kit.runs).toEqual(['h g1', 'h g1', 'h g2'])
})

it("the relay does not wait behind a worker's dead letter", async () => {
  const world = createRelayWorld()
  world.store.put({ ...deadRow(orderedRow('g', 1)), holds: { BOOL: true } })
  world.store.put(orderedRow('g', 2))
  await world.clock.advance(10 * MINUTE)
  await world.sweep()
  expect(world.counts.get('relayed')).toBe(1)
})

it('an event that reaches no handler holds nothing', async () => {
  const kit = openWiredWorkers()
  await kit.write(
    ...['unknown', 'order.placed', 'order.placed'].map((type, n) => ({ group: 'g', type, data: `g${n}` })),
  )
  kit.rows.put({ ...kit.row('g1'), body: { S: 'not JSON' } })
  const worker = kit.start([kit.handler('h')])
  await kit.drain()
  await worker.stop()
  expect([kit.isDead('g0'), kit.runs]).toEqual([true, ['h g2']])
})

it('a group goes on within five minutes if `discard` cannot wake it', async () => {
  const shop = await openHeldPrices()
  const postponed = shop.row('p3') ?? {}
  await discard(shop.system, { ...shop.select('p2'), reason: 'wrong' })
  shop.rows.put(postponed)
  await shop.drain(5 * MINUTE)
  expect(shop.saved).toEqual(['p1', 'p3'])
})

it('`createClaimer` refuses a wrong `onDeadLetter`', () => {
  const options = { ...openWiredWorkers().shared, consumer: 'c', handler: 'h', onDeadLetter: 'skip' as 'hold' }
  expect(() => createClaimer(options)).toThrow('onDeadLetter must be "continue" or "hold".')
})
