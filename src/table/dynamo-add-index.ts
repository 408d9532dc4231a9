import {
  DescribeTableCommand,
  type DynamoDBClient,
  type TableDescription,
  UpdateTableCommand,
} from '@aws-sdk/client-dynamodb'
import { errorName } from '../base/errors.ts'
import { invalidSetting } from '../base/options.ts'
import { createTableInput, describeIndex, indexInput, isRightIndex, type TableDefinition } from './definition.ts'

/**
 * Adds the definition's GSI to an existing table, if it is missing. Returns whether the index is active. DynamoDB takes
 * minutes to build an index, so poll this function until it returns true. Throws `INVALID_SETTING` if an index with the
 * same name has different keys or attributes.
 */
export async function ensureIndex(
  client: DynamoDBClient,
  TableName: string,
  definition: TableDefinition,
): Promise<boolean> {
  const { index } = definition
  if (index === undefined) return true

  const describe = async (): Promise<TableDescription> =>
    (await client.send(new DescribeTableCommand({ TableName }))).Table ?? {}
  const find = (table: TableDescription) => table.GlobalSecondaryIndexes?.find((one) => one.IndexName === index.name)

  const table = await describe()
  const found = find(table)
  if (found !== undefined) {
    if (isRightIndex(describeIndex(found, table), index)) return found.IndexStatus === 'ACTIVE'
    throw invalidSetting(
      'table',
      `${TableName} has an index ${index.name} with other keys or attributes. It was not changed. Delete that index only if no code of yours reads it, then try again`,
    )
  }

  // On a provisioned table, the index needs its own capacity, so copy the table's. An on-demand table reports a
  // capacity of 0.
  const { ReadCapacityUnits, WriteCapacityUnits } = table.ProvisionedThroughput ?? {}
  const capacity = WriteCapacityUnits ? { ProvisionedThroughput: { ReadCapacityUnits, WriteCapacityUnits } } : {}
  const { AttributeDefinitions } = createTableInput(TableName, definition)
  const GlobalSecondaryIndexUpdates = [{ Create: { ...indexInput(index), ...capacity } }]

  try {
    await client.send(new UpdateTableCommand({ TableName, AttributeDefinitions, GlobalSecondaryIndexUpdates }))
  } catch (error) {
    // Ignore the error if the table is busy with another update, or if another process has just added the index.
    if (errorName(error) !== 'ResourceInUseException' && find(await describe()) === undefined) throw error
  }
  return false
}
