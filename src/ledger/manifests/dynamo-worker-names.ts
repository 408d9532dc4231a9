import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../aws/marshal.ts'
import { asUpdate } from '../../aws/update.ts'
import { sha256 } from '../../event/event.ts'
import { type LedgerTable, manifestKey } from '../format/items.ts'

/**
 * Records the name of a worker (a long-running process that runs handlers) when it starts for an event source. Returns
 * the previously recorded name, if any, so that the caller can warn if differently named workers compete for that
 * source.
 */
export type SwapWorkerName = (outboxTable: string, source: string, name: string) => Promise<string | undefined>

/**
 * The TTL of a recorded worker name. It is long, because a worker writes its name only at startup and may run for a
 * long time.
 */
const KEEP_SECONDS = 400 * 86_400

/**
 * Creates the function that stores a worker's name and returns the previous name. It uses a single `UpdateItem`,
 * because a worker's IAM role may not allow queries. The item shares the partition `manifests` with the consumers'
 * handler lists, but `readManifests` ignores it.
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
