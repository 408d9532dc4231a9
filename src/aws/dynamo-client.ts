import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { CLIENT_SETTINGS } from '../settings.ts'

export const createDynamoClient = (): DynamoDBClient => new DynamoDBClient(CLIENT_SETTINGS)
