import { BatchExecuteStatementCommand, DeleteItemCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { errorName } from '../../base/errors.ts'

const KEY = { pk: { S: 'probe' }, sk: { S: 'probe' } }

/**
 * Checks that the DynamoDB emulator supports the PartiQL that consumers need to claim an event: a parameterized
 * `INSERT` that fails if the item exists. Returns an error message if not, and otherwise undefined. Never throws.
 */
export async function checkPartiQl(client: DynamoDBClient, ledgerTable: string): Promise<string | undefined> {
  const Statement = `INSERT INTO "${ledgerTable}" VALUE {'pk': ?, 'sk': ?}`
  const insert = async (): Promise<string> => {
    const Statements = [{ Statement, Parameters: Object.values(KEY) }]
    const { Responses } = await client.send(new BatchExecuteStatementCommand({ Statements }))
    return Responses?.[0]?.Error?.Code ?? 'success'
  }

  const first = await insert().catch(errorName)
  const second = first === 'success' ? await insert().catch(errorName) : first
  await client.send(new DeleteItemCommand({ TableName: ledgerTable, Key: KEY })).catch(() => {})

  if (first === 'success' && ['DuplicateItem', 'ConditionalCheckFailed'].includes(second)) return undefined
  const seen = first === 'success' ? `a repeated INSERT ended with ${second}` : `an INSERT ended with ${first}`
  return (
    `No handler can run on this DynamoDB, because it lacks the PartiQL that the ledger needs: ${seen}. moto is such an emulator. ` +
    'Use dynoxide: install it, and set neither dynamoEndpoint nor DYNAMODB_ENDPOINT.'
  )
}
