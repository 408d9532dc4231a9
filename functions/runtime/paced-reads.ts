import { type ConsumedCapacity, DescribeTableCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { Clock } from '../../src/base/clock.ts'
import { loadOf, paceOf } from '../../src/deployment/verifier-pace.ts'

type PaceOptions = {
  readonly outboxTable: string
  readonly ledgerTables: readonly string[]
  readonly clock: Clock
  /** No request waits beyond this time, in ms since 1970. */
  readonly until: number
}

type Command = Parameters<DynamoDBClient['send']>[0]
type ReadInput = { TableName?: string; RequestItems?: object; UpdateExpression?: string; Segment?: number }
/** `paidAt`: when the units that were used so far are made up for, in ms since 1970. */
type Pace = { readonly unitsASecond: number; paidAt: number }

/** For each unit a second, a page of the scan has so many rows. Looking them up then takes about four seconds. */
const ROWS_FOR_UNIT = 8
/** At 20 pages a second, these take half of a day's runs. So a small, slow ledger cannot keep a large pass from ending. */
const MAX_PAGES = 500_000

/**
 * Returns a client whose reads leave most of a table's read capacity to the app. It does not slow down a table that has no
 * limit, or that it may not describe.
 */
export async function pacedReads(dynamo: DynamoDBClient, options: PaceOptions): Promise<DynamoDBClient> {
  const { outboxTable, ledgerTables, clock, until } = options
  const paces = new Map<string, Pace>()
  let outboxRows = 0
  for (const TableName of new Set([outboxTable, ...ledgerTables])) {
    // An error that matters comes again with the first read.
    const { Table = {} } = await dynamo.send(new DescribeTableCommand({ TableName })).catch(() => ({ Table: {} }))
    const load = loadOf(Table)
    if (TableName === outboxTable) outboxRows = load.rows
    const unitsASecond = paceOf(TableName === outboxTable ? 'outbox' : 'ledger', load)
    if (unitsASecond !== undefined) paces.set(TableName, { unitsASecond, paidAt: 0 })
  }
  if (paces.size === 0) return dynamo
  const slowest = Math.min(...[...paces.values()].map(({ unitsASecond }) => unitsASecond))
  const pageRows = Math.ceil(Math.max(ROWS_FOR_UNIT * slowest, outboxRows / MAX_PAGES))

  const send = async (command: Command, ...rest: []): Promise<unknown> => {
    const input = command.input as ReadInput
    if (input.Segment !== undefined) Object.assign(input, { Limit: pageRows })
    const pace = paces.get(input.TableName ?? Object.keys(input.RequestItems ?? {})[0] ?? '')
    if (pace === undefined || input.UpdateExpression !== undefined) return dynamo.send(command, ...rest)
    const waitMs = Math.min(pace.paidAt, until) - clock.now()
    if (waitMs > 0) await clock.sleep(waitMs)
    Object.assign(input, { ReturnConsumedCapacity: 'TOTAL' })
    const output = await dynamo.send(command, ...rest)
    const used = [(output as { ConsumedCapacity?: ConsumedCapacity | ConsumedCapacity[] }).ConsumedCapacity].flat()
    pace.paidAt = Math.max(pace.paidAt, clock.now()) + (1000 * (used[0]?.CapacityUnits ?? 0)) / pace.unitsASecond
    return output
  }
  return Object.create(dynamo, { send: { value: send } })
}
