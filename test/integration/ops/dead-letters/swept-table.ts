import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { unmarshall } from '@aws-sdk/util-dynamodb'
import { systemClock } from '../../../../src/base/clock.ts'
import type { NewEvent } from '../../../../src/event/event.ts'
import { createOutbox } from '../../../../src/outbox/create-outbox.ts'
import { createSweeper } from '../../../../src/relay/sweep/sweeper.ts'
import { createTables } from '../../../../src/table/dynamo-create-tables.ts'
import { GRACE_MS, type RowNames, rowKey } from '../../../../src/table/row.ts'
import type { TestDynamo } from '../../../support/services/dynamo.ts'
import { createFakeQueue } from '../../../support/services/fake-queue.ts'

const logger = { info: () => {}, warn: () => {}, error: () => {} }

/** A new outbox table. A sweep sends its events to two queues, "one" and "two". */
export async function openSweptTable({ client, tableName: newName }: TestDynamo) {
  const tableName = newName('outbox')
  await createTables({ client, outboxTable: tableName })
  const queues = [createFakeQueue('one', systemClock), createFakeQueue('two', systemClock)] as const
  const sweeper = createSweeper({ client, tableName, routes: [{ to: queues }], logger })
  // Backdate the producer's clock, because the sweeper only sends rows that are older than the grace period.
  const clock = { ...systemClock, now: () => systemClock.now() - GRACE_MS - 1000 }
  const outbox = createOutbox({ client, tableName, clock })
  return {
    table: { client, tableName },
    queues,
    /** Writes the events, and returns their ids. */
    write: async (...events: readonly NewEvent[]) =>
      (await outbox.transact({ events })).events.map(({ id = '' }) => id),
    sweep: () => sweeper({}, { getRemainingTimeInMillis: () => 60_000 }),
    row: async (names: RowNames) => {
      const { pk, sk } = rowKey(names)
      const Key = { pk: { S: pk }, sk: { S: sk } }
      const { Item = {} } = await client.send(new GetItemCommand({ TableName: tableName, Key, ConsistentRead: true }))
      return unmarshall(Item)
    },
  }
}

export type SweptTable = Awaited<ReturnType<typeof openSweptTable>>
