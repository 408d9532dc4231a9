import {
  BatchExecuteStatementCommand,
  type BatchStatementRequest,
  type BatchStatementResponse,
  type DynamoDBClient,
} from '@aws-sdk/client-dynamodb'

/**
 * The clients whose engine has refused a statement, and has taken its local form. DynamoDB refuses statements with the
 * same code for other reasons too, such as the size of a row. So a client can change back in the same way.
 */
const localClients = new WeakSet<object>()

/**
 * The same statement for the local engine dynoxide, which cannot parse `attribute_not_exists` or a second SET. Values are
 * parameters, so the text contains only names.
 */
export function localForm(statement: string): string {
  return statement
    .replace(/attribute_not_exists\(("\w+")\)/g, '$1 IS MISSING')
    .replace(/(?<== (?:\?|NULL)) SET /g, ', ')
}

/**
 * Sends up to 25 statements, and returns a response for each: undefined if DynamoDB gave none. A statement that the engine
 * cannot parse has changed nothing, and is sent again in its other form. Rejects if a request fails. Then each statement
 * may have been applied or not.
 */
export async function executeStatements(
  client: Pick<DynamoDBClient, 'send'>,
  statements: readonly BatchStatementRequest[],
  options?: { readonly abortSignal: AbortSignal },
): Promise<readonly (BatchStatementResponse | undefined)[]> {
  const send = async (Statements: readonly BatchStatementRequest[]) => {
    const command = new BatchExecuteStatementCommand({ Statements: [...Statements] })
    const { Responses } = await client.send(command, options)
    return Statements.map((_, n) => Responses?.[n])
  }
  const isLocal = localClients.has(client)
  const responses = await send(isLocal ? statements.map(toLocal) : statements)
  const unparsed = statements.filter(
    (statement, n) => isInvalid(responses[n]) && toLocal(statement).Statement !== statement.Statement,
  )
  if (unparsed.length === 0) return responses
  const again = await send(isLocal ? unparsed : unparsed.map(toLocal))
  if (again.some(wasParsed)) localClients[isLocal ? 'delete' : 'add'](client)
  return statements.map((statement, n) =>
    unparsed.includes(statement) ? again[unparsed.indexOf(statement)] : responses[n],
  )
}

function toLocal(statement: BatchStatementRequest): BatchStatementRequest {
  return { ...statement, Statement: localForm(statement.Statement ?? '') }
}

function isInvalid(response: BatchStatementResponse | undefined): boolean {
  return response?.Error?.Code === 'ValidationError'
}

function wasParsed(response: BatchStatementResponse | undefined): boolean {
  return response !== undefined && [undefined, 'ConditionalCheckFailed'].includes(response.Error?.Code)
}
