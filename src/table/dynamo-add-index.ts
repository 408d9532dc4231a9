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
 * Adds the index of a definition to an existing table, if it is missing. Returns whether the index can be read. Call it
 * again until it can: DynamoDB takes minutes to build one. Throws `INVALID_SETTING` if another index has its name.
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
      `${TableName} has an index ${index.name} with other keys or attributes. It was not changed. Delete that index, then try again`,
    )
  }
  // A table with provisioned capacity needs some for the index too. An on-demand table reports 0.
  const { ReadCapacityUnits, WriteCapacityUnits } = table.ProvisionedThroughput ?? {}
  const capacity = WriteCapacityUnits ? { ProvisionedThroughput: { ReadCapacityUnits, WriteCapacityUnits } } : {}
  const { AttributeDefinitions } = createTableInput(TableName, definition)
  const GlobalSecondaryIndexUpdates = [{ Create: { ...indexInput(index), ...capacity } }]
  try {
    await client.send(new UpdateTableCommand({ TableName, AttributeDefinitions, GlobalSecondaryIndexUpdates }))
  } catch (error) {
    // The table is busy with another change, or another process has just added the index.
    if (errorName(error) !== 'ResourceInUseException' && find(await describe()) === undefined) throw error
  }
  return false
}
