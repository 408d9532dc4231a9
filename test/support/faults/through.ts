import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { commandName } from '../services/fast-client.ts'
import { awsError } from './faults.ts'

export type Request = { readonly name: string; readonly input: Readonly<Record<string, unknown>> }

/** A client whose requests go through `around`. */
export function through(
  client: DynamoDBClient,
  around: (request: Request, send: (change?: object) => Promise<unknown>) => Promise<unknown>,
): DynamoDBClient {
  const send = (command: { readonly input: Request['input'] }): Promise<unknown> =>
    around({ name: commandName(command), input: command.input }, (change) => {
      Object.assign(command.input, change)
      return client.send(command as never)
    })
  return { send, config: client.config } as unknown as DynamoDBClient
}

/** A client whose role may not send some requests. `isDenied` gets their input as JSON. */
export const deny = (client: DynamoDBClient, isDenied: (input: string) => boolean): DynamoDBClient =>
  through(client, ({ input }, send) =>
    isDenied(JSON.stringify(input)) ? Promise.reject(awsError('AccessDeniedException')) : send(),
  )
