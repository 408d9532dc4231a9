import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../aws/marshal.ts'
import { asUpdate } from '../aws/update.ts'
import { sha256 } from '../event/event.ts'
import { type LedgerTable, manifestKey } from './items.ts'

/** Stores the name of a worker that starts on a source. Returns the name of the one that started before it, if any. */
export type SwapWorkerName = (outboxTable: string, source: string, name: string) => Promise<string | undefined>

/** A worker writes its name only when it starts, and can run for a long time. */
const KEEP_SECONDS = 400 * 86_400

/** It uses one `UpdateItem`, because a worker's role may not query the ledger. Readers of manifests skip the item. */
export function createWorkerNames({ client, tableName, clock }: LedgerTable): SwapWorkerName {
  return async (outboxTable, source, worker) => {
    const key = marshalItem(manifestKey(`worker ${sha256(`${outboxTable} ${source}`).slice(0, 32)}`))
    const set = marshalItem({ worker, expires: Math.floor(clock.now() / 1000) + KEEP_SECONDS })
    const { Attributes } = await client.send(
      new UpdateItemCommand({ ...asUpdate(tableName, key, { set }), ReturnValues: 'ALL_OLD' }),
    )
    return Attributes?.['worker']?.S
  }
}
