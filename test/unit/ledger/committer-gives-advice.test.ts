import { expect, it } from 'vitest'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createFakeDynamo } from '../../../src/testing/index.ts'

it('a transaction that writes to a missing table fails with advice naming the table', async () => {
  const { committer } = createLedger({ client: createFakeDynamo().client, tableName: 'ledger' })
  const writes = [{ Put: { TableName: 'missing', Item: { id: { S: '1' } } } }]
  expect(await committer.commit({ writes, events: [], onExisting: 'cancel' })).toMatchObject({
    status: 'unavailable',
    advice: expect.stringContaining('missing'),
  })
})
