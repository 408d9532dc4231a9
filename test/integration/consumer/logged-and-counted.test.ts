import { describe, expect, it } from 'vitest'
import { OutboxError, permanentError } from '../../../src/base/errors.ts'
import { sha256 } from '../../../src/event/event.ts'
import { type Handler, type HandlerContext, type HandlerOptions, on } from '../../../src/handler/define/handler.ts'
import { eventId } from '../../support/identity.ts'
import { createConsumerKit, type KitOptions, START } from '../../support/setups/consumer-kit.ts'

/** Tests the metrics and log lines that an on-call engineer relies on. */

const EVENT = { group: 'a', n: 1 } as const
const id = eventId({ source: 'test', group: 'a', sequence: 1 })

const handling = (act: (context: HandlerContext) => unknown, options?: HandlerOptions): Handler =>
  on('order.placed', 'reserve', (_, context) => act(context), options)

async function told(handler: Handler, more: Partial<KitOptions> = {}, prepare?: (kit: Kit) => void) {
  const kit = createConsumerKit({ handlers: [handler], ...more })
  prepare?.(kit)
  await kit.send(EVENT)
  const { kept } = await kit.invoke()
  return { counts: Object.fromEntries(kit.counts), lines: kit.lines, kept, kit }
}
type Kit = ReturnType<typeof createConsumerKit>

const at = { eventId: id, handler: 'shop/reserve' }

describe("the consumer's metrics and logs", () => {
  it('count a handled event and its skipped duplicate', async () => {
    const { counts, lines, kit } = await told(handling(() => {}))
    expect(counts).toEqual({ handled: 1 })
    expect(lines).toEqual([])
    await kit.send(EVENT)
    await kit.invoke()
    expect(Object.fromEntries(kit.counts)).toEqual({ handled: 1, duplicatesSuppressed: 1 })
  })

  const failed = (error: string) => ({ level: 'warn', message: 'handler failed', fields: { ...at, attempt: 1, error } })
  const waits = (reason: string, table?: string) => {
    const message = 'event waits; no attempt is used up'
    return { level: 'warn', message, fields: { ...at, attempt: 1, reason, ...(table && { table }) } }
  }
  const throwing = (thrown: unknown) => () => Promise.reject(thrown)
  it.each<[string, (context: HandlerContext) => unknown, counts: object, lines: readonly object[]]>([
    [
      "the class of a handler's error, but not its message",
      throwing(new TypeError('secret')),
      { failed: 1 },
      [failed('TypeError')],
    ],
    [
      'the code of an OutboxError that a handler throws',
      throwing(new OutboxError('INVALID_USE', 'secret')),
      { failed: 1 },
      [failed('INVALID_USE')],
    ],
    ['a failure when a handler throws a string', throwing('secret'), { failed: 1 }, [failed('Error')]],
    [
      'a failure when a handler ignores a rejected `ctx.commit`',
      ({ commit }) => void commit([], { event: 1 } as never).catch(() => {}),
      { failed: 1 },
      [failed('commit refused')],
    ],
    [
      "the cause and the table name of a handler's transient error",
      throwing(
        new OutboxError('UNAVAILABLE', 'later', { details: { reason: 'InternalServerError', table: 'orders' } }),
      ),
      { deferred: 1 },
      [waits('InternalServerError', 'orders')],
    ],
    [
      "the code of a handler's transient error if the cause is unknown",
      throwing(new OutboxError('CLAIM_LOST', 'x')),
      { deferred: 1 },
      [waits('CLAIM_LOST')],
    ],
    [
      'a dead letter when a handler throws a permanent error',
      throwing(permanentError('no')),
      { failed: 1, deadLettered: 1 },
      [failed('PERMANENT'), { level: 'error', message: 'event became a dead letter', fields: { ...at, attempts: 1 } }],
    ],
    [
      'an error that a handler throws after a successful `ctx.commit`',
      ({ commit }) => commit([]).then(throwing(new RangeError('x'))),
      { handled: 1, thrownAfterCommit: 1 },
      [{ ...failed('RangeError'), level: 'error', message: expect.stringMatching(/after ctx.commit.* not retried/) }],
    ],
  ])('report %s', async (_, act, counts, lines) => {
    expect(await told(handling(act))).toMatchObject({ counts, lines })
  })

  it('report a failed send to the DLQ', async () => {
    let sends = 0
    const failRequest = (action: string) =>
      action === 'SendMessage' && ++sends > 1 ? { code: 'AccessDenied', message: '', senderFault: true } : undefined
    const doomed = handling(() => Promise.reject(new Error('x')), { maxAttempts: 1 })
    const { counts, lines, kit } = await told(doomed, { sqs: { failRequest } })
    expect(counts).toEqual({ failed: 1, deferred: 1 })
    expect(lines.at(-1)).toEqual({
      level: 'warn',
      message: 'event could not be sent to the dead-letter queue',
      fields: { ...at, reason: 'AccessDenied' },
    })
    expect(kit.comesBackAt()).toBe(START + 5000)
  })

  it('report an unavailable ledger', async () => {
    const { counts, lines, kit } = await told(
      handling(() => {}),
      {},
      ({ store }) => store.faults.push('outage'),
    )
    expect(counts).toEqual({ ledgerUnavailable: 1 })
    expect(lines).toEqual([
      { level: 'warn', message: 'ledger unavailable', fields: { ...at, reason: 'TimeoutError', table: 'ledger' } },
    ])
    expect(kit.comesBackAt()).toBe(START + 5000)
  })

  it('report an event type that has no handler', async () => {
    const { counts, lines, kit } = await told(on('another.type', 'reserve', () => {}))
    expect(counts).toEqual({})
    expect(lines[0]?.message).toEqual(expect.stringContaining('no handler takes this type'))
    await kit.clock.advance(600_000)
    await kit.invoke()
    expect(Object.fromEntries(kit.counts)).toEqual({ failed: 1, unhandledType: 1, deadLettered: 1 })
    expect(lines.at(-1)).toMatchObject({ level: 'error', fields: { eventId: id, handler: 'shop/-', attempts: 1 } })
  })

  it('report an unexpected error from a custom ledger', async () => {
    const kit = createConsumerKit({ handlers: [handling(() => {})] })
    const claim = () => Promise.reject(new RangeError('secret'))
    await kit.send(EVENT)
    const { kept } = await kit.invoke(10, kit.consumerWith({ ledger: { ...kit.ledger, claim } }))
    expect(kept).toBe(1)
    expect(kit.lines).toEqual([
      {
        level: 'error',
        message: 'unexpected error; the message stays in the queue',
        fields: {
          eventId: id,
          error: 'RangeError',
          frames: expect.arrayContaining([expect.stringContaining('logged-and-counted')]),
        },
      },
    ])
    expect(kit.comesBackAt()).toBe(START + 5000)
  })
})

describe('a handler', () => {
  it('gets a logger that adds the event id, handler name and attempt number', async () => {
    const { lines } = await told(
      handling(({ logger }) => {
        logger.info('one', { sku: 7 })
        logger.warn('two', {})
        logger.error('three', { attempt: 'mine' })
      }),
    )
    const fields = { ...at, attempt: 1 }
    expect(lines).toEqual([
      { level: 'info', message: 'one', fields: { ...fields, sku: 7 } },
      { level: 'warn', message: 'two', fields },
      { level: 'error', message: 'three', fields: { ...fields, attempt: 'mine' } },
    ])
  })

  it('gets an idempotency key that is stable across attempts and differs between handlers', async () => {
    const keys: string[] = []
    const note = ({ idempotencyKey }: HandlerContext) => void keys.push(idempotencyKey)
    const kit = createConsumerKit({
      handlers: [
        on('order.placed', 'one', (_, context) => {
          note(context)
          if (context.attempt === 1) throw new Error('again')
        }),
        on('order.placed', 'two', (_, context) => note(context)),
      ],
    })
    await kit.send(EVENT)
    await kit.drain()
    expect(keys).toEqual([sha256(`${id} shop/one`), sha256(`${id} shop/two`), sha256(`${id} shop/one`)])
  })
})
