import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { startLocalAws } from 'dynamodb-outbox/testing'

const aws = await startLocalAws({ tables: { shop: ['pk'] }, alwaysRetry: true })
after(() => aws.stop())
Object.assign(process.env, aws.env)
const changePrice = await import('./change-price.ts')
const updateCatalog = await import('./update-catalog.ts')
await aws.deliverTo(updateCatalog.handler)

test('the catalog gets the changes of a price in their order', async () => {
  for (const version of [0, 1, 2]) {
    const saved = await changePrice.handler({ productId: 'tea', price: 10 + version, version })
    assert.deepEqual(saved, { saved: true, version: version + 1 })
  }
  // Somebody who has seen version 1 does not know the newest price.
  assert.deepEqual(await changePrice.handler({ productId: 'tea', price: 99, version: 1 }), { saved: false })
  await aws.idle()

  const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName: 'shop', Key: { pk: { S: 'catalog/tea' } } }))
  assert.equal(Item?.price?.N, '12')
})
