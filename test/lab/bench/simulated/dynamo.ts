import type { TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import type { Clock } from '../../../../src/base/clock.ts'
import { createTableInput, LEDGER_TABLE } from '../../../../src/table/definition.ts'
import { createFakeDynamo } from '../../../../src/testing/index.ts'
import { itemSize } from '../../../../src/transaction/check-transaction.ts'
import { awsError } from '../../../model/simulator/faults.ts'
import type { Item } from '../events.ts'

/** `orders` is the application's own table, and is not billed here. The other two are those of the peer. */
export const TABLES = { own: 'orders', peer: 'plain', idempotency: 'idempotency' } as const

/**
 * AWS does not say which writes a full partition refuses. `even`: it admits any write while it has a unit left. `strict`:
 * only if it has all units of the write, so small writes have an advantage.
 */
export type Throttling = 'even' | 'strict'

type Request = TransactWriteItemsInput & {
  readonly TableName?: string
  readonly Statements?: readonly { readonly Statement: string }[]
  readonly ConsistentRead?: boolean
  readonly RequestItems?: Readonly<
    Record<string, { readonly Keys: readonly object[]; readonly ConsistentRead?: boolean }>
  >
}

/** The DynamoDB of the test kit with round trips and a bill. A request takes effect after half of its time. */
export function createTimedDynamo(
  clock: Clock,
  tripMs: (kind: 'read' | 'write' | 'transaction') => number,
  fail: (rule: string) => void,
  throttling?: Throttling,
) {
  const admits = createThrottle(clock, throttling)
  const fake = createFakeDynamo({ clock })
  for (const name of [TABLES.own, TABLES.peer]) fake.createTable(createTableInput(name, LEDGER_TABLE))
  fake.createTable({
    TableName: TABLES.idempotency,
    KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
    AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'S' }],
  })
  const usage = { writeUnits: 0, readUnits: 0, transactions: 0 }
  fake.table(fake.outboxTable).onChange(({ before, after }) => {
    if (itemSize(after ?? {}) > 1024) fail('the bill is right only for rows of up to 1 KB')
    // An entry of the index costs a unit when it is written, and one when it is removed.
    if (before?.shard?.S !== after?.shard?.S) usage.writeUnits += [before?.shard, after?.shard].filter(Boolean).length
  })
  const held = new Set<string>()

  /** Holds its items for the middle half of its time. A canceled transaction is billed too. */
  const transact = async (input: Request): Promise<object> => {
    const quarter = tripMs('transaction') / 4
    const items = (input.TransactItems ?? []).map((action) => {
      const { TableName, Item, Key = Item } = Object.values(action)[0]
      // A new row whose key is taken fails its condition, so it holds nothing.
      const isRefused = Item !== undefined && fake.table(TableName).get(Key.pk.S, Key.sk.S) !== undefined
      return { TableName, isRefused, key: `${TableName} ${Key.pk.S} ${Key.sk.S}` }
    })
    usage.transactions += 1
    await clock.sleep(quarter)
    const cancel = async (codes: readonly string[]): Promise<never> => {
      await clock.sleep(3 * quarter)
      throw awsError('TransactionCanceledException', { CancellationReasons: codes.map((Code) => ({ Code })) })
    }
    const inOutbox = items.map(({ TableName }) => TableName === fake.outboxTable)
    if (!admits(2 * inOutbox.filter(Boolean).length))
      return cancel(inOutbox.map((is) => (is ? 'ThrottlingError' : 'None')))
    usage.writeUnits += 2 * items.filter(({ TableName }) => TableName !== TABLES.own).length
    if (items.some(({ key }) => held.has(key)))
      return cancel(items.map(({ key }) => (held.has(key) ? 'TransactionConflict' : 'None')))
    const own = items.filter(({ isRefused }) => !isRefused)
    for (const { key } of own) held.add(key)
    await clock.sleep(2 * quarter)
    for (const { key } of own) held.delete(key)
    return fake.execute('TransactWriteItems', input).finally(() => clock.sleep(quarter))
  }
  const write = async (action: string, input: Request): Promise<object> => {
    const tables = input.Statements?.map(({ Statement }) => Statement.split('"')[1]) ?? [input.TableName]
    const admitted = tables.map((table) => table !== fake.outboxTable || admits(1))
    usage.writeUnits += admitted.filter(Boolean).length
    if (input.Statements === undefined && !admitted[0]) throw awsError('ThrottlingException')
    return fake.execute(action, input, (n) => (admitted[n] === false ? { code: 'ThrottlingError' } : undefined))
  }
  const send = async (action: string, input: Request): Promise<object> => {
    if (action === 'TransactWriteItems') return transact(input)
    const kind = /Get|Query/.test(action) ? 'read' : 'write'
    const half = tripMs(kind) / 2
    await clock.sleep(half)
    const output = await (kind === 'read' ? fake.execute : write)(action, input).finally(() => clock.sleep(half))
    if (kind === 'read') usage.readUnits += readUnits(input, output)
    return output
  }
  return { fake, usage, send }
}

/** Takes write units of the outbox table, which has one partition: 1,000 a second. It saves up those of one second. */
function createThrottle(clock: Clock, throttling: Throttling | undefined): (units: number) => boolean {
  let usedUntil = 0
  return (units) => {
    if (throttling === undefined || units === 0) return true
    const now = clock.now()
    if (usedUntil + (throttling === 'strict' ? units : 0) > now) return false
    usedUntil = Math.max(usedUntil, now - 1000) + units
    return true
  }
}

/** A Query with a projection is counted by what it returns, which is a little too low. */
function readUnits(
  { TransactItems, RequestItems = {}, ConsistentRead }: Request,
  { Items = [] }: { readonly Items?: readonly Item[] },
): number {
  if (TransactItems !== undefined) return 2 * TransactItems.length
  const [batch] = Object.values(RequestItems)
  const bytes = Items.reduce((sum, item) => sum + itemSize(item), 0)
  const blocks = batch?.Keys.length ?? Math.max(1, Math.ceil(bytes / 4096))
  return batch?.ConsistentRead || ConsistentRead ? blocks : blocks / 2
}
