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

  it.each(['transact', 'collect', 'commit'] as const)('`%s` rejects an inherited `send`', async (name) => {
    const { outbox, outboxRows } = openWiredShop()
    const send = vi.fn(async () => ({}))
    const request = form({ send, onExisting: 'commit', ...(name !== 'collect' && { writes: [], events: [EVENT] }) })
    const call = async () =>
      name === 'collect'
        ? outbox.collect(({ enqueue }) => enqueue(EVENT), request as never)
        : outbox[name](request as never)

    await expect(call()).rejects.toThrow('"send" is the name of an option, but the object inherits it')
    expect([send.mock.calls, outboxRows.items()]).toEqual([[], []])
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
  it('is rejected in an event', async () => {
    class Order {
      source = 'shop'
      data = 'a'
      key(): void {}
    }
    const events = [defineEvent({ type: 't' }).create(new Order() as never)]
    await expect(openWiredShop().outbox.transact({ events })).rejects.toThrow('key must be text')
  })

  it.each(['queue', 'outbox', 'ignore', 'logger', 'telemetry'])('is rejected by `createConsumer`: %s', (option) => {
    class Shipping {
      name = 'shipping'
      handlers = [on('t', 'ship', () => {})];
      [option](): void {}
    }
    expect(() => createConsumer(new Shipping() as never)).toThrow(`${option} must`)
  })
})
