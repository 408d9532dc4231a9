import { TransactWriteItemsCommand, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { awsError } from '../../support/faults/faults.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { openShop, type Shop } from './orders-table.ts'

let dynamo: TestDynamo
let shop: Shop
beforeAll(async () => {
  dynamo = await startDynamo()
})
afterAll(() => dynamo.stop())
beforeEach(async () => {
  shop = await openShop(dynamo, { kind: 'client' })
})

const write = (input: unknown) => shop.client.send(new TransactWriteItemsCommand(input as TransactWriteItemsInput))

/** Places the order `a`, which fails its condition the second time. */
const place = (key: string, send: (input: unknown) => Promise<unknown>) =>
  shop.outbox.transact({
    writes: [shop.newOrder('a')],
    events: [{ source: 'shop', type: 'order.placed', key, data: 1 }],
    send,
  })

describe.each<[string, (error: unknown) => unknown]>([
  ["the SDK's error", (error) => error],
  ['`{ error }`', (error) => ({ ok: false, error })],
  ['`[error, result]`', (error) => [error, undefined]],
])('a `send` that returns %s', (_, wrap) => {
  const send = (input: unknown) => write(input).catch(wrap)

  it('has the outcomes of one that throws', async () => {
    expect(await place('k', send)).toMatchObject({ duplicate: false })
    expect(await place('k', send)).toMatchObject({ duplicate: true })
    await expect(place('other', send)).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
    expect(await shop.rows()).toHaveLength(1)
  })

  it('is called again after throttling', async () => {
    const errors = [awsError('ThrottlingException')]
    await place('k', async (input) => (errors.length > 0 ? wrap(errors.pop()) : send(input)))
    expect(await shop.order('a')).toEqual({ id: 'a' })
  })
})

describe.each<[string, unknown]>([
  ['`false`', false],
  ['`{ ok: false }`', { ok: false }],
  ['`{ success: false }`', { success: false }],
  ['`{ error }` with a text', { error: 'SECRET' }],
  ["ElectroDB's `{ canceled: true }`", { canceled: true, data: [] }],
  ['a Response with status 400', new Response('', { status: 400 })],
  ['an Effect that nothing runs', { [Symbol.for('effect/Effect')]: {} }],
])('if `send` returns %s,', (_, result) => {
  it('`transact` throws, and says what to change', async () => {
    const error = await place('k', async () => result).catch((error) => error)
    expect(error).toMatchObject({ code: 'OUTCOME_UNKNOWN', message: expect.stringContaining('`send` has returned') })
    expect(error.message).not.toContain('SECRET')
  })

  it('`transact` still succeeds if the rows show a commit or a duplicate', async () => {
    const send = (input: unknown) => Promise.allSettled([write(input)]).then(() => result)
    expect(await place('k', send)).toMatchObject({ duplicate: false })
    expect(await place('k', send)).toMatchObject({ duplicate: true })
  })
})

it.each([undefined, {}, true, { canceled: false }, { error: null }, { ok: true }])(
  'a mock `send` that returns %j counts as a commit',
  async (result) => {
    expect(await place('k', async () => result)).toMatchObject({ events: [{ inserted: true }] })
  },
)
