import { CloudWatchClient } from '@aws-sdk/client-cloudwatch'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { LambdaClient } from '@aws-sdk/client-lambda'
import { SNSClient } from '@aws-sdk/client-sns'
import { SQSClient } from '@aws-sdk/client-sqs'
import { SSMClient } from '@aws-sdk/client-ssm'
import { vi } from 'vitest'
import { neededFor } from '../../support/cdk/policies.ts'

const CLIENTS = {
  cloudwatch: CloudWatchClient,
  dynamodb: DynamoDBClient,
  events: EventBridgeClient,
  lambda: LambdaClient,
  sns: SNSClient,
  sqs: SQSClient,
  ssm: SSMClient,
}

type Sender = { role?: string; send: (command: { input: object }, ...more: unknown[]) => Promise<unknown> }
type Answers = Readonly<Record<string, (input: Record<string, string>) => object>>

/**
 * Tags an SDK client with the IAM role that its requests are recorded under. Untagged clients are attributed to the
 * CLI, which creates its own clients.
 */
export const asRole = <Client extends object>(role: string, client: Client): Client => Object.assign(client, { role })

/**
 * Spies on the SDK clients and records the permissions that each role's requests need, until `vi.restoreAllMocks()` is
 * called. `answers` supplies the responses of services that have no local emulator.
 */
export function recordRequests(idOf: (name: string) => string, answers: Answers) {
  const needed = new Map<string, Set<string>>()
  const command = { role: 'Operator' }
  for (const [service, { prototype }] of Object.entries(CLIENTS)) {
    const sender = prototype as unknown as Sender
    const { send } = sender
    vi.spyOn(sender, 'send').mockImplementation(async function (this: Sender, sent, ...more) {
      const request = `${service}:${sent.constructor.name.replace(/Command$/, '')}`
      const { role = command.role } = this
      if (role !== 'test')
        needed.set(role, new Set([...(needed.get(role) ?? []), ...neededFor(request, sent.input, idOf)]))
      if (['dynamodb', 'events', 'sqs'].includes(service)) return send.call(this, sent, ...more)
      const answer = answers[request]
      if (answer === undefined) throw new Error(`${request} has no answer in this test`)
      return answer(Object(sent.input))
    })
  }
  return { needed, command }
}
