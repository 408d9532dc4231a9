import { describe, expect, it } from 'vitest'
import { type Handler, on, retryLater } from '../../../src/consumer/index.ts'
import { pickOpsFields, readDeployedOutboxes } from '../../../src/deployment/deployed-names.ts'
import type { EventView, OutboxStatus, VerifyResult } from '../../../src/ops/index.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { idOf, placeInGroup, untilSent } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { DeployedConsumer, Order } from './harness/stack.ts'
import { BRIEFLY, MOVED, moving, NAME, openMove, staying } from './moving.ts'

/*
 * In every move, the handler writes follow-up events, receives timers, and has a dead letter that holds its group until
 * after the move. A handler that stays has a dead letter and a retry. The audit includes the order of each group.
 */

async function startShop(seed: number, consumer: Partial<DeployedConsumer> = {}): Promise<Shop> {
  const shop = openShop(seed, (app) => ({
    consumers: { shop: { handlers: [...moving(app), ...staying(app)], ...consumer } },
  }))
  await shop.start()
  return shop
}

const isMoving = ({ name }: Handler): boolean => name === NAME

async function move(shop: Shop, moves: (handler: Handler) => boolean = isMoving) {
  const steps = await openMove(shop, moves)
  await steps.addConsumer()
  await steps.drain()
  await steps.switchOver()
  return steps
}

/** Deploys one more handler under the moving name, and publishes two events of one group for it. */
async function addToMoving(shop: Shop, effect: string, handler: Handler): Promise<void> {
  await shop.deploy(
    { consumers: { shop: { handlers: [...moving(shop.app), handler, ...staying(shop.app)] } } },
    BRIEFLY,
  )
  shop.owes['report.asked'] = [effect]
  const events = [1, 2].map((n) => eventOf('report.asked', { name: `r${n}`, n, group: 'reports' }))
  await shop.perform(() => shop.publish(...events))
}

/** An event waits in the old queue for 15 minutes, in flight and therefore without a backlog. */
async function startWaiting(seed: number): Promise<Shop> {
  const shop = await startShop(seed)
  const until = shop.now() + 15 * MINUTE
  const report = on(
    'report.asked',
    NAME,
    async ({ data }, { commit }) => {
      if (shop.now() < until) throw retryLater({ seconds: Math.ceil((until - shop.now()) / 1000) })
      await commit([shop.record.write('report', data as Order)])
    },
    { onDeadLetter: 'hold' },
  )
  await addToMoving(shop, 'report', report)
  return shop
}

/** The handler had another name at first. Returns the end of the rename too. */
async function startRenamed(seed: number): Promise<{ readonly shop: Shop; readonly from: string }> {
  const shop = openShop(seed, (app) => ({
    consumers: { shop: { handlers: [...moving(app, {}, 'old'), ...staying(app)] } },
  }))
  await shop.pass(5 * MINUTE)
  shop.traffic.isOn = false
  await shop.pass(25 * MINUTE)
  await shop.deploy({ consumers: { shop: { handlers: [...moving(shop.app), ...staying(shop.app)] } } })
  shop.traffic.isOn = true
  const from = new Date(shop.now()).toISOString()
  await shop.start()
  return { shop, from }
}

/** Step 4, after the planted dead letters are redriven. The replayed events may be late, but only for this handler. */
async function replayMissed(shop: Shop, from = '2h'): Promise<void> {
  const page = await shop.read('guides/changes.md#move-a-handler-to-another-consumer', {
    '2h': `${from} --out-of-order`,
  })
  await shop.pass(3 * MINUTE)
  await page.next('replay', 'any')
  const { late, ...rest } = await shop.redriveAndFinish()
  expect(rest).toEqual({})
  expect(['charge', 'prepare-parcel', 'report']).toEqual(expect.arrayContaining(kindsOf(late)))
}

const reportsOf = ({ record }: Shop): string[] =>
  record.effects.filter(({ effect }) => effect === 'report').map(({ name }) => name)

const verify = (shop: Shop): Promise<VerifyResult> => shop.json('verify --after-seconds 0')

describe.each(SEEDS)('seed %i: a handler moves', (seed) => {
  it('with its follow-up events, timers, dead letters and held groups', async () => {
    const shop = await startShop(seed)
    await move(shop)
    expect(await shop.redriveAndFinish()).toEqual({})
    expect(['shop-dead.fifo', 'Mail-dead.fifo'].map(shop.messagesIn)).toEqual([0, 0])
  })

  it('between two pages of its work', async () => {
    const shop = await startShop(seed)
    const PAGES = 12
    const paged = on(
      'report.asked',
      NAME,
      async ({ data }, { commit, cursor }) => {
        const { name, n, group } = data as Order
        const page = Number(cursor ?? 1)
        const written = { name: page === PAGES ? name : `${name}.${page}`, n: n * 100 + page, group }
        await commit([shop.record.write('page', written)], { next: page < PAGES ? page + 1 : undefined })
      },
      { onDeadLetter: 'hold', rateLimit: { runs: 1, perSeconds: 30 } },
    )
    await addToMoving(shop, 'page', paged)
    const { addConsumer, drain, switchOver } = await openMove(shop, isMoving)
    await addConsumer()
    await drain()
    await shop.perform(() => shop.publish(eventOf('report.asked', { name: 'r3', n: 3, group: 'reports' })))
    await switchOver()
    const pages = (): number => shop.record.effects.filter(({ effect }) => effect === 'page').length
    expect(pages()).toBeLessThan(3 * PAGES)
    expect(await shop.redriveAndFinish()).toEqual({})
    expect(pages()).toBe(3 * PAGES)
  })

  it('after a pause', async () => {
    const shop = await startShop(seed)
    await shop.type(`pause ${MOVED} --reason moving --yes`)
    await shop.place('a')
    const { addConsumer, drain, switchOver } = await openMove(shop, isMoving)
    await addConsumer()
    shop.app.failing.clear()
    expect(await drain(() => shop.type(`resume ${MOVED} --yes`, 'any'))).toBeGreaterThan(0)
    await switchOver()
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('after a `retryLater` in the old queue', async () => {
    const shop = await startWaiting(seed)
    await move(shop)
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('while the relay lags', async () => {
    const shop = await startShop(seed)
    await shop.deploy({ hasRelay: false, hasSweeper: false }, BRIEFLY)
    await move(shop)
    await shop.deploy({ hasRelay: true, hasSweeper: true }, BRIEFLY)
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('behind a topic', async () => {
    const shop = await startShop(seed, { topic: 'orders' })
    await move(shop)
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('with all others, and the old consumer is removed', async () => {
    const shop = await startShop(seed)
    await move(shop, () => true)
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('and back, in a rollback that removes the new consumer', async () => {
    const shop = await startShop(seed)
    const { old } = await move(shop)
    await shop.deploy({ consumers: { shop: { ...old, ignore: [] }, Mail: undefined } })
    shop.queuesOf('Mail').queue.purge()
    await replayMissed(shop)
  })

  it('in a hurry, after an earlier rename', async () => {
    const { shop, from } = await startRenamed(seed)
    await shop.place('slow', 'queued')
    const { addConsumer, switchOver, page } = await openMove(shop, isMoving)
    await addConsumer()
    await switchOver()
    shop.app.failing.clear()
    await shop.pass(10 * MINUTE)
    expect((await verify(shop)).skipped).toHaveProperty([MOVED])
    expect((await page.peek('replay', 1)).words).toMatch(/may repeat.*shop\/old has already handled/)
    await replayMissed(shop, from)
  })
})

it('a move that does not wait for a `retryLater` drops the event, and `verify --repair` sends it to the new queue', async () => {
  const shop = await startWaiting(1)
  const { addConsumer, switchOver } = await openMove(shop, isMoving)
  await shop.pass(MINUTE)
  await addConsumer()
  await switchOver()
  shop.app.failing.clear()
  await shop.pass(20 * MINUTE)
  const { events, notes } = await verify(shop)
  const lost = ['r1', 'r2'].map((name) => ({ id: idOf(shop, name), consumer: 'shop', handlers: [MOVED] }))
  expect(events).toEqual(lost)
  expect(notes).toEqual(undefined)
  await shop.type('verify --after-seconds 0 --repair --yes', 'any')
  await shop.pass(MINUTE)
  expect(reportsOf(shop)).toEqual(['r1', 'r2'])
  await replayMissed(shop)
})

it('without `ignore`, an event of a moved type becomes a dead letter, and a redrive sends it to the new queue', async () => {
  const shop = await startWaiting(1)
  const { addConsumer } = await openMove(shop, isMoving)
  await shop.pass(MINUTE)
  await addConsumer()
  await shop.deploy({ consumers: { shop: { handlers: staying(shop.app) }, Mail: { isEnabled: true } } }, BRIEFLY)
  shop.app.failing.clear()
  await shop.pass(45 * MINUTE)
  expect((await shop.json('redrive --handler shop/- --out-of-order --yes')).done).toBeGreaterThanOrEqual(2)
  await shop.pass(MINUTE)
  expect(reportsOf(shop)).toEqual(['r1', 'r2'])
})

it.each([
  { fifo: true, topic: undefined },
  { fifo: true, topic: 'orders' },
  { fifo: false, topic: undefined },
])('a consumer with a dead letter is replaced by one with `fifo: $fifo` (topic: $topic)', async ({ fifo, topic }) => {
  const shop = openShop(1, () => ({ consumers: { shipping: { fifo: !fifo, topic } } }))
  const page = await shop.read('reference/deployment.md#replace-a-consumer-or-its-queue')
  await shop.start()
  shop.app.refused.add('prepare-parcel stuck')
  await placeInGroup(shop, 'stuck')
  const { addConsumer, drain, switchOver } = await openMove(shop, () => true, 'shipping')
  page.says('to a new consumer, and give that one the new setting')
  await addConsumer({ fifo })
  await drain()
  await switchOver()

  shop.app.failing.add('prepare-parcel first')
  shop.app.refused.delete('prepare-parcel stuck')
  expect((await shop.json('redrive --handler shipping/prepare-parcel --yes')).done).toBe(1)
  await placeInGroup(shop, 'first', 'second')
  const { late = [], ...rest } = await shop.redriveAndFinish()
  expect(rest).toEqual({})
  // A standard queue keeps no order.
  expect(late.includes('prepare-parcel first')).toBe(!fifo)
  expect(kindsOf(late).filter((kind) => kind !== 'prepare-parcel')).toEqual([])
})

it("a handler on a standard queue gets `onDeadLetter: 'hold'` after its consumer is replaced", async () => {
  const shop = openShop(1, () => ({ consumers: { shipping: { fifo: false } } }))
  const page = await shop.read('reference/deployment.md#replace-a-consumer-or-its-queue')
  const handlers = [shop.app.prepareParcel('prepare-parcel', { onDeadLetter: 'hold' })]
  await shop.start()

  const { addConsumer, drain, switchOver } = await openMove(shop, () => true, 'shipping')
  await addConsumer({ fifo: true })
  await drain()
  await switchOver()
  page.says('add that option only after the old consumer is removed')
  await shop.deploy({ consumers: { Mail: { handlers } } }, BRIEFLY)

  shop.app.refused.add('prepare-parcel first')
  await placeInGroup(shop, 'first', 'second')
  await shop.pass(5 * MINUTE)
  shop.app.refused.delete('prepare-parcel first')
  const { handlers: states }: OutboxStatus = await shop.json('status')
  expect(states.find(({ name }) => name === 'shipping/prepare-parcel')).toMatchObject({ dead: 1, parked: 1 })
  await shop.type('redrive --handler shipping/prepare-parcel --yes')

  const { late = [], ...rest } = await shop.redriveAndFinish()
  expect(rest).toEqual({})
  // Events from the standard queue may be late.
  expect(late).not.toContain('prepare-parcel first')
})

it('during a move, the chart of `map` has the handler in both consumers', async () => {
  const shop = openShop(1)
  const { addConsumer } = await openMove(shop, ({ name }) => name === 'confirm')
  await addConsumer()
  expect((await shop.type('map --mermaid')).out.match(/\["shop\/confirm"\]/g)).toHaveLength(2)
})

it('synthesis rejects a second consumer with a ledger of its own', async () => {
  const shop = openShop(1)
  const Mail = { name: 'shop', handlers: [shop.app.confirm()] }
  expect(() => shop.deploy({ consumers: { Mail } })).toThrow('but different ledgers')
})

it('behind a topic, both consumers keep their name, and the commands still tell them apart', async () => {
  const shop = await startShop(1, { topic: 'orders' })
  const { addConsumer, drain, switchOver } = await openMove(shop, isMoving)
  await addConsumer()
  const replay = `replay --source shop --group a --handler ${MOVED} --force --again --yes`
  expect((await shop.type(replay, 2)).words).toContain('several are called shop')
  await drain()
  await switchOver()
  const { consumers }: OutboxStatus = await shop.json('status')
  expect(consumers.map(({ name }) => name).sort()).toEqual(['shipping', 'shop', 'shop'])
  expect((await shop.type('status', 'any')).words).toMatch(/shop \(shop\.fifo\).*shop \(Mail\.fifo\)/)
  await shop.place('a', 'replayed')
  await untilSent(shop)
  await shop.pass(MINUTE, 0)
  await shop.type(replay)
  await shop.pass(MINUTE, 0)
  expect(shop.record.compare().twice).toContain('charge replayed')
})

it('a loss that the verifier has recorded for the new consumer is resolved by a repair after the old one is removed', async () => {
  const shop = openShop(1)
  const invokeVerifier = async (): Promise<number> => {
    const [deployed] = readDeployedOutboxes(shop.parameters().map(({ Name, Value }) => ({ name: Name, value: Value })))
    const consumers = deployed?.consumers.map(pickOpsFields) ?? []
    const { unaccounted } = await shop.perform(() => {
      const process = shop.simulator.spawn('operator')
      const clients = { dynamo: shop.simulator.dynamo.clientFor(process), sqs: shop.simulator.sqs.clientFor(process) }
      const system = { ...clients, outboxTable: 'outbox', consumers, clock: process.clock }
      return runVerifier(system, { until: shop.now() + 9 * MINUTE, queueUrls: [] })
    })
    return unaccounted
  }
  shop.traffic.isOn = false
  await shop.place('own', 'first')
  await untilSent(shop)
  const { addConsumer } = await openMove(shop, () => true, 'shipping')
  await addConsumer()
  await shop.deploy({ consumers: { shipping: { isEnabled: false } } })
  await shop.place('own', 'purged')
  await shop.pass(10 * MINUTE)
  for (const id of ['shipping', 'Mail']) shop.queuesOf(id).queue.purge()
  await shop.pass(7 * HOUR)
  // Both queues have lost the event.
  expect(await invokeVerifier()).toBe(2)

  await shop.deploy({ consumers: { shipping: undefined, Mail: { isEnabled: true } } })
  expect((await shop.json('verify')).notes).toBeUndefined()
  await shop.type('verify --repair --yes', 'any')
  await shop.pass(MINUTE)
  expect(await invokeVerifier()).toBe(0)
  expect(await shop.finish()).toEqual({})
})

describe('after a partial move', () => {
  async function startPair(): Promise<Shop> {
    const shop = await startShop(1)
    await move(shop)
    await shop.pass(MINUTE, 0)
    return shop
  }

  it.each([
    ['Mail', MOVED],
    ['shop', 'shop/confirm'],
  ])('`verify` finds and repairs a purge of the queue of %s', async (consumer, handler) => {
    const shop = await startPair()
    shop.traffic.isOn = false
    await shop.deploy({ consumers: { [consumer]: { isEnabled: false } } })
    await shop.place('own', 'purged')
    await untilSent(shop)
    await shop.pass(MINUTE)
    const id = idOf(shop, 'purged')
    const { owedBy }: EventView = await shop.json(`show ${id}`)
    expect(owedBy).toMatchObject([{ name: handler, state: 'not started' }])
    shop.queuesOf(consumer).queue.purge()
    await shop.deploy({ consumers: { [consumer]: { isEnabled: true } } })
    const { events, notes, skipped } = await verify(shop)
    expect(events.filter((one) => one.id === id)).toEqual([{ id, key: 'purged', consumer, handlers: [handler] }])
    expect(notes).toEqual(undefined)
    expect(skipped).toEqual({})
    await shop.type('verify --after-seconds 0 --repair --yes', 'any')
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('`verify` does not take the progress of one queue for a loss in the other', async () => {
    const shop = await startPair()
    shop.app.failing.add('confirm first')
    for (const name of ['first', 'second']) await shop.place('own', name)
    shop.traffic.isOn = false
    await shop.pass(MINUTE)
    expect(await verify(shop)).toMatchObject({ ok: true, waiting: 2, unknown: 0 })
    expect((await shop.type(`show ${idOf(shop, 'second')}`, 'any')).words).toContain(idOf(shop, 'first'))
  })

  it('`verify` does not expect a handler that came after the move to have run earlier events', async () => {
    const shop = await startPair()
    const handlers = [...moving(shop.app), shop.app.handler('order.placed', 'index')]
    await shop.deploy({ consumers: { Mail: { handlers } } }, { overlapMs: 0 })
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('`verify` counts a lost redrive once, and repairs it in the new queue', async () => {
    const shop = await startPair()
    shop.traffic.isOn = false
    await shop.deploy({ consumers: { Mail: { isEnabled: false } } })
    shop.fix()
    const id = idOf(shop, 'held')
    await shop.type(`redrive ${id} --yes`, 'any')
    shop.queuesOf('Mail').queue.purge()
    await shop.deploy({ consumers: { Mail: { isEnabled: true } } })
    expect((await verify(shop)).events.filter((one) => one.id === id)).toMatchObject([{ handlers: [MOVED] }])
    await shop.type('verify --after-seconds 0 --repair --yes', 'any')
    expect(await shop.redriveAndFinish(['dead'])).toEqual({})
  })

  it('`discard` resumes a held group in the new queue', async () => {
    const shop = await startPair()
    // A new event of the group would resume it too.
    shop.traffic.isOn = false
    await untilSent(shop)
    await shop.type(`discard ${idOf(shop, 'held')} --reason test --yes`)
    await shop.pass(2 * MINUTE)
    expect((await shop.json('status')).holds).toEqual([])
    expect(await shop.redriveAndFinish(['dead'])).toEqual({ never: ['charge held', 'prepare-parcel held'] })
  })

  it.each([
    ['Mail', 'shop', ['charge unread', 'prepare-parcel unread']],
    ['shop', 'Mail', ['confirm unread']],
  ])('discarding a message that exists only in the DLQ of %s leaves the event to %s', async (own, other, never) => {
    const shop = await startPair()
    shop.traffic.isOn = false
    await shop.deploy({ consumers: { [own]: { isEnabled: false }, [other]: { isEnabled: false } } })
    await shop.place('own', 'unread')
    await untilSent(shop)
    const id = idOf(shop, 'unread')
    const { queue, deadLetters } = shop.queuesOf(own)
    const { handle = '', body = '' } = queue.receive(10).find(({ body }) => body.includes(id)) ?? {}
    queue.delete(handle)
    deadLetters.accept({ MessageBody: body, MessageGroupId: 'own', MessageDeduplicationId: id })
    expect((await shop.json(`discard ${id} --reason test --yes`)).done).toBe(1)
    await shop.deploy({ consumers: { [own]: { isEnabled: true } } })
    // The discard holds in its own consumer, and `verify` still waits for the other one.
    expect((await shop.json(`show ${id}`)).owedBy).toMatchObject([{ name: own === 'Mail' ? 'shop/confirm' : MOVED }])
    await shop.deploy({ consumers: { [other]: { isEnabled: true } } })
    expect(await shop.redriveAndFinish()).toEqual({ never })
  })

  it('`status`, `map` and `replay` tell the two consumers apart', async () => {
    const shop = await startPair()
    const { consumers } = await shop.json('status')
    expect(consumers.map(({ name }: { name: string }) => name).sort()).toEqual(['Mail', 'shipping', 'shop'])
    const { words } = await shop.type('map')
    expect(words).toContain(`shop/confirm order.placed from any source ${MOVED} (in Mail)`)
    const both = await shop.type(`replay --source shop --group a --handler shop/confirm ${MOVED}`, 2)
    expect(both.words).toContain(`several consumers: shop/confirm in shop; ${MOVED} in Mail`)
  })
})
