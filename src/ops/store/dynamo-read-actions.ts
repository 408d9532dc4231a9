import {
  BatchGetItemCommand,
  DescribeTableCommand,
  GetItemCommand,
  QueryCommand,
  ScanCommand,
} from '@aws-sdk/client-dynamodb'

/** The commands with which operations read tables, each with its IAM action. */
export const DYNAMO_READ_ACTIONS = [
  [QueryCommand, 'dynamodb:Query'],
  [GetItemCommand, 'dynamodb:GetItem'],
  [BatchGetItemCommand, 'dynamodb:BatchGetItem'],
  [ScanCommand, 'dynamodb:Scan'],
  [DescribeTableCommand, 'dynamodb:DescribeTable'],
] as const
