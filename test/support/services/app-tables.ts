import { CreateTableCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { type AppTables, tableInputs } from '../../../src/testing/dynamodb/app-tables.ts'

/** Adds tables to a database that is already running. */
export async function createAppTables(client: DynamoDBClient, tables: AppTables): Promise<void> {
  await Promise.all(tableInputs(tables).map((input) => client.send(new CreateTableCommand(input))))
}
