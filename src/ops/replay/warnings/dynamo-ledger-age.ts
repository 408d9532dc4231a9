import { DescribeTableCommand } from '@aws-sdk/client-dynamodb'
import { formatTime, pluralize } from '../../format.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'
import { knownSince } from '../selection/ledger-retention.ts'

/**
 * Detects missing events that are older than the ledger table. A consumer that is removed and deployed again gets an
 * empty ledger, so all that it has handled counts as missing. A new consumer looks the same, so this is only a warning.
 *
 * `notice` takes the time of an event's first delivery, in epoch milliseconds. If the table cannot be described, there
 * is no warning.
 */
export function watchLedgerAge(consumer: WiredConsumer): {
  readonly notice: (deliveredAt: number) => Promise<void>
  readonly warnings: () => readonly string[]
} {
  const since = knownSince(consumer)
  let reading: Promise<number | undefined> | undefined
  let older: { readonly events: number; readonly createdAt: number } | undefined

  return {
    notice: async (deliveredAt) => {
      if (deliveredAt >= since) return

      reading ??= readCreationTime(consumer)
      const createdAt = await reading
      // A restored table is new too, but it has manifests from before its creation.
      if (createdAt !== undefined && deliveredAt < createdAt && createdAt <= since)
        older = { events: (older?.events ?? 0) + 1, createdAt }
    },
    warnings: () =>
      older === undefined
        ? []
        : [
            `The ledger table ${consumer.ledgerTable} was created ${formatTime(older.createdAt)}, and is younger than ${pluralize(older.events, 'event')} of this replay. If ${consumer.name} had another ledger before, as after a rollback that removed it, the events that it handled then run again. See "Roll back" in docs/guides/changes.md.`,
          ],
  }
}

async function readCreationTime({ ledger: { client, tableName } }: WiredConsumer): Promise<number | undefined> {
  try {
    const { Table } = await client.send(new DescribeTableCommand({ TableName: tableName }))
    return Table?.CreationDateTime?.getTime()
  } catch {
    return undefined
  }
}
