import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createLedger, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { readStatus, verify } from '../../../src/ops/index.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { REGION } from '../../support/outbox-rows.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const events = [{ source: 'shop', type: 'order.placed', key: 'a', data: {} }]

function openStubbed(config?: object) {
  const shop = openWiredShop()
  const { dynamo, outboxTable: tableName } = shop.direct
  const client = { send: dynamo.send.bind(dynamo), config } as DynamoDBClient
  const regions = () => shop.outboxRows.items().map(({ region }) => region?.S)
  shop.fix()
  return { shop, client, tableName, regions }
}

beforeEach(() => void vi.stubEnv('AWS_REGION', REGION))
afterEach(() => void vi.unstubAllEnvs())

describe.each([
  ['no configuration', undefined],
  ['an empty configuration', {}],
  ['a mocked Region provider', { region: () => undefined }],
])('a client with %s uses AWS_REGION', (_, config) => {
  it('in a producer', async () => {
    const { client, tableName, regions } = openStubbed(config)
    await createOutbox({ documentClient: client, tableName }).transact({ events })
    expect(regions()).toEqual([REGION])
  })

  it('in the sweeper and in operations', async () => {
    const { shop, client, tableName } = openStubbed(config)
    const table = { client, tableName, clock: shop.clock }
    await createOutbox(table).transact({ events })
    shop.skip(3 * MINUTE)
    const routes = [{ to: createSqsPublisher({ client: shop.direct.sqs, queueUrl: shop.queue.url }) }]
    await createSweeper({ ...table, routes })()
    await shop.deliver()
    expect(shop.done).toEqual(['pay a'])
    const system = { ...shop.direct, dynamo: client }
    expect(await verify(system, { afterSeconds: 0, onEstimate: () => true })).toMatchObject({ ok: true })
    expect((await readStatus(system)).concerns).toEqual([])
  })

  it('in a worker', async () => {
    const { shop, client, tableName } = openStubbed(config)
    await createOutbox({ client, tableName, delivery: 'worker' }).transact({ events })
    const stop = new AbortController()
    const handlers = [on('order.placed', 'stop', ({ key }) => stop.abort(key))]
    const ledger = createLedger({ client, tableName: shop.ledgerTable })
    await runWorker({ name: 'w', source: 'shop', client, tableName, ledger, handlers, signal: stop.signal })
    expect(stop.signal.reason).toBe('a')
  })
})

it.each(['ap-south-1', async () => 'ap-south-1'])("the client's own Region comes first: %s", async (region) => {
  const { client, tableName, regions } = openStubbed({ region })
  await createOutbox({ client, tableName }).transact({ events })
  expect(regions()).toEqual(['ap-south-1'])
})

it('asks for AWS_REGION if that is missing too', async () => {
  vi.stubEnv('AWS_REGION', '')
  const { client, tableName } = openStubbed()
  await expect(createOutbox({ client, tableName }).transact({ events })).rejects.toThrow('Set AWS_REGION')
  await expect(createSweeper({ client, tableName, routes: [{ to: [] }] })()).rejects.toThrow('Set AWS_REGION')
})
