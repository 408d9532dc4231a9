import {
  CreateTableCommand,
  DescribeTableCommand,
  DescribeTimeToLiveCommand,
  type DynamoDBClient,
  type TableDescription,
  UpdateTimeToLiveCommand,
} from '@aws-sdk/client-dynamodb'
import { type Clock, systemClock } from '../base/clock.ts'
import { errorName, OutboxError } from '../base/errors.ts'
import { checkClient, checkOptions, invalidSetting } from '../base/options.ts'
import { createTableInput, LEDGER_TABLE, OUTBOX_TABLE, type TableDefinition, tableDifference } from './definition.ts'

export type CreateTablesOptions = {
  /** A DynamoDB client. */
  readonly client: DynamoDBClient
  /** The name of the outbox table. Default: none is created. */
  readonly outboxTable?: string
  /** The name of the ledger table. Default: none is created. */
  readonly ledgerTable?: string
  /** The clock to use. Set it in tests. Default: the system clock. */
  readonly clock?: Clock
}

const OPTIONS = {
  client: true,
  outboxTable: true,
  ledgerTable: true,
  clock: true,
} satisfies Record<keyof CreateTablesOptions, true>

/** How often a new table is checked, every 100 ms to 1 s. That takes about two minutes. */
const MAX_POLLS = 120

/**
 * Creates the outbox table and the ledger table if they do not exist, and waits until you can use them. Use it for
 * tests and scripts. In production, your deployment should own the tables.
 *
 * You can call it twice, and from several processes at the same time. Throws `INVALID_SETTING` if a table exists
 * with other keys, index, stream or expiry, and changes nothing; `UNAVAILABLE` if a table is not ready within two
 * minutes; and errors of the AWS SDK unchanged.
 */
export async function createTables(options: CreateTablesOptions): Promise<void> {
  checkOptions('createTables', options, OPTIONS)
  const { client, outboxTable, ledgerTable, clock = systemClock } = options
  checkClient('client', client, 'DynamoDB')
  if (outboxTable !== undefined && outboxTable === ledgerTable) {
    throw invalidSetting('outboxTable, ledgerTable', 'must be two tables')
  }
  await Promise.all([
    outboxTable === undefined ? undefined : createTable({ client, clock, name: outboxTable, definition: OUTBOX_TABLE }),
    ledgerTable === undefined ? undefined : createTable({ client, clock, name: ledgerTable, definition: LEDGER_TABLE }),
  ])
}

type TableTask = {
  readonly client: DynamoDBClient
  readonly clock: Clock
  readonly name: string
  readonly definition: TableDefinition
}

async function createTable(task: TableTask): Promise<void> {
  const { client, name, definition } = task
  try {
    await client.send(new CreateTableCommand(createTableInput(name, definition)))
  } catch (error) {
    // It exists, or another process is creating it.
    if (errorName(error) !== 'ResourceInUseException') throw error
  }
  const difference = tableDifference(await untilActive(task), definition)
  if (difference !== undefined) {
    throw invalidSetting(
      'table',
      `${task.name} exists, but does not have ${difference}. It was not changed. Delete it, or use another name`,
    )
  }
  await enableExpiry(task)
}

async function untilActive(task: TableTask): Promise<TableDescription> {
  return poll(task, async ({ client, name }) => {
    const { Table } = await client.send(new DescribeTableCommand({ TableName: name }))
    return Table?.TableStatus === 'ACTIVE' || Table?.TableStatus === 'UPDATING' ? Table : undefined
  })
}

/**
 * Turns on expiry. Two processes may do this at the same time:
 *
 *     process A: describe → DISABLED, update → done
 *     process B: describe → DISABLED, update → ValidationException; describe again → ENABLING: done
 */
async function enableExpiry(task: TableTask): Promise<void> {
  const { timeToLiveAttribute: attribute } = task.definition
  await poll(task, async ({ client, name: TableName }) => {
    const { TimeToLiveDescription } = await client.send(new DescribeTimeToLiveCommand({ TableName }))
    const { TimeToLiveStatus: status, AttributeName: actual } = TimeToLiveDescription ?? {}
    if (status === 'ENABLED' || status === 'ENABLING') {
      if (actual === attribute) return true
      throw invalidSetting(
        'table',
        `${TableName} exists, but its TTL attribute is not ${attribute}. It was not changed. Delete it, or use another name`,
      )
    }
    const TimeToLiveSpecification = { Enabled: true, AttributeName: attribute }
    await client.send(new UpdateTimeToLiveCommand({ TableName, TimeToLiveSpecification }))
    return true
  })
}

/**
 * Asks until there is an answer. The waits double from 100 ms to 1 s. An error is retried if another process may be
 * changing the table.
 */
async function poll<Answer>(task: TableTask, ask: (task: TableTask) => Promise<Answer | undefined>): Promise<Answer> {
  let cause: unknown
  for (let tries = 0; tries < MAX_POLLS; tries++) {
    if (tries > 0) await task.clock.sleep(Math.min(1000, 100 * 2 ** (tries - 1)))
    try {
      const answer = await ask(task)
      if (answer !== undefined) return answer
    } catch (error) {
      if (!isTransient(error) || tries >= MAX_TRANSIENT_ERRORS) throw error
      cause = error
    }
  }
  throw new OutboxError(
    'UNAVAILABLE',
    `The table ${task.name} was not ready within two minutes. Check its status, then try again.`,
    { cause },
  )
}

/** An error after this many tries is thrown, so that a permanent one is reported within about 5 s. */
const MAX_TRANSIENT_ERRORS = 8

/** DynamoDB may not find a new table yet, and another process may be changing it. */
function isTransient(error: unknown): boolean {
  const name = errorName(error)
  return (
    name === 'ResourceNotFoundException' ||
    name === 'ResourceInUseException' ||
    name === 'ValidationException' ||
    name === 'LimitExceededException'
  )
}
