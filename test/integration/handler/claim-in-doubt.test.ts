import { DynamoDBClient, ListTablesCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { asks } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

/** Rejects with the error that the real SDK makes of this response. */
function failWith(statusCode: number, body: string): Promise<unknown> {
  const requestHandler = { handle: async () => ({ response: { statusCode, headers: {}, body: Buffer.from(body) } }) }
  const credentials = { accessKeyId: 'a', secretAccessKey: 'a' }
  const client = new DynamoDBClient({ region: 'eu-west-1', credentials, maxAttempts: 1, requestHandler })
  return client.send(new ListTablesCommand())
}

it.each([
  ['an empty 503', 503, ''],
  ['a 503 in HTML', 503, '<html>Service Unavailable</html>'],
  ['InternalFailure', 500, '{"__type":"com.amazon.coral.service#InternalFailure"}'],
  ['ServiceUnavailableException', 503, '{"__type":"com.amazon.coral.service#ServiceUnavailableException"}'],
])('an event does not wait for the lease of a claim that was applied despite %s', async (_, status, body) => {
  const error = await failWith(status, body).catch((thrown) => thrown)
  const shop = openWiredShop()
  shop.fix()
  shop.consumer.once(asks('BatchExecuteStatement', 'INSERT'), (send) => send().then(() => Promise.reject(error)))

  await shop.write({ key: 'a' })
  await shop.run(10_000)
  expect(shop.done).toEqual(['pay a'])
})
