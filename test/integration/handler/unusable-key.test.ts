import { describe, expect, it } from 'vitest'
import { explainError } from '../../../src/cli/explain-error.ts'
import type { HandlerContext } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import { HOUR } from '../../support/durations.ts'
import { awsError, networkError } from '../../support/faults/faults.ts'
import { asks, readsIndex, unanswered, type WireFault } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const DISABLED = 'KMS key disabled error'
const messageOf = (reason: string): string => `${reason}: com.amazonaws.services.kms.model.DisabledException: SECRET`
const keyError = (reason = DISABLED): Error => awsError('ValidationException', { message: messageOf(reason) })
const fails =
  (error: Error): WireFault =>
  () =>
    Promise.reject(error)

const cancels: WireFault = (_, { input }) => {
  const { TransactItems } = input as { TransactItems: object[] }
  const first = { Code: 'ValidationError', Message: messageOf(DISABLED) }
  const CancellationReasons = TransactItems.map((_, n) => (n === 0 ? first : { Code: 'None' }))
  return Promise.reject(awsError('TransactionCanceledException', { CancellationReasons }))
}

const failsStatements: WireFault = async (_, { input }) => ({
  Responses: (input as { Statements: object[] }).Statements.map(() => ({
    Error: { Code: 'ValidationError', Message: messageOf(DISABLED) },
  })),
})

const COMMITS = asks('TransactWriteItems')
const STATEMENTS = asks('BatchExecuteStatement')
const EVENT = { source: 'shop', type: 'order.placed', data: 'a', key: 'a' }
const NAMES_KEY = expect.stringContaining('Enable the key. If it is pending deletion, cancel the deletion first.')

function openProducer() {
  const shop = openWiredShop()
  const { dynamo: client, outboxTable: tableName, clock } = shop.system
  return { shop, wire: shop.operator, outbox: createOutbox({ client, tableName, clock }) }
}

describe.each([
  ['a disabled key', DISABLED, fails(keyError())],
  ['a key that awaits its deletion', 'KMS validation error', fails(keyError('KMS validation error'))],
  ['a disabled key in a cancellation reason', DISABLED, cancels],
])('with %s', (_, reason, fault) => {
  it('`transact` throws UNAVAILABLE, and names the key', async () => {
    const { wire, outbox } = openProducer()
    wire.always(COMMITS, fault)
    const error = await outbox.transact({ events: [EVENT] }).catch((thrown) => thrown)
    expect(error).toMatchObject({ code: 'UNAVAILABLE', retryable: true, details: { reason }, message: NAMES_KEY })
    expect(error.message).toContain('Nothing was written')
    expect(error.message).not.toContain('SECRET')
  })

  it('`transact` does not say that nothing was written after a try without an answer', async () => {
    const { wire, outbox } = openProducer()
    wire.once(COMMITS, fails(networkError()))
    wire.always(COMMITS, fault)
    const error = await outbox.transact({ events: [EVENT] }).catch((thrown) => thrown)
    expect(error).toMatchObject({ code: 'OUTCOME_UNKNOWN', message: NAMES_KEY })
    expect(error.message).not.toContain('Nothing was written')
  })

  it('`transact` succeeds if its rows show that an earlier try was written', async () => {
    const { wire, outbox } = openProducer()
    wire.once(COMMITS, unanswered)
    wire.always(COMMITS, fault)
    expect(await outbox.transact({ events: [EVENT] })).toMatchObject({ events: [{ inserted: true }] })
  })

  it.each(['ctx.commit', 'transact'])("a consumer uses up an attempt if a handler's `%s` fails", async (call) => {
    const { shop, wire, outbox } = openProducer()
    const writes = { events: [{ ...EVENT, source: 'other', type: 'order.noted' }] }
    shop.deploy({ ignore: ['order.noted'] })
    shop.handle = ({ ctx }) => (call === 'transact' ? outbox.transact(writes) : ctx.commit([], writes))
    const enable = (call === 'transact' ? wire : shop.consumer).always(asks('TransactWriteItems', 'order.noted'), fault)
    await shop.order(['a'], 'g')
    await shop.run(HOUR)

    expect(shop.logs).toContainEqual(expect.objectContaining({ message: 'handler failed', reason }))
    expect((await listDeadLetters(shop.direct)).items).toMatchObject([{ reason: expect.stringContaining(reason) }])

    enable()
    await redrive(shop.direct, { select: { all: true }, by: 'ann' })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay a'])
  })

  it('a worker uses up an attempt', async () => {
    const kit = openWiredWorkers()
    kit.wire.always(COMMITS, fault)
    await kit.write(EVENT)
    const worker = kit.start([kit.handler('pay', (_event, ctx) => ctx.commit([]), { maxAttempts: 1 })])
    await kit.until(() => kit.runs.length > 2 || kit.isDead('a'))
    await worker.stop()
    expect([kit.runs.length, kit.row('a')?.['failure']?.S]).toEqual([1, expect.stringContaining(reason)])
  })

  it('`ctx.commit` names the key, also after a try without an answer', async () => {
    const shop = openWiredShop()
    const errors: unknown[] = []
    shop.handle = ({ ctx }) => ctx.commit([]).catch((error) => errors.push(error))
    shop.consumer.once(COMMITS, fails(networkError()))
    shop.consumer.always(COMMITS, fault)
    await shop.order(['a', 'b'])
    expect(errors).toMatchObject([
      { code: expect.any(String), details: { reason }, message: NAMES_KEY },
      { code: expect.any(String), details: { reason }, message: NAMES_KEY },
    ])
    expect(errors.map((error) => String(error).includes('Nothing was written')).sort()).toEqual([false, true])
  })
})

it("`transact` names the key if it cannot read a group's number", async () => {
  const { wire, outbox } = openProducer()
  wire.always(asks('Query'), fails(keyError()))
  const call = outbox.transact({ events: [{ ...EVENT, group: 'g' }] })
  await expect(call).rejects.toMatchObject({ code: 'UNAVAILABLE', message: NAMES_KEY })
})

it('an invalid request that only quotes these words stays invalid', async () => {
  const { wire, outbox } = openProducer()
  wire.always(COMMITS, fails(awsError('ValidationException', { message: `Invalid value: ${DISABLED}` })))
  await expect(outbox.transact({ events: [EVENT] })).rejects.toMatchObject({ code: 'INVALID_TRANSACTION' })
})

it('`ctx.commit` does not call a read that timed out refused', async () => {
  const shop = openWiredShop()
  const errors: unknown[] = []
  const commit = (ctx: HandlerContext) => ctx.commit([], { events: [{ ...EVENT, key: 'b', group: 'g' }] })
  shop.handle = ({ ctx }) => commit(ctx).catch((error) => errors.push(error))
  shop.consumer.always(asks('Query'), fails(networkError()))
  await shop.order(['a'])
  expect(errors).toMatchObject([{ code: 'UNAVAILABLE', message: expect.stringContaining('did not answer') }])
})

describe.each([
  ['a request', fails(keyError())],
  ['its statements', failsStatements],
])('if the key fails %s', (_, fault) => {
  it('the ledger is unavailable, and the log names the key', async () => {
    const shop = openWiredShop()
    shop.fix()
    const enable = shop.consumer.always(STATEMENTS, fault)
    await shop.order(['a'])
    expect(shop.logs).toContainEqual(expect.objectContaining({ message: 'ledger unavailable', reason: DISABLED }))
    expect(shop.consumer.requests.filter(({ text }) => text.includes('IS MISSING'))).toEqual([])

    enable()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay a'])
  })

  it('the relay names the key, and still records where it has sent the event', async () => {
    const shop = openWiredShop()
    await shop.write(EVENT)
    const enable = shop.relay.always(STATEMENTS, fault)
    await shop.relayPending().catch(() => {})
    expect(shop.logs).toContainEqual(expect.objectContaining({ reason: DISABLED }))
    expect(shop.relay.requests.filter(STATEMENTS).every(({ text }) => text.includes('sent'))).toBe(true)

    enable()
    await shop.relayPending()
    expect(shop.outboxRows.items()).toMatchObject([{ sent: expect.anything() }])
  })
})

it('`claim` treats the key as an outage, and does not throw', async () => {
  const kit = openWiredWorkers()
  kit.wire.always(readsIndex, fails(keyError()))
  const claimer = createClaimer({ ...kit.wired(), consumer: 'c', handler: 'pay' })
  expect(await kit.answered(claimer.claim())).toEqual([])
  expect(kit.logs).toContainEqual({ message: 'events could not be read', reason: DISABLED })
})

it('a command names the key', () => {
  expect(explainError(keyError())).toEqual(NAMES_KEY)
  expect(explainError(keyError())).not.toContain('SECRET')
})
