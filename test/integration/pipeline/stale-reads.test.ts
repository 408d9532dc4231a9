import { describe, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import type { Event } from '../../../src/event/event.ts'
import { findTimer } from '../../../src/ops/find/dynamo-timer.ts'
import { discardRelated, forget, listRows, readStatus, replay, showEvent, verify } from '../../../src/ops/index.ts'
import { readRoutes } from '../../../src/ops/store/dynamo-routes.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { readWholeState, writeVerifierState } from '../../../src/ops/verify/dynamo-verifier-state.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { MAX_LAG_MS } from '../../../src/testing/dynamodb/dynamo-table.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, precededBy } from '../../support/faults/wire.ts'
import { REGION } from '../../support/outbox-rows.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { ANN, openWiredShop, WHY } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

/*
 * Each test makes a change, and acts before DynamoDB's replicas have it. It fails if the read that must see the change
 * is not strongly consistent.
 */

const UNDELIVERED = { ...ANN, undelivered: true }
const CONTEXT = { getRemainingTimeInMillis: () => MINUTE }
const byKey = (key: string) => ({ source: 'shop', key })

/** A shop whose eventually consistent reads miss the last change of each item, however long ago, until `settle`. */
function openShop(options: Parameters<typeof openWiredShop>[0] = {}) {
  let replicaTime = DAY
  const fakeDynamo = {
    clock: { now: () => replicaTime, sleep: async () => {} },
    luck: (about?: string | number) => (about === 'lag' ? 0.5 : 0),
  }
  const shop = openWiredShop({ ...options, fakeDynamo })
  shop.fix()
  const { dynamo: client, outboxTable: tableName, clock } = shop.direct
  const rowOf = (id: string) => shop.outboxRows.items().find((item) => item['id']?.S === id && item['body']) ?? {}
  return Object.assign(shop, {
    /** Lets the replicas catch up. */
    settle: (): void => {
      replicaTime += MAX_LAG_MS
    },
    rowOf,
    put: (Item: object) => shop.fake.execute('PutItem', { TableName: tableName, Item }),
    recordOf: (id: string) => streamRecord({ newImage: rowOf(id) as never, region: REGION }),
    relayOptions: { client, tableName, clock, logger: { info() {}, warn() {}, error() {} } },
  })
}

describe('the producer', () => {
  it('numbers an event after the one that was just written', async () => {
    const shop = openShop()
    const sequence = 9e14
    await shop.write({ group: 'g', sequence })
    const id = await shop.write({ group: 'g' })
    expect(Number(shop.rowOf(id)['sk']?.S)).toBe(sequence + 1)
  })
})

describe('the relay', () => {
  function openRelay() {
    const shop = openShop()
    const queue = createFakeQueue('queue', shop.clock)
    const wakeUps: { readonly body: string }[] = []
    const hints = { wakeUp: async (message: { readonly body: string }) => wakeUps.push(message) }
    // If its only destination failed, the relay would leave the retry to Lambda.
    const routes = [{ to: queue }, { type: 'idle', to: createFakeQueue('idle', shop.clock) }]
    const relay = createRelay({ ...shop.relayOptions, routes, hints })
    return {
      shop,
      queue,
      wakeUps,
      invoke: (...Records: readonly object[]) => relay({ Records } as never, CONTEXT),
      sent: (): string[] => queue.accepted.map(({ body }) => JSON.parse(body).data),
    }
  }

  it('does not send an earlier event of a group that was just forgotten', async () => {
    const { shop, invoke, sent } = openRelay()
    await shop.write({ key: 'a', group: 'g' })
    const id = await shop.write({ key: 'b', group: 'g' })
    shop.settle()
    await forget(shop.system, byKey('a'), UNDELIVERED)
    await invoke(shop.recordOf(id))
    expect(sent()).toEqual(['secret-b!'])
  })

  it('does not retry an event that was just forgotten', async () => {
    const { shop, queue, wakeUps, invoke, sent } = openRelay()
    const ids = [await shop.write({ key: 'a' }), await shop.write({ key: 'b' })]
    queue.outage = 'RequestThrottled'
    await invoke(...ids.map(shop.recordOf))
    queue.outage = undefined
    shop.skip(2000)
    shop.settle()
    await forget(shop.system, byKey('a'), UNDELIVERED)
    await invoke(...wakeUps.splice(0))
    expect(sent()).toEqual(['secret-b!'])
  })

  it('fires a timer that was just written', async () => {
    const { shop, wakeUps, invoke, sent } = openRelay()
    await invoke(shop.recordOf(await shop.write({ key: 'a', deliverAt: shop.clock.now() + 300 })))
    await invoke(...wakeUps.splice(0))
    expect(sent()).toEqual(['secret-a!'])
  })
})

describe('the consumer', () => {
  it('parks an event behind a dead letter that was just stored', async () => {
    const shop = openShop({ handler: { onDeadLetter: 'hold' } })
    shop.failOnly('pay 1')
    await shop.order([1, 2], 'g')
    await shop.run(HOUR)
    shop.settle()
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
  })
})

describe('`discardRelated`', () => {
  /** Handles an order whose handler writes two pages, each with a mail that is due in 90 days. */
  async function openCampaign() {
    const fan = on('order.placed', 'fan', (_, ctx) => {
      const page = ctx.cursor ?? 0
      const events = [{ source: 'mail', type: 'mail.due', data: page, deliverAt: due }]
      return ctx.commit([], { events, next: page === 0 && 1 })
    })
    const shop = openShop({ handlers: [fan, on('mail.due', 'send', () => {})] })
    const due: number = shop.clock.now() + 90 * DAY
    await shop.order(['a'])
    return { shop, due, stop: () => discardRelated(shop.system, byKey('a'), WHY) }
  }

  it('finds the follow-up events of pages that were just committed', async () => {
    const { stop } = await openCampaign()
    expect(await stop()).toMatchObject({ stopped: true, effects: 2, rows: 2 })
  })

  it('keeps a timer that was just set discarded until it is due', async () => {
    const { shop, due, stop } = await openCampaign()
    await stop()
    const rows = shop.rows.items().filter(({ sk }) => sk?.S === 'c/send')
    expect(rows.map(({ expires }) => Number(expires?.N) * 1000 > due)).toEqual([true, true])
  })
})

describe('`forget`', () => {
  it('erases an event that was just written', async () => {
    const shop = openShop()
    await shop.write({ key: 'a' })
    await forget(shop.system, byKey('a'), UNDELIVERED)
    expect(shop.inTables('secret')).toEqual([])
  })

  it('erases a dead letter that was just stored', async () => {
    const shop = openShop()
    shop.failOnly('pay a')
    await shop.order(['a'])
    await forget(shop.system, byKey('a'), ANN)
    expect(shop.search('secret')).toEqual([])
  })

  it('erases the event that a group has just got', async () => {
    const shop = openShop()
    await shop.write({ key: 'a', group: 'g' })
    shop.settle()
    await shop.write({ key: 'b', group: 'g' })
    await forget(shop.system, { source: 'shop', group: 'g' }, UNDELIVERED)
    expect(shop.inTables('secret')).toEqual([])
  })

  it('asks for a scan if an older release has just set the timer', async () => {
    const shop = openShop()
    const id = await shop.write({ timer: 'unpaid', deliverAt: shop.clock.now() + DAY })
    const { dataUntil: _, ...older } = shop.outboxRows.items().find(({ eventId }) => eventId) ?? {}
    shop.settle()
    await shop.put(older)
    const { unchecked } = await forget(shop.system, byKey(id), UNDELIVERED)
    expect(unchecked).toEqual([expect.stringContaining('--scan')])
  })

  it('does not warn of a queue that the relay has just left out', async () => {
    const shop = openShop({ consumers: ['c', 'other'] })
    const to = createSqsPublisher({ client: shop.direct.sqs, queueUrl: shop.queue.url })
    const id = await shop.write({ key: 'a' })
    const pending = shop.rowOf(id)
    await createRelay({ ...shop.relayOptions, routes: [{ to }] })({ Records: [shop.recordOf(id)] }, CONTEXT)
    await shop.deliver()
    // The replicas miss two changes here: the relay's mark, and the erasure.
    const fallBehind = async (): Promise<void> => {
      for (const item of [pending, shop.outboxRows.get('K#shop/a', '-') ?? {}]) await shop.put(item)
    }
    shop.operator.always(asks('BatchGetItem', 'K#shop/a'), precededBy(fallBehind))
    expect((await forget(shop.system, byKey('a'), ANN)).remains).toBeUndefined()
  })
})

describe('an event that was just forgotten', () => {
  it('is left out of a named replay', async () => {
    const shop = openShop()
    await shop.order(['a', 'b'])
    shop.settle()
    await forget(shop.system, byKey('a'), ANN)
    const seen: unknown[] = []
    await replay(shop.system, { ...ANN, events: ['a', 'b'].map(byKey), handle: ({ data }) => seen.push(data) })
    expect(seen).toEqual(['secret-b!'])
  })

  it('is left out of a slow replay that had already read it', async () => {
    const shop = openShop()
    await shop.order(['a', 'b'], 'g')
    shop.settle()
    const seen: unknown[] = []
    const handle = async ({ data }: Event): Promise<void> => {
      seen.push(data)
      shop.skip(MINUTE)
      await forget(shop.direct, byKey('b'), ANN)
    }
    await replay(shop.system, { ...ANN, source: 'shop', group: 'g', handle })
    expect(seen).toEqual(['secret-a!'])
  })

  it('is not sent by a repair that had already found it', async () => {
    const shop = openShop()
    await shop.order(['first'])
    await shop.write({ key: 'lost' })
    await shop.relayPending()
    shop.queue.purge()
    shop.skip(7 * HOUR)
    shop.settle()
    shop.operator.once(
      asks('BatchGetItem', 'K#shop/lost'),
      precededBy(() => forget(shop.direct, byKey('lost'), ANN)),
    )
    await verify(shop.system, { onEstimate: () => true, repair: WHY })
    expect(shop.search('secret-lost')).toEqual([])
  })
})

describe('the operations that only read', () => {
  it('do not list an event as pending that was just sent', async () => {
    const shop = openShop()
    await shop.write({ key: 'a' })
    shop.settle()
    await shop.relayPending()
    expect((await listRows(shop.system, { state: 'pending' })).rows).toEqual([])
  })

  it('show the event of a timer that was just moved', async () => {
    const shop = openShop()
    const set = (key: string) => shop.write({ key, timer: 'unpaid', deliverAt: shop.clock.now() + DAY })
    await set('a')
    shop.settle()
    const id = await set('b')
    const ref = await findTimer(shop.system, { source: 'shop', timer: 'unpaid' })
    expect(typeof ref === 'object' && (await showEvent(shop.system, ref))).toMatchObject({ id })
  })

  it('know the heartbeat and the routes of a sweeper that has just run', async () => {
    const shop = openShop()
    const to = createSqsPublisher({ client: shop.direct.sqs, queueUrl: shop.queue.url })
    await createSweeper({ ...shop.relayOptions, routes: [{ to }] })({}, CONTEXT)
    expect((await readStatus(shop.system)).concerns.map(({ kind }) => kind)).not.toContain('no-sweeper')
    expect(await readRoutes(checkSystem('test', shop.system))).toHaveLength(1)
  })
})

it('the verifier reads all the losses that it has just stored', async () => {
  const shop = openShop()
  const system = checkSystem('test', shop.system)
  const listed = upTo(1001).map((n) => ({ id: String(n), consumer: 'c', ledgerTable: 'ledger-c', handlers: [] }))
  const state = { since: 0, losses: { listed, counted: [] } }
  await writeVerifierState(system, { state, revision: 0 }, state)
  expect((await readWholeState(system))?.state.losses.listed).toHaveLength(1001)
})
