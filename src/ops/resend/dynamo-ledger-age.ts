import { DescribeTableCommand } from '@aws-sdk/client-dynamodb'
import { errorName } from '../../base/errors.ts'
import { formatTime } from '../format.ts'
import { knownSince } from '../wiring/version-history.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'

type Creation = { readonly at: number } | { readonly unread: string }

/**
 * Detects events that are older than the ledger table. A consumer that is removed and deployed again gets an empty
 * ledger, so all that it has handled counts as unfinished. A new consumer looks the same.
 *
 * The returned function takes the time of an event's first delivery, in epoch milliseconds. If the event is older than
 * the table, or may be, it returns a function that words the warning.
 */
export function watchLedgerAge(
  consumer: WiredConsumer,
): (deliveredAt: number) => Promise<((events: string) => string) | undefined> {
  const { name, ledgerTable } = consumer
  const since = knownSince(consumer)
  let reading: Promise<Creation> | undefined

  return async (deliveredAt) => {
    if (deliveredAt >= since) return undefined

    reading ??= readCreation(consumer)
    const creation = await reading
    if ('unread' in creation)
      return (events) =>
        `The ledger table ${ledgerTable} may be younger than ${events}, which ${name} may have handled with an earlier ledger. To find out, the command needs dynamodb:DescribeTable on that table (${creation.unread}).`

    // A restored table is new too, but it has manifests from before its creation.
    if (deliveredAt >= creation.at || creation.at > since) return undefined
    return (events) =>
      `The ledger table ${ledgerTable} was created ${formatTime(creation.at)}, and is younger than ${events}. ${name} may have handled such events with an earlier ledger, as before a rollback that removed it. See "Roll back" in docs/guides/changes.md.`
  }
}

async function readCreation({ ledger: { client, tableName } }: WiredConsumer): Promise<Creation> {
  try {
    const { Table } = await client.send(new DescribeTableCommand({ TableName: tableName }))
    return { at: Table?.CreationDateTime?.getTime() ?? 0 }
  } catch (error) {
    return { unread: errorName(error) }
  }
}
