import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { commandName } from '../services/fast-client.ts'
import { awsError } from './faults.ts'
import { mustBeMet } from './unmet.ts'

export type Request = { readonly name: string; readonly input: Readonly<Record<string, unknown>> }

/** Runs instead of a request. `send` sends it, with these changes to its input. */
export type Around = (request: Request, send: (change?: object) => Promise<unknown>) => Promise<unknown>

export type ThroughOptions = {
  /** The test passes even if no request meets a fault. */
  readonly mayBeUnmet?: boolean
}

/** The response or the error. */
const outcomeOf = (answer: Promise<unknown>): Promise<unknown> => answer.catch((error) => error)

/**
 * A client whose requests go through `around`. The test fails if no request meets a fault there, that is, if `around`
 * sends each one at once and unchanged, and returns its outcome. If `around` only watches, set `mayBeUnmet`.
 * One fault that is met satisfies the check, so give a second fault its own `through`.
 */
export function through(
  client: DynamoDBClient,
  around: Around,
  { mayBeUnmet = false }: ThroughOptions = {},
): DynamoDBClient {
  const meet = mayBeUnmet ? () => {} : mustBeMet('the fault of this client')
  const send = async (command: { readonly input: Request['input'] }): Promise<unknown> => {
    let isSent = false
    let outcome: unknown
    const pass = async (change: object = {}): Promise<unknown> => {
      const isChanged = Object.keys(change).length > 0
      if (isChanged || isSent) meet()
      isSent = true
      Object.assign(command.input, change)
      const response = client.send(command as never)
      outcome = await outcomeOf(response)
      return response
    }

    const answer = (async () => around({ name: commandName(command), input: command.input }, pass))()
    const isHeldBack = !isSent
    if (isHeldBack || (await outcomeOf(answer)) !== outcome) meet()
    return answer
  }
  return { send, config: client.config } as unknown as DynamoDBClient
}

/** A client whose role may not send some requests. `isDenied` gets their input as JSON, and must deny one. */
export const deny = (client: DynamoDBClient, isDenied: (input: string) => boolean): DynamoDBClient =>
  through(client, ({ input }, send) =>
    isDenied(JSON.stringify(input)) ? Promise.reject(awsError('AccessDeniedException')) : send(),
  )
