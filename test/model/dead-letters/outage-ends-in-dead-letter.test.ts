import { describe, expect, it } from 'vitest'
import { retryLater } from '../../../src/consumer/index.ts'
import { pause } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { transactionCanceled } from '../../support/faults/faults.ts'
import { asks, refused, unanswered } from '../../support/faults/wire.ts'
import { ANN, openWiredShop, type Run } from '../../support/setups/wired-shop.ts'

const receipt = (key = '') => ({ Put: { TableName: 'outbox', Item: { pk: { S: `receipt ${key}` }, sk: { S: '-' } } } })

describe.each([
  ['is down', refused()],
  ['throttles', refused('ThrottlingException')],
  ['rejects expired credentials', refused('ExpiredTokenException')],
  ['reports transaction conflicts', () => Promise.reject(transactionCanceled('TransactionConflict', 'None'))],
  ['does not respond', (_: unknown, request: never) => unanswered(async () => {}, request)],
])('when `ctx.commit` fails because DynamoDB %s,', (_, fault) => {
  it.each([
    ['rethrows the error', (error: unknown) => Promise.reject(error)],
    ['wraps the error', (cause: unknown) => Promise.reject(new Error('could not save', { cause }))],
    ['throws another error', () => Promise.reject(new TypeError('no result'))],
    ['throws undefined', () => Promise.reject(undefined)],
    ['ignores the error', () => {}],
  ])('no attempt is counted, even if the handler %s', async (_, react) => {
    const shop = openWiredShop()
    const attempts = new Set<number>()
    shop.handle = ({ event, ctx }: Run) => {
      attempts.add(ctx.attempt)
      return ctx.commit([receipt(event.key)]).catch(react)
    }
    const end = shop.consumer.always(asks('TransactWriteItems', 'receipt'), fault as never)
    await shop.order([1], 'g')
    await shop.run(2 * MINUTE)
    end()
    await shop.run(HOUR)
    expect([...attempts]).toEqual([1])
    expect(await shop.listed()).toEqual([])
    expect(shop.outboxRows.get('receipt 1', '-')).toBeDefined()
  })
})

describe.each([60, 600, 4 * 86_400])('with an SQS retention period of %i seconds,', (seconds) => {
  const diesInTime = async (shop: ReturnType<typeof openWiredShop>): Promise<void> => {
    await shop.order([1])
    await shop.run(seconds * 900)
    expect(shop.deadLetters.depth().visible).toBe(0)
    await shop.run(seconds * 100 - 1)
    expect(shop.deadLetters.depth().visible).toBe(1)
    expect(await shop.listed()).toEqual(['1 dead'])
  }

  it('an event is dead-lettered before SQS deletes it, even if `retryLater` asks for 14 days', async () => {
    const shop = openWiredShop({ retentionSeconds: seconds, handler: { maxAttempts: 8 } })
    shop.handle = () => Promise.reject(retryLater({ seconds: (14 * DAY) / 1000 }))
    await diesInTime(shop)
  })

  it('an event is dead-lettered before SQS deletes it, even if retries remain', () =>
    diesInTime(
      openWiredShop({
        retentionSeconds: seconds,
        handler: { maxAttempts: 100, backoff: { firstSeconds: 86_400, capSeconds: 86_400 } },
      }),
    ))

  it('an event is dead-lettered before SQS deletes it, even if the handler is paused', async () => {
    const shop = openWiredShop({ retentionSeconds: seconds })
    await pause(shop.system, { ...ANN, name: 'c/pay' })
    await diesInTime(shop)
    expect(shop.runs).toEqual([])
  })
})
