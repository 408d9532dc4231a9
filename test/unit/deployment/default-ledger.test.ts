import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { expect, it } from 'vitest'
import { createLedger } from '../../../src/consumer/index.ts'
import { usesDefaultClient } from '../../../src/deployment/default-ledger.ts'

const tableName = 'ledger'
const client = new DynamoDBClient()

it.each([{}, { tableName }, { keepDays: 40 }])('createLedger(%j) can share the default outbox', (options) => {
  expect(usesDefaultClient(createLedger(options))).toBe(true)
})

it.each<[string, () => unknown]>([
  ['has a client', () => createLedger({ client })],
  ['has a document client', () => createLedger({ documentClient: DynamoDBDocumentClient.from(client) })],
  ['is a copy', () => ({ ...createLedger({ tableName }) })],
  ['inherits from one', () => Object.create(createLedger())],
  ['is a proxy', () => new Proxy(createLedger(), {})],
])('a ledger that %s cannot share the default outbox', (_, create) => {
  expect(usesDefaultClient(create())).toBe(false)
})
