import { CreateTableCommand, DeleteTableCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { errorName, OutboxError } from '../../base/errors.ts'
import { createTables } from '../../table/dynamo-create-tables.ts'
import { type AppTables, tableInputs } from './app-tables.ts'

type OwnTables = {
  /** These two names have a random suffix, so no existing table has them. */
  readonly outboxTable: string
  readonly ledgerTable: string
  readonly appTables: AppTables
  /** The option or variable that has chosen the database. */
  readonly setting: string
}

/**
 * Creates all tables of a local AWS, and returns their names. The database may be the user's own. So after a failure, this
 * deletes the tables that it has created, and no others. Throws `INVALID_SETTING` if a table of the app already exists.
 */
export async function createOwnTables(client: DynamoDBClient, tables: OwnTables): Promise<readonly string[]> {
  const { outboxTable, ledgerTable, appTables, setting } = tables
  const inputs = tableInputs(appTables)
  const created = [outboxTable, ledgerTable]
  const existing: string[] = []
  // Wait for every request, because one that is still in flight would create its table after the cleanup.
  const results = await Promise.allSettled([
    createTables({ client, outboxTable }),
    createTables({ client, ledgerTable }),
    ...inputs.map(async (input) => {
      try {
        await client.send(new CreateTableCommand(input))
        created.push(String(input.TableName))
      } catch (error) {
        if (errorName(error) === 'ResourceInUseException') existing.push(String(input.TableName))
        throw error
      }
    }),
  ])
  const failure = results.find((result) => result.status === 'rejected')
  if (failure === undefined) return created
  // If the database is down, the cleanup fails too. The first error says more.
  await deleteTables(client, created).catch(() => {})
  if (existing.length === 0) throw failure.reason
  throw new OutboxError(
    'INVALID_SETTING',
    `The database at ${setting} already has ${existing.length === 1 ? 'the table' : 'the tables'} ${existing.sort().join(', ')}. ` +
      'To use an existing table, leave it out of --table, or out of `tables` in a test. ' +
      `To start with an empty database instead, remove ${setting} or set it to an empty string.`,
    { cause: failure.reason },
  )
}

/** Deletes those of the tables that exist. */
export async function deleteTables(client: DynamoDBClient, names: readonly string[]): Promise<void> {
  const ignoreMissing = (error: unknown): void => {
    if (errorName(error) !== 'ResourceNotFoundException') throw error
  }
  await Promise.all(names.map((TableName) => client.send(new DeleteTableCommand({ TableName })).catch(ignoreMissing)))
}
