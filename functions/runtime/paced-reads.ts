import {
  type ConsumedCapacity,
  DescribeTableCommand,
  type DescribeTableOutput,
  type DynamoDBClient,
} from '@aws-sdk/client-dynamodb'
import type { Clock } from '../../src/base/clock.ts'
import { loadOf, paceOf } from '../../src/deployment/verifier-pace.ts'

type PaceOptions = {
  readonly outboxTable: string
  readonly ledgerTables: readonly string[]
  readonly clock: Clock
  /**
   * The deadline of this verifier invocation, in epoch milliseconds. The read rate limit never delays a request beyond
   * it.
   */
  readonly until: number
}

type Command = Parameters<DynamoDBClient['send']>[0]
type ReadInput = { TableName?: string; RequestItems?: object; UpdateExpression?: string; Segment?: number }
/**
 * The read rate limit for one table, in read units per second. `paidAt` is the earliest time for the next read, in
 * epoch milliseconds, given the units consumed so far.
 */
type Pace = { readonly unitsASecond: number; paidAt: number }

/**
 * Sets the page size of the verifier's Scan of the outbox table: `Limit` is this factor times the read units allowed
 * per second. For example, 100 units per second give pages of 800 rows. At that rate, looking up one page's events in a
 * ledger table takes about four seconds.
 */
const ROWS_FOR_UNIT = 8
/**
 * The verifier's Scan pages are made large enough to cover the outbox table in this many requests. Otherwise a low read
 * rate limit could shrink the pages so much that the Scan never finishes. At 20 requests per second, 500,000 requests
 * take about seven hours, well within the verifier's daily run time.
 */
const MAX_PAGES = 500_000

/**
 * Wraps the DynamoDB client to rate-limit its reads, so that most of each table's read capacity is left for the app. A
 * table's reads are not limited if it has no throughput limit, or if `DescribeTable` fails.
 */
export async function pacedReads(dynamo: DynamoDBClient, options: PaceOptions): Promise<DynamoDBClient> {
  const { outboxTable, ledgerTables, clock, until } = options
  const paces = new Map<string, Pace>()
  let outbox: Pick<DescribeTableOutput, 'Table'> | undefined
  for (const TableName of new Set([outboxTable, ...ledgerTables])) {
    // Ignore errors from `DescribeTable`. A real problem, such as a missing table, also makes the first read fail.
    const described = await dynamo.send(new DescribeTableCommand({ TableName })).catch(() => undefined)
    const load = loadOf(described?.Table ?? {})
    if (TableName === outboxTable) outbox = described
    const unitsASecond = paceOf(TableName === outboxTable ? 'outbox' : 'ledger', load)
    if (unitsASecond !== undefined) paces.set(TableName, { unitsASecond, paidAt: 0 })
  }

  const slowest = Math.min(...[...paces.values()].map(({ unitsASecond }) => unitsASecond))
  const pageRows = Math.ceil(Math.max(ROWS_FOR_UNIT * slowest, loadOf(outbox?.Table ?? {}).rows / MAX_PAGES))

  const send = async (command: Command, ...rest: []): Promise<unknown> => {
    const input = command.input as ReadInput
    // The scan plans its segments from the same description.
    if (command instanceof DescribeTableCommand && input.TableName === outboxTable && outbox) return outbox
    if (paces.size > 0 && input.Segment !== undefined) Object.assign(input, { Limit: pageRows })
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
