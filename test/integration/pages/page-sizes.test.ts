import { join } from 'node:path'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { describe, expect, it, vi } from 'vitest'
import type { Commit, Handler } from '../../../src/handler/define/handler.ts'
import { createTableInput } from '../../../src/table/definition.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'
import { openExample, writePage } from './open-page.ts'

const ITEMS = upTo(1000).map((n) => ({ n, id: `r${n}`, sk: `r${n}`, orderId: `o${n}`, email: `${n}@example.org` }))
const TABLES = { recipients: ['campaign', 'id'], campaigns: ['pk', 'sk'], extra: ['pk', 'sk'] }

const ofGuide = async (file: string): Promise<Handler> =>
  (await import(join(await writePage('docs/guides/fan-out.md'), file))).fanOut

const SAMPLES: Readonly<Record<string, () => Promise<Handler>>> = {
  'fan-out.ts': () => ofGuide('fan-out.ts'),
  'create-recipients.ts': () => ofGuide('create-recipients.ts'),
  'the campaign example': async () => (await openExample('campaign/mail.ts')).fanOut,
  'the payments example': async () => (await openExample('payments/settle-orders.ts')).findUnsettled,
}

/** Answers a sample's reads from `ITEMS`. As in DynamoDB, a full page has a `LastEvaluatedKey`, even if it is the last. */
function readFromItems(): void {
  type Read = { Limit?: number | undefined; ExclusiveStartKey?: Record<string, number> | undefined }
  const read = async ({ Limit = ITEMS.length, ExclusiveStartKey }: Read) => {
    const Items = ITEMS.filter(({ n }) => n > (ExclusiveStartKey?.['n'] ?? 0)).slice(0, Limit)
    return { Items, LastEvaluatedKey: Items.length === Limit ? { n: Items.at(-1)?.n } : undefined }
  }
  for (const method of ['query', 'scan'] as const) vi.spyOn(DynamoDBDocument.prototype, method).mockImplementation(read)
}

/** Gives each event its own group, a key and an item, where the sample has none. */
function withLargestEvents(handler: Handler): Handler {
  let n = 0
  const enlarge =
    (commit: Commit): Commit =>
    (writes, { events = [], ...options } = {}) => {
      const added = events.map((event) => ({ key: `k${++n}`, ...event, group: `g${n}` }))
      const items = added.map(({ group }) => ({ Put: { TableName: 'extra', Item: { pk: group, sk: '-' } } }))
      return commit(writes.length > 0 ? writes : items, { ...options, events: added })
    }
  return {
    ...handler,
    run: (event, ctx) => handler.run(event, Object.create(ctx, { commit: { value: enlarge(ctx.commit) } })),
  }
}

describe.each(Object.entries(SAMPLES))('%s fans out 1,000 items', (_, load) => {
  it.each([
    ['as it is', (handler: Handler) => handler],
    ['with a group, a key and an item for each event', withLargestEvents],
  ])('%s', async (_, change) => {
    vi.stubEnv('CAMPAIGNS_TABLE', 'campaigns')
    readFromItems()
    const handler = change(await load())
    const shop = openWiredShop({ handlers: [handler], timeoutMs: 900_000 })
    for (const [name, [pk = '', sk = '']] of Object.entries(TABLES)) {
      const keys = { partitionKey: { name: pk, type: 'S' }, sortKey: { name: sk, type: 'S' } } as const
      shop.fake.createTable(createTableInput(name, { ...keys, timeToLiveAttribute: 'expires' }))
    }

    const data = { campaignId: 'spring', subject: 'New teas', scheduledAt: '' }
    await shop.write({ type: handler.types[0] ?? '', key: 'spring', data })
    await shop.relayPending()
    await shop.deliver()

    const written = shop.outboxRows.items().filter(({ type }) => type?.S?.endsWith('.requested'))
    expect([written.length, await shop.listed(), shop.queue.receive(1)]).toEqual([1000, [], []])
  })
})
