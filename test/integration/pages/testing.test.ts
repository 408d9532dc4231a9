import { describe, expect, it } from 'vitest'
import { type HandlerContext, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { DAY } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'
import { describeTestsOf, openPage, repeat } from './open-page.ts'

const PAGE = 'docs/guides/testing.md'

// `npm run test:compatibility` compiles 'test/shop.test.ts', and runs it with Jest.
// Each file gets its own copy of the app, as it does under a test runner.
for (const file of ['first.test.mts', 'shop.test.mts', 'time.test.mts', 'dead-letter.test.mts', 'wrapper.test.mts'])
  await describeTestsOf(PAGE, [file])

describe('the fake provider', () => {
  async function emailsOf(request: (ctx: HandlerContext) => RequestInit): Promise<unknown[]> {
    const { aws, open } = await openPage(PAGE, {}, { alwaysRetry: true })
    const provider = (await open('fake-provider.mts')).fakeProvider()
    const mail = on('order.placed', 'mail', (_, ctx) => fetch('http://127.0.0.1', { body: '{}', ...request(ctx) }))
    await aws.runHandler(mail, { data: {} })
    return provider.emails()
  }

  it('sends two emails for a random key', async () => {
    expect(await emailsOf(() => ({ headers: { 'Idempotency-Key': crypto.randomUUID() } }))).toHaveLength(2)
  })

  it('fails the test if a key is missing', async () => {
    await expect(emailsOf(() => ({}))).rejects.toThrow('needs a key')
  })

  it('fails the test if a retry changes the body', async () => {
    const emails = emailsOf((ctx) => ({ headers: { 'Idempotency-Key': ctx.idempotencyKey }, body: `${Date.now()}` }))
    await expect(emails).rejects.toThrow('needs the same body')
  })
})

it('the sample app writes one event for a repeated order', async () => {
  const { aws, open } = await openPage(PAGE, { orders: ['orderId'] })
  const { placeOrder } = await open('shop.ts')
  await repeat(() => placeOrder('o-1'))
  expect(await aws.events()).toHaveLength(1)
})

it.each([
  { days: 22, group: undefined },
  { days: 31, group: 'ann' },
])('a key is free again after `advanceTime` by $days days, with the group $group', async ({ days, group }) => {
  const { aws } = await openPage(PAGE)
  await aws.deliverTo({ name: 'bank', handlers: [on('deposited', 'note', () => {})] })
  const outbox = createOutbox()
  const deposit = () => outbox.transact({ events: [{ source: 'bank', type: 'deposited', key: 'r-1', group, data: 1 }] })
  expect(await deposit()).toMatchObject({ duplicate: false })
  await aws.advanceTime(DAY)
  expect(await deposit()).toMatchObject({ duplicate: true })

  await aws.advanceTime((days - 1) * DAY)

  expect(await deposit()).toMatchObject({ duplicate: false })
})

it('ten concurrent calls show a lost update', async () => {
  const { aws, put, read } = await openPage(PAGE, { wallets: ['walletId'] })
  await put('wallets', { walletId: 'w', balance: 0 })
  const credit = on('credit.requested', 'credit', async (_, ctx) => {
    const [wallet] = await read('wallets')
    await ctx.commit([{ Put: { TableName: 'wallets', Item: { ...wallet, balance: wallet?.['balance'] + 1 } } }])
  })
  await Promise.all(upTo(10).map(() => aws.runHandler(credit, { data: {} })))
  expect((await read('wallets'))[0]?.['balance']).toBeLessThan(10)
})

it('`idle` sends the events that have waited during an SQS outage', async () => {
  const { aws, open, read } = await openPage(PAGE, { orders: ['orderId'], shipments: ['orderId'] })
  const { placeOrder, shipping } = await open('shop.ts')
  await aws.deliverTo(shipping)
  aws.setSqsOutage(true)
  await placeOrder('o-1')
  expect(await read('shipments')).toEqual([])
  aws.setSqsOutage(false)
  await aws.idle()
  expect(await read('shipments')).toEqual([{ orderId: 'o-1' }])
})
