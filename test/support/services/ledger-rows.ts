import type { Clock } from '../../../src/base/clock.ts'
import { createDynamoStore, fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import { manifestKey } from '../../../src/ledger/format/items.ts'
import type { LedgerKey, LedgerRow } from '../../../src/ledger/format/ledger-row.ts'
import type { PartFault } from '../../../src/testing/dynamodb/dynamo-writes.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { fastClient } from './fast-client.ts'

const FAULTS = {
  /** Not applied, and there is no answer. */
  outage: { code: 'TimeoutError' },
  /** Applied, but there is no answer. */
  'lost-answer': { code: 'InternalServerError', applied: true },
  throttle: { code: 'ThrottlingError' },
} satisfies Record<string, PartFault>

export type LedgerRows = ReturnType<typeof createLedgerRows>

/** The real store of the ledger, on the fake DynamoDB. */
export function createLedgerRows(clock: Clock) {
  /** The faults of the next writes, in order. */
  const faults: (keyof typeof FAULTS)[] = []
  const fake = createFakeDynamo({ clock })
  const { ledgerTable: tableName } = fake
  const table = fake.table(tableName)
  const nextFault = (): PartFault | undefined => {
    const fault = faults.shift()
    return fault && FAULTS[fault]
  }
  const store = createDynamoStore({ client: fastClient(fake, nextFault), tableName, clock })
  const readable = createDynamoStore({ client: fastClient(fake), tableName, clock })
  return {
    ...store,
    /** Fails if the next write would fail with an outage. */
    read: async (keys: readonly LedgerKey[]) => {
      if (faults[0] === 'outage') throw Object.assign(new Error('down'), { name: 'TimeoutError' })
      return readable.read(keys)
    },
    /** The table without faults. */
    direct: { client: fastClient(fake), tableName, clock },
    faults,
    table,
    all: (): LedgerRow[] => table.items().flatMap((item) => fromItem(item) ?? []),
    row: ({ id, name }: LedgerKey): LedgerRow | undefined => fromItem(table.get(id, name) ?? {}),
  }
}

/** The items of a ledger that are about events. A consumer writes its manifest in any case. */
export function withoutManifests<Item extends { readonly pk?: { readonly S?: string | undefined } }>(
  items: readonly Item[],
): Item[] {
  return items.filter(({ pk }) => pk?.S !== manifestKey('').pk)
}
