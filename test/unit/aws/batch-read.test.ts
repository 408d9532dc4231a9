import type { BatchGetItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { batchRead } from '../../../src/aws/batch-read.ts'
import { marshalItem } from '../../../src/aws/marshal.ts'
import { readItems } from '../../../src/ledger/store/dynamo-reads.ts'
import { testClock } from '../../support/clock.ts'

const KEYS = Array.from({ length: 100 }, (_, n) => ({ pk: `k${n}`, sk: '-' }))
const ITEMS = KEYS.map((key) => marshalItem(key))

type Table = ReturnType<typeof tableOf>

/** Creates a table that processes only this many keys of each request. */
function tableOf(keysPerRead: number | ((request: number) => number), { isEmpty = false } = {}) {
  const requests: unknown[] = []
  const send = async ({ input }: BatchGetItemCommand) => {
    requests.push(input)
    const Keys = [...(input.RequestItems?.['t']?.Keys ?? [])]
    const processed = Keys.splice(0, typeof keysPerRead === 'number' ? keysPerRead : keysPerRead(requests.length))
    return { Responses: { t: isEmpty ? [] : processed }, UnprocessedKeys: { t: { Keys } } }
  }
  return { client: { send } as never, tableName: 't', clock: testClock(), requests }
}

it('reads all items two at a time, and pauses briefly before each further request', async () => {
  const table = tableOf(2)
  expect(await batchRead(table, ITEMS)).toEqual(ITEMS)
  expect(table.clock.sleeps.filter((ms) => ms > 0 && ms <= 25)).toHaveLength(49)
})

it('counts a processed key as progress, even if its item does not exist', async () => {
  expect(await batchRead(tableOf(2, { isEmpty: true }), ITEMS)).toEqual([])
})

it.each([
  ['any table', (table: Table) => batchRead(table, ITEMS)],
  ['the ledger', (table: Table) => readItems(table, KEYS)],
])('reads all items of %s, although each response has only one', async (_, read) => {
  expect(await read(tableOf(1))).toHaveLength(100)
})

it('gives up after six responses in a row without progress', async () => {
  const table = tableOf(0)
  await expect(batchRead(table, ITEMS)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  expect([table.requests.length, table.clock.sleeps.length]).toEqual([6, 5])
})

it('counts those responses anew after each progress', async () => {
  const table = tableOf((request) => (request % 6 === 0 ? 10 : 0))
  expect(await batchRead(table, ITEMS)).toEqual(ITEMS)
})
