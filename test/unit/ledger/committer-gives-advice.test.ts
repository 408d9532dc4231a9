import { expect, it } from 'vitest'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createFakeDynamo } from '../../../src/testing/index.ts'

it('a commit through createLedger returns advice that names the missing table', async () => {
  const { committer } = createLedger({ client: createFakeDynamo().client, tableName: 'ledger' })
  const writes = [{ Put: { TableName: 'missing', Item: { id: { S: '1' } } } }]
  expect(await committer.commit({ writes, events: [], onExisting: 'cancel' })).toMatchObject({
    status: 'unavailable',
    advice: expect.stringContaining('missing'),
  })
})
