import { afterEach, describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import {
  type Around,
  createConsumer,
  createLedger,
  createSqsQueue,
  on,
  processOnce,
} from '../../../src/consumer/index.ts'
import { createOutbox, defineEvent } from '../../../src/index.ts'
import { openHints } from '../../../src/relay/hints/hint.ts'
import { createPublisher } from '../../../src/relay/index.ts'
import { createClaimer, runWorker } from '../../../src/worker/index.ts'
import { sqsRecord } from '../../model/simulator/sqs-record.ts'
import { OPTION_FORMS } from '../../support/option-forms.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const EVENT = { source: 'shop', type: 'order.placed', data: 'a', key: 'a' }

afterEach(() => void vi.unstubAllEnvs())

describe.each(OPTION_FORMS)('with options as %s', (_, form) => {
  it('`createOutbox` keeps them when it reads its table from the environment', async () => {
    const kit = openWiredWorkers()
    const { client, tableName, clock } = kit.shared
    vi.stubEnv('OUTBOX_TABLE', tableName)
    await createOutbox(form({ client, clock, delivery: 'worker' } as const)).transact({ events: [EVENT] })
    expect(kit.waiting()).toBe(1)
  })

  it('`transact` cancels an event', async () => {
    const { outbox, clock } = openWiredShop()
    await outbox.transact({ events: [{ ...EVENT, deliverAt: clock.now() + 60_000 }] })
    const { cancels } = await outbox.transact(form({ cancels: [form({ source: 'shop', key: 'a' })] }))
    expect(cancels).toHaveLength(1)
  })

  it.each(['transact', 'collect', 'commit'] as const)('`%s` uses `send` and `token`', async (name) => {
    const { outbox } = openWiredShop()
    const send = vi.fn(async () => ({}))
    const options = { token: 'mine', onExisting: 'commit' } as const
    const request = form({ ...options, ...(name !== 'collect' && { writes: [], events: [EVENT] }) })
    Object.defineProperty(Object.getPrototypeOf(request), 'send', { get: () => send })
    if (name === 'collect') await outbox.collect(({ enqueue }) => enqueue(EVENT), request)
    else await outbox[name](request as never)
    expect(send).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ ClientRequestToken: 'mine' }))
  })

  it.each([{}, { schema: z.string() }])('`create` of a definition keeps all members of the event', (more) => {
    const definition = defineEvent(form({ type: 'order.placed', ...more }) as { type: 'order.placed' })
    const event = { source: 'shop', data: 'a', key: 'a', group: 'g' }
    expect(definition.create(form(event))).toMatchObject(event)
  })

  it('`createConsumer`, its parts and `on` use them', async () => {
    const shop = openWiredShop()
    const { dynamo: client, sqs, clock } = shop.direct
    vi.stubEnv('DEAD_LETTER_QUEUE_URL', shop.deadLetters.url)
    const around = vi.fn<Around>((_event, _ctx, next) => next())
    const fails = vi.fn(() => Promise.reject(new Error('no')))
    const when = ({ key }: { key?: string }): boolean => key === 'a'
    const consumer = createConsumer(
      form({
        name: 'c',
        handlers: [on('order.placed', 'pay', fails, form({ when, maxAttempts: 1 }))],
        ledger: createLedger(form({ client, tableName: shop.ledgerTable, clock })),
        queue: createSqsQueue(form({ client: sqs })),
        logger: { info: () => {}, warn: () => {}, error: () => {} },
        around,
        clock,
      }),
    )
    for (const key of ['a', 'b']) await shop.write({ key })
    await shop.relayPending()

    const Records = shop.queue.receive(10).map((message) => sqsRecord(message, shop.queue.arn))
    expect(await consumer({ Records }, { getRemainingTimeInMillis: () => 60_000 })).toEqual({ batchItemFailures: [] })
    expect([around.mock.calls.length, fails.mock.calls.length]).toEqual([1, 1])
    expect(await shop.listed()).toEqual(['a dead'])
  })

  it('`on` keeps a rate limit', async () => {
    const limit = { runs: 2, perSeconds: 1, name: 'mail' }
    const { rateLimit } = on('t', 'pay', () => {}, { rateLimit: form({ ...limit, key: () => 'tenant' }) })
    expect(rateLimit).toMatchObject(limit)
    expect(await rateLimit?.key?.(EVENT as never)).toBe('tenant')
  })

  it('`processOnce` uses them', async () => {
    const { ledger, clock, shared } = openWiredWorkers()
    const options = form({ consumer: 'c', handler: 'pay', eventId: 'a', maxAttempts: 1, clock, logger: shared.logger })
    const outcome = await processOnce(ledger, options, () => Promise.reject(new Error('no')))
    expect(outcome.status).toBe('exhausted')
  })

  it('`runWorker` uses them', async () => {
    const kit = openWiredWorkers()
    await kit.write(EVENT)
    const stop = new AbortController()
    const around = vi.fn<Around>((_event, _ctx, next) => next())
    const ended = runWorker(
      form({ ...kit.shared, name: 'c', handlers: [kit.handler('pay')], signal: stop.signal, around }),
    )
    await kit.drain(10_000)
    stop.abort()
    await kit.answered(ended)
    expect(around).toHaveBeenCalledOnce()
  })

  it('`createClaimer` keeps them when it reads its table from the environment', async () => {
    const kit = openWiredWorkers()
    await kit.write(EVENT)
    const { tableName, ...options } = kit.shared
    vi.stubEnv('OUTBOX_TABLE', tableName)
    const claimer = createClaimer(form({ ...options, consumer: 'c', handler: 'pay' }))
    expect(await kit.answered(claimer.claim(form({ limit: 1 })))).toHaveLength(1)
  })

  it("a relay's destination and hints call their methods", async () => {
    const send = async () => ({ status: 'accepted' }) as const
    const { publish } = createPublisher(form({ name: 'hook', send }))
    expect(await publish([{ body: '{}' } as never], new AbortController().signal)).toEqual([{ status: 'accepted' }])
    expect(await openHints(form({ wakeUp: async () => 'sent' }) as never).wakeUp?.({} as never, {} as never)).toBe(
      'sent',
    )
  })
})

describe('a method that only shares the name of an option', () => {
  it('is not called by `transact`', async () => {
    const { outbox } = openWiredShop()
    let calls = 0
    class Builder {
      get events() {
        return [EVENT]
      }
      async send(): Promise<unknown> {
        calls += 1
        return calls > 1 ? {} : outbox.transact(this)
      }
    }
    expect(await new (class extends Builder {})().send()).toMatchObject({ events: [{ inserted: true }] })
    expect(calls).toBe(1)
  })

  it('is not called by `collect`', async () => {
    const { outbox, outboxRows } = openWiredShop()
    let calls = 0
    class Job {
      async send(): Promise<unknown> {
        calls += 1
        return calls > 1 ? {} : outbox.collect(({ enqueue }) => enqueue(EVENT), this)
      }
    }
    await new Job().send()
    expect([calls, outboxRows.items().length]).toEqual([1, 1])
  })

  it('is left out of an event', () => {
    class Order {
      source = 'shop'
      data = 'a'
      key(): void {}
    }
    expect(defineEvent({ type: 't' }).create(new Order() as never)).toEqual({ source: 'shop', type: 't', data: 'a' })
  })

  it('is not refused by `createConsumer`', () => {
    class Shipping {
      name = 'shipping'
      handlers = [on('t', 'ship', () => {})]
      queue(): void {}
      ignore(): void {}
    }
    expect(createConsumer(new Shipping() as never)).toBeTypeOf('function')
  })
})
