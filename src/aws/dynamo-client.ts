import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { clientSettings } from './client-settings.ts'

export const createDynamoClient = (): DynamoDBClient => new DynamoDBClient(clientSettings())
