import { createDynamoRowStore } from '../../../src/dispatch/dynamo-row-store.ts'
import { createHeartbeatStore, type HeartbeatStore } from '../../../src/relay/sweep/dynamo-heartbeats.ts'
import type { RowImage } from '../../../src/table/read-row.ts'
import type { RowKey } from '../../../src/table/row.ts'
import type { RowStore } from '../../../src/table/row-store.ts'
import type { ManualClock } from '../../../src/testing/clocks.ts'
import type { PartFault } from '../../../src/testing/dynamodb/dynamo-writes.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { fastClient } from './fast-client.ts'
import { watchStore } from './watched-store.ts'

const MARK_FAULTS: Readonly<
  Record<'busy' | 'throttled' | 'failed' | 'invalid' | 'denied' | 'ok', PartFault | undefined>
> = {
  busy: { code: 'TransactionConflict' },
  throttled: { code: 'ThrottlingError' },
  failed: { code: 'ResourceNotFound', message: 'no table for K#shop/secret' },
  invalid: { code: 'ValidationError', message: 'too large' },
  denied: { code: 'AccessDenied', message: 'not authorized for K#shop/secret' },
  ok: undefined,
}

export type RowTable = ReturnType<typeof createRowTable>

/** The real store of the relay, on the fake DynamoDB. It counts its calls, and can let them fail. */
export function createRowTable(clock: ManualClock) {
  const markFaults: (PartFault | undefined)[] = []
  const fake = createFakeDynamo({ clock })
  const { outboxTable: tableName } = fake
  const rows = fake.table(tableName)
  const broken = new Map<string, Error>()
  let lasting = (): keyof typeof MARK_FAULTS => 'ok'
  const storeWith = (fault: () => PartFault | undefined): RowStore =>
    createDynamoRowStore({ client: fastClient(fake, fault), tableName, clock })
  const store = {
    ...createHeartbeatStore(fastClient(fake), tableName),
    ...storeWith(() => markFaults.shift()),
    markRelayed: storeWith(() => markFaults.shift() ?? MARK_FAULTS[lasting()]).markRelayed,
  }
  const meet = (method: string, call: () => Promise<unknown>): Promise<unknown> => {
    const error = broken.get(method)
    return error === undefined ? call() : Promise.reject(error)
  }
  return {
    ...watchStore<RowStore & HeartbeatStore>(store, meet),
    put: (image: RowImage) => rows.put(image as never),
    get: ({ pk, sk }: RowKey): RowImage | undefined => rows.get(pk, sk),
    onChange: rows.onChange,
    all: (): readonly RowImage[] => rows.items(),
    /** Hides a row from reads of its group for `ms`, as if its transaction were still in progress. */
    tear: ({ pk, sk }: RowKey, ms: number) => {
      const row = rows.get(pk, sk)
      rows.delete(pk, sk)
      rows.put(row ?? {}, ms)
    },
    /** Every call of the method rejects, until it is fixed. */
    fail: (method: keyof typeof store, error = new Error('the table does not answer')) => broken.set(method, error),
    fix: () => broken.clear(),
    /** Decides the fault of each mark from now on. */
    answerMarks: (answer: typeof lasting) => {
      lasting = answer
    },
    /** The faults of the next marks, in order. */
    disturbMarks: (...answers: readonly (keyof typeof MARK_FAULTS)[]) =>
      void markFaults.splice(0, markFaults.length, ...answers.map((answer) => MARK_FAULTS[answer])),
  }
}
