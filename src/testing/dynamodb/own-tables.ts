import { CreateTableCommand, DeleteTableCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { errorName } from '../../base/errors.ts'
import { createTables } from '../../table/dynamo-create-tables.ts'
import { type AppTables, tableInputs } from './app-tables.ts'

type OwnTables = {
  /** The outbox and ledger table names have a random suffix, so they cannot collide with existing tables. */
  readonly outboxTable: string
  readonly ledgerTable: string
  readonly appTables: AppTables
  /** The name of the option or environment variable that set the DynamoDB endpoint, for error messages. */
  readonly setting: string
}

/**
 * Creates the outbox table, the ledger table and the app's tables, and returns their names. Throws
 * `ResourceInUseException` if one of the app's tables already exists. After a failure, it deletes only the tables that
 * it created, because the database may hold the user's own data.
 */
export async function createOwnTables(client: DynamoDBClient, tables: OwnTables): Promise<readonly string[]> {
  const { outboxTable, ledgerTable, appTables, setting } = tables
  const inputs = tableInputs(appTables)
  const created = [outboxTable, ledgerTable]
  const existing = new Map<string, Error>()

  // Wait for every request, because one that is still in flight would create its table after the cleanup.
  const results = await Promise.allSettled([
    createTables({ client, outboxTable }),
    createTables({ client, ledgerTable }),
    ...inputs.map(async (input) => {
      try {
        await client.send(new CreateTableCommand(input))
        created.push(String(input.TableName))
      } catch (error) {
        if (errorName(error) === 'ResourceInUseException') existing.set(String(input.TableName), error as Error)
        throw error
      }
    }),
  ])

  const failure = results.find((result) => result.status === 'rejected')
  if (failure === undefined) return created

  // Ignore cleanup errors, for example if the database is down, so that they do not hide the original error.
  await deleteTables(client, created).catch(() => {})
  const [inUse] = existing.values()
  if (inUse === undefined) throw failure.reason

  // Rethrow the SDK's own error with a more helpful message. A new error would break callers that check for
  // `ResourceInUseException` by name or class.
  const message =
    `The database at ${setting} already has ${existing.size === 1 ? 'the table' : 'the tables'} ${[...existing.keys()].sort().join(', ')}. ` +
    'To use an existing table, leave it out of --table, or out of `tables` in a test. ' +
    `To start with an empty database instead, remove ${setting} or set it to an empty string.`
  throw Object.assign(inUse, { message, stack: inUse.stack?.replace(inUse.message, message) })
}

/** Deletes the tables, ignoring any that do not exist. */
export async function deleteTables(client: DynamoDBClient, names: readonly string[]): Promise<void> {
  const ignoreMissing = (error: unknown): void => {
    if (errorName(error) !== 'ResourceNotFoundException') throw error
  }
  await Promise.all(names.map((TableName) => client.send(new DeleteTableCommand({ TableName })).catch(ignoreMissing)))
}
