import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { DAY, MINUTE } from '../durations.ts'
import type { WiredShop } from './wired-shop.ts'

type SweeperOptions = Parameters<typeof createSweeper>[0]

/** Lets days pass, and deletes the items of the outbox table and the first ledger whose TTL has ended. */
export async function passDays(shop: WiredShop, days: number): Promise<void> {
  shop.skip(days * DAY)
  for (const TableName of [shop.direct.outboxTable, shop.ledgerTable])
    for (const { pk, sk, expires } of shop.fake.table(TableName).items())
      if (Number(expires?.N) * 1000 <= shop.clock.now())
        await shop.direct.dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } as never }))
}

export const queueOf = ({ direct, queue }: WiredShop) => createSqsPublisher({ client: direct.sqs, queueUrl: queue.url })

/** Waits until the pending rows are due, and runs a sweeper. By default, it sends to the first consumer. */
export async function sweep(shop: WiredShop, options: Partial<SweeperOptions> = {}): Promise<void> {
  const { dynamo: client, outboxTable: tableName, clock } = shop.direct
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const sweeper = createSweeper({ client, tableName, clock, logger, routes: [{ to: queueOf(shop) }], ...options })
  shop.skip(3 * MINUTE)
  await sweeper({}, { getRemainingTimeInMillis: () => MINUTE })
}

/** A destination other than the shop's queues, which gives every event the same outcome. */
export function otherDestination(
  shop: WiredShop,
  {
    name,
    queueUrl,
    status = 'accepted',
  }: { name: string; queueUrl?: string; status?: 'accepted' | 'failed' | 'refused' },
): ReturnType<typeof queueOf> {
  const { queueUrl: _, ...publisher } = queueOf(shop)
  return {
    ...publisher,
    ...(queueUrl !== undefined && { queueUrl }),
    name,
    publish: async (messages) => messages.map(() => ({ status, reason: 'a test' })),
  }
}
