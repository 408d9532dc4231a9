import {
  BatchExecuteStatementCommand,
  type BatchStatementRequest,
  type BatchStatementResponse,
  type DynamoDBClient,
} from '@aws-sdk/client-dynamodb'
import { keyReasonOf } from './unusable-key.ts'

/**
 * The SDK clients that seem to be connected to a DynamoDB emulator, whose PartiQL syntax differs from DynamoDB's. For
 * these clients, the emulator's syntax is tried first.
 *
 * A client is added when a statement fails with `ValidationError` in DynamoDB's syntax, and then works in the
 * emulator's. That guess can be wrong, because the first error may have had another cause, such as an oversized item.
 * So the client is removed again if a later statement works only in DynamoDB's syntax.
 */
const localClients = new WeakSet<object>()

/**
 * Rewrites a PartiQL statement for the DynamoDB emulator dynoxide, which cannot parse `attribute_not_exists` or a
 * second SET clause. The replacements cannot alter a value, because values are passed as parameters.
 */
export function rewriteForDynoxide(statement: string): string {
  return statement
    .replace(/attribute_not_exists\(("\w+")\)/g, '$1 IS MISSING')
    .replace(/(?<== (?:\?|NULL)) SET /g, ', ')
}

/**
 * Sends up to 25 PartiQL statements, and returns the response for each, or undefined if DynamoDB returned none.
 *
 * DynamoDB and the local emulator accept slightly different syntax (see `rewriteForDynoxide`). A statement that fails
 * validation has changed nothing, so it is retried in the other syntax.
 *
 * Rejects if a whole request fails. In that case, it is unknown which statements were applied.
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
  return { ...statement, Statement: rewriteForDynoxide(statement.Statement ?? '') }
}

function isInvalid(response: BatchStatementResponse | undefined): boolean {
  return response?.Error?.Code === 'ValidationError' && keyReasonOf(response.Error) === undefined
}

function wasParsed(response: BatchStatementResponse | undefined): boolean {
  return response !== undefined && [undefined, 'ConditionalCheckFailed'].includes(response.Error?.Code)
}
