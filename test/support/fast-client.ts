import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { FakeDynamo } from '../../src/testing/dynamodb/fake-dynamo.ts'
import { abortable } from '../../src/testing/fake-client.ts'

type Command = { readonly constructor: { readonly name: string }; readonly input: object }
type FailPart = Parameters<FakeDynamo['execute']>[2]

/** A client of the fake DynamoDB that skips the SDK, for tests that send very many requests. */
export function fastClient({ execute }: FakeDynamo, failPart?: FailPart): DynamoDBClient {
  const send = (command: Command, options?: { readonly abortSignal?: AbortSignal }): Promise<object> =>
    abortable(() => execute(commandName(command), command.input, failPart), options)
  return { send, config: { region: async () => 'us-east-1', serviceId: 'DynamoDB' } } as unknown as DynamoDBClient
}

/** `GetItemCommand` → `GetItem` */
export function commandName(command: Pick<Command, 'constructor'>): string {
  return command.constructor.name.replace(/Command$/, '')
}
