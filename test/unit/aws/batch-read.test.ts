import type { BatchGetItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { batchRead } from '../../../src/aws/batch-read.ts'
import { marshalItem } from '../../../src/aws/marshal.ts'
import { readItems } from '../../../src/ledger/store/dynamo-reads.ts'
import { testClock } from '../../support/clock.ts'

const KEYS = Array.from({ length: 100 }, (_, n) => ({ pk: `k${n}`, sk: '-' }))
const ITEMS = KEYS.map((key) => marshalItem(key))

/** Creates a table that processes only this many keys of each request. */
function tableOf(keysPerRead: number, { isEmpty = false } = {}) {
  const requests: unknown[] = []
  const send = async ({ input }: BatchGetItemCommand) => {
    requests.push(input)
    const Keys = [...(input.RequestItems?.['t']?.Keys ?? [])]
    const processed = Keys.splice(0, keysPerRead)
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

it('gives up after six requests if a throttled table processes one key of each', async () => {
  const table = tableOf(1)
  await expect(batchRead(table, ITEMS)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  expect([table.requests.length, table.clock.sleeps.length]).toEqual([6, 5])
})

it('reads the ledger at most four times, despite progress', async () => {
  const table = tableOf(2)
  await expect(readItems(table, KEYS)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  expect(table.requests).toHaveLength(4)
})
