import { describe, expect, it } from 'vitest'
import { writeTombstone } from '../../../../src/ledger/operations/change-ledger-entry.ts'
import { discard, listDeadLetters, redrive } from '../../../../src/ops/index.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { asks, precededBy, refused, unanswered, type WireFault } from '../../../support/faults/wire.ts'
import { ANN, entriesRefused, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const ALL = { ...WHY, select: { all: true } } as const
const RENAME = { ...ANN, select: { handler: 'c/pay' }, as: 'c/charge' }

/** Returns the dead letters that are marked as redriven, as `<handler> <key>` strings. */
async function marked({ direct }: WiredShop): Promise<string[]> {
  const { items } = await listDeadLetters(direct)
  return items.flatMap(({ handler, key, redriven }) => (redriven ? `${handler} ${key}` : [])).sort()
}

/** Simulates a request whose first attempt takes effect, but whose SDK retry is throttled. */
const throttledLater: WireFault = async (send) => {
  await send()
  throw awsError('ThrottlingException', { $metadata: { httpStatusCode: 400, attempts: 2 } })
}

describe.each<[title: string, options: { withoutLetters?: boolean }]>([
  ['stored in the ledger and the DLQ', {}],
  ['stored only in the DLQ', { withoutLetters: true }],
])('a dead letter %s', (_, options) => {
  const open = async () => {
    const shop = openWiredShop(options)
    const ids = await shop.order([1, 2])
    shop.fix()
    return { shop, ids }
  }

  it.for([
    ['every message of the batch', entriesRefused],
    ['the whole request', refused('AccessDenied')],
  ] as const)('is not left marked as redriven if SQS rejects %s', async ([, fault]) => {
    const { shop } = await open()
    shop.operator.once(asks('SendMessage'), fault)
    await redrive(shop.system, ALL).catch((error) => expect(error.name).toBe('AccessDenied'))
    expect(await marked(shop)).toEqual([])
    expect(await discard(shop.system, ALL)).toMatchObject({ done: 2 })
  })

  it.for([
    ['accepts the message but the response is lost', unanswered],
    ["accepts the message but throttles the SDK's retry", throttledLater],
  ] as const)('stays marked as redriven if SQS %s', async ([, fault]) => {
    const { shop } = await open()
    shop.operator.once(asks('SendMessage'), fault)
    await expect(redrive(shop.system, ALL)).rejects.toThrow()
    expect(await discard(shop.system, ALL)).toMatchObject({ done: 0 })
    await shop.run()
    expect(shop.done.sort()).toEqual(['pay 1', 'pay 2'])
  })

  it('is not left marked as redriven if the ledger write for another dead letter of the batch fails', async () => {
    const { shop, ids } = await open()
    shop.operator.once(asks('TransactWrite', ids[1]), refused('AccessDeniedException'))
    await expect(redrive(shop.system, ALL)).rejects.toThrow('AccessDeniedException')
    expect(await marked(shop)).toEqual([])
    expect(shop.queue.receive(1)).toEqual([])
  })

  it('is not left marked as redriven if SQS rejects a redrive to a renamed handler', async () => {
    const shop = openWiredShop({ ...options, names: ['pay', 'charge'] })
    await shop.order([1])
    shop.operator.once(asks('SendMessage'), entriesRefused)
    expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 0, kept: 1 })
    expect(await marked(shop)).toEqual([])
    expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 1 })
    expect(await marked(shop)).toEqual(['c/charge 1'])
  })
})

it('a failed redrive does not undo a concurrent successful redrive', async () => {
  const shop = openWiredShop()
  const ids = await shop.order([1])
  shop.operator.once(asks('SendMessage'), async (send, request) => {
    expect(await redrive(shop.direct, { ...ANN, select: { ids } })).toMatchObject({ done: 1 })
    return entriesRefused(send, request)
  })
  expect(await redrive(shop.system, ALL)).toMatchObject({ kept: 1 })
  expect(await marked(shop)).toEqual(['c/pay 1'])
})

it('a redrive skips a dead letter that failed again after a concurrent redrive', async () => {
  const shop = openWiredShop()
  const ids = await shop.order([1])
  const other = async () => {
    await redrive(shop.direct, { ...ANN, select: { ids } })
    await shop.run()
  }
  shop.operator.once(asks('TransactWrite'), precededBy(other))
  expect(await redrive(shop.system, ALL)).toMatchObject({ done: 0 })
  expect(await marked(shop)).toEqual([])
  expect(await shop.listed()).toEqual(['1 dead'])
})

it('a redrive to a renamed handler does not restore data that `forget` has just erased', async () => {
  const shop = openWiredShop()
  const [id] = await shop.order([1])
  const { dynamo: client, clock } = shop.direct
  const forgetting = () => writeTombstone({ client, tableName: 'ledger-c', clock }, id, clock.now(), true)
  shop.operator.once(asks('SendMessage'), precededBy(forgetting))
  expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 1 })
  expect(shop.inTables('secret-1')).not.toContain('ledger-c')
})
