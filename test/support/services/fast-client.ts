import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { SQSClient } from '@aws-sdk/client-sqs'
import type { FakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { abortable } from '../../../src/testing/fake-client.ts'
import type { SqsService } from '../../../src/testing/sqs/sqs-server.ts'
import { awsError } from '../faults/faults.ts'
import { REGION } from '../outbox-rows.ts'

type Command = { readonly constructor: { readonly name: string }; readonly input: object }
type FailPart = Parameters<FakeDynamo['execute']>[2]

/** A client of the fake DynamoDB that skips the SDK, for tests that send very many requests. */
export function fastClient({ execute }: FakeDynamo, failPart?: FailPart): DynamoDBClient {
  const send = (command: Command, options?: { readonly abortSignal?: AbortSignal }): Promise<object> =>
    abortable(() => execute(commandName(command), command.input, failPart), options)
  return { send, config: { region: async () => 'us-east-1', serviceId: 'DynamoDB' } } as unknown as DynamoDBClient
}

function withBase64(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const own = this[key]
  return own instanceof Uint8Array ? Buffer.from(own).toString('base64') : value
}

/** A client of the local SQS that skips the SDK. */
export function fastSqs({ respond }: Pick<SqsService, 'respond'>): SQSClient {
  const send = async (command: { readonly input: object }): Promise<object> => {
    const headers = { 'x-amz-target': `AmazonSQS.${commandName(command)}` }
    const { status, body } = await respond({ headers, body: JSON.stringify(command.input, withBase64) })
    if (status !== 200)
      throw awsError(String(Reflect.get(body, '__type')).replace(/.*#/, ''), {
        ...body,
        $metadata: { httpStatusCode: status, attempts: 1 },
      })
    return body
  }
  return { send, config: { region: async () => REGION, serviceId: 'SQS' } } as unknown as SQSClient
}

type Handled = { readonly response: { readonly statusCode: number; readonly body: Buffer } }

/** Lets the client of `createFakeSqs` skip the SDK. */
export function skipSdk(client: SQSClient): void {
  const { handle } = client.config.requestHandler as unknown as { handle: (request: object) => Promise<Handled> }
  const respond: SqsService['respond'] = async (request) => {
    const { statusCode, body } = (await handle(request)).response
    return { status: statusCode, headers: {}, body: JSON.parse(body.toString()) }
  }
  Object.assign(client, { send: fastSqs({ respond }).send })
}

/** `GetItemCommand` → `GetItem` */
export function commandName(command: Pick<Command, 'constructor'>): string {
  return command.constructor.name.replace(/Command$/, '')
}
