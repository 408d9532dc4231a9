import type { OutboxSystem } from '../system.ts'
import { DeniedRead, isDenied } from '../unchecked.ts'
import { DYNAMO_READ_ACTIONS } from './dynamo-read-actions.ts'
import { queueName, SQS_READ_ACTIONS } from './sqs-queues.ts'

/*
 * An operation that only reads leaves out what IAM denies, and reports that. One that changes data must not, or a
 * replay would send discarded events, for example. Both kinds share most of their reads, so the clients make the
 * difference.
 */

const READS = [...DYNAMO_READ_ACTIONS, ...SQS_READ_ACTIONS]

type Send = (command: unknown, options?: unknown) => Promise<unknown>
type ReadInput = { TableName?: string; IndexName?: string; RequestItems?: object; QueueUrl?: string }

/** Returns the system for an operation that changes data, or previews a change. A denied read then throws a `DeniedRead`. */
export function requireReads<System extends OutboxSystem>(system: System): System {
  return { ...system, dynamo: withRequiredReads(system.dynamo), sqs: withRequiredReads(system.sqs) }
}

function withRequiredReads<Client extends { readonly send: unknown }>(client: Client): Client {
  const send: Send = async (command, ...options) => {
    try {
      return await (client as { readonly send: Send }).send(command, ...options)
    } catch (error) {
      const [, action] = READS.find(([Read]) => command instanceof Read) ?? []
      if (action === undefined || !isDenied(error)) throw error
      throw deniedRead(action, (command as { readonly input: ReadInput }).input, error)
    }
  }
  return Object.create(client, { send: { value: send } })
}

function deniedRead(
  action: string,
  { TableName, IndexName, RequestItems, QueueUrl }: ReadInput,
  cause: unknown,
): DeniedRead {
  if (QueueUrl !== undefined) return new DeniedRead(`${action} on queue ${queueName(QueueUrl)}`, undefined, cause)

  const table = TableName ?? Object.keys(RequestItems ?? {})[0]
  const index = IndexName === undefined ? '' : `index \`${IndexName}\` of `
  return new DeniedRead(`${action} on ${index}table ${table}`, table, cause)
}
