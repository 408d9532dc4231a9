import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { clientSettings } from '../../src/aws/client-settings.ts'
import { createSqsClient } from '../../src/aws/sqs-client.ts'
import { invalidSetting } from '../../src/base/options.ts'
import { type DestinationSetting, type RouteSetting, VARIABLES } from '../../src/deployment/settings.ts'
import { createSqsPublisher, type Publisher, type Route } from '../../src/relay/index.ts'
import { createEventBridgePublisher } from '../../src/relay/publishers/event-bridge-publisher.ts'

/**
 * For each kind of destination, a function that creates its publisher. It gets what `bind` of the destination in the
 * construct has returned, without the `kind`.
 */
export type Destinations = Readonly<Record<string, (setting: never) => Publisher>>

// All queues are in this Region. So a configured endpoint also holds for a URL that was made from a queue's name.
export const sqs = createSqsClient({ useQueueUrlAsEndpoint: false })
/** Created only for a bus, because each client delays a cold start. */
let eventBridge: EventBridgeClient | undefined

const DESTINATIONS = {
  sqs: (options: { queueUrl: string }) => createSqsPublisher({ client: sqs, ...options }),
  'event-bus': (options: { busName: string }) => {
    eventBridge ??= new EventBridgeClient(clientSettings())
    return createEventBridgePublisher({ client: eventBridge, ...options })
  },
} satisfies Destinations

/** Adds the publishers to the routes. Routes with the same destination share one publisher. */
export function connectRoutes(routes: readonly RouteSetting[], own: Destinations = {}): readonly Route[] {
  const kinds: Destinations = { ...DESTINATIONS, ...own }
  const known = new Map<string, Publisher>()
  const connect = ({ kind, ...setting }: DestinationSetting): Publisher => {
    const create = kinds[kind]
    if (create === undefined)
      throw invalidSetting(
        `${VARIABLES.routes}: ${JSON.stringify(kind)}`,
        'is not a kind of destination that this function knows; pass it to createFunctions, and that file to TransactionalOutbox as `entry`',
      )
    const key = JSON.stringify([kind, setting])
    const publisher = known.get(key) ?? create(setting as never)
    known.set(key, publisher)
    return publisher
  }
  return routes.map(({ to, ...filter }) => ({ ...filter, to: to.map(connect) }))
}
