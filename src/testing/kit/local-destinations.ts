import { invalidSetting } from '../../base/options.ts'
import { isFifo } from '../../base/queue-urls.ts'
import { createPublisher, type OutgoingMessage, type Publisher, type Route } from '../../destination/destinations.ts'
import { createBusEntryBuilder, faultOf } from '../../destination/publishers/event-bridge-entry.ts'
import { messageBytes } from '../../destination/publishers/message-attributes.ts'
import { createSnsEntryBuilder, DEFAULT_TOPIC_BYTES } from '../../destination/publishers/sns-entry.ts'
import { createSqsEntryBuilder, MAX_REQUEST_BYTES } from '../../destination/publishers/sqs-publisher.ts'
import type { CheckedRoutes, Kind, NamedDestination } from '../../destination/publishers/written-routes.ts'
import { entryFault, requestFault } from '../fake-event-bridge.ts'

// Declared here, so that the test kit's types need neither the SNS client nor the EventBridge client.
/**
 * What a destination has received. A topic gets `Message` and `Subject`, and a queue `MessageBody`. Both get
 * `MessageAttributes`, `MessageGroupId` and `MessageDeduplicationId`, where they apply. A bus gets `Source`,
 * `DetailType`, `Detail` and `Resources`.
 * @opaque
 */
export type SentMessage = {
  readonly Message?: string | undefined
  readonly Subject?: string | undefined
  readonly MessageBody?: string | undefined
  readonly MessageAttributes?:
    | Readonly<Record<string, { readonly DataType: string | undefined; readonly StringValue?: string | undefined }>>
    | undefined
  readonly MessageGroupId?: string | undefined
  readonly MessageDeduplicationId?: string | undefined
  readonly Source?: string | undefined
  readonly DetailType?: string | undefined
  readonly Detail?: string | undefined
  readonly Resources?: readonly string[] | undefined
}

/** Stand-ins for the queues, topics and buses of a user's routes. They keep what they get. */
export type LocalDestinations = {
  readonly routes: readonly Route[]
  readonly sent: (name: string) => readonly SentMessage[]
}

/** Builds the entry for a message. If it has a `fault`, the publisher or the service would reject it. */
type Prepare = (message: OutgoingMessage) => { readonly entry: SentMessage; readonly fault: string | undefined }

const SERVICES = {
  sqs: (destination) => {
    const build = createSqsEntryBuilder(destination as object, isFifo(destination.name))
    return (message) => {
      const { fault, ...entry } = build(message)
      const bytes = messageBytes(entry.MessageBody, entry.MessageAttributes)
      return { entry, fault: fault ?? faultOfSize(bytes, MAX_REQUEST_BYTES, 'a queue') }
    }
  },
  'sns-topic': (destination) => {
    const build = createSnsEntryBuilder(destination as object, isFifo(destination.name))
    return (message) => {
      const { entry, bytes, fault } = build(message)
      return { entry, fault: fault ?? faultOfSize(bytes, DEFAULT_TOPIC_BYTES, 'by default, a topic') }
    }
  },
  'event-bus': (destination) => {
    const build = createBusEntryBuilder(destination as object)
    return (message) => {
      const entry = build(message)
      return { entry, fault: faultOf(entry) ?? (requestFault([entry]) ?? entryFault(entry))?.message }
    }
  },
} satisfies Record<Kind, (destination: NamedDestination) => Prepare>

function faultOfSize(bytes: number, limit: number, service: string): string | undefined {
  return bytes > limit ? `the message has ${bytes} bytes; ${service} accepts at most ${limit}` : undefined
}

/** Creates a stand-in for each destination. `say` is called for each event that one of them rejects. */
export function createLocalDestinations(
  { routes, destinations }: CheckedRoutes,
  say: (line: string) => void,
  isSqsDown: () => boolean,
): LocalDestinations {
  /** For each name, its messages by deduplication id. So an event that the relay sends again is listed once. */
  const received = new Map<string, Map<string, SentMessage>>()
  const publishers = new Map<string, Publisher>()
  for (const destination of destinations) {
    const { kind, name } = destination
    const prepare = SERVICES[kind](destination)
    const messages = new Map<string, SentMessage>()
    const publisher = createPublisher({
      name,
      send: async (message) => {
        if (kind === 'sqs' && isSqsDown()) return { status: 'failed', reason: 'ServiceUnavailable' }

        const { entry, fault } = prepare(message)
        if (fault !== undefined) {
          say(`The destination ${name} rejects an event of the type ${message.type}: ${fault}`)
          return { status: 'refused', reason: fault }
        }
        messages.set(message.deduplicationId, entry)
        return { status: 'accepted' }
      },
    })

    received.set(name, messages)
    publishers.set(name, publisher)
  }

  return {
    routes: routes.map((route) => ({ ...route, to: route.to.flatMap(({ name }) => publishers.get(name) ?? []) })),
    sent: (name) => {
      const messages = received.get(name)
      if (messages !== undefined) return [...messages.values()]
      throw invalidSetting(
        `sent: ${JSON.stringify(name)}`,
        `must be the name of a destination in the routes of deliverTo: ${[...received.keys()].join(', ') || 'pass them first'}`,
      )
    },
  }
}
