import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../aws/marshal.ts'
import { asUpdate } from '../aws/update.ts'
import { sha256 } from '../event/event.ts'
import { type LedgerTable, manifestKey } from './items.ts'

/**
 * Records the name of the worker that is starting for an event source. Returns the previously recorded name, if any.
 */
export type SwapWorkerName = (outboxTable: string, source: string, name: string) => Promise<string | undefined>

/**
 * The TTL of a recorded worker name. It is long, because a worker writes its name only at startup and may run for a
 * long time.
 */
const KEEP_SECONDS = 400 * 86_400

/**
 * Swaps the recorded worker name with a single `UpdateItem`, because a worker's IAM role may not allow queries. The
 * item is in the `manifests` partition, where `readManifests` ignores it.
 */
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
