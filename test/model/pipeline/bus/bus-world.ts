import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { createEventBridgePublisher } from '../../../../src/destination/publishers/event-bridge-publisher.ts'
import type { RowImage } from '../../../../src/table/read-row.ts'
import type { ServiceFault } from '../../../../src/testing/fake-client.ts'
import { createFakeEventBridge } from '../../../../src/testing/fake-event-bridge.ts'
import { keyOfRow, stateOf, unorderedRow } from '../../../support/outbox-rows.ts'
import { createRelayWorld } from '../../../support/setups/relay-world.ts'

export type BusStep =
  /** Commits outbox rows with these kinds of content, and passes their stream records to the relay. */
  | { readonly do: 'commit'; readonly rows: readonly Content[] }
  | { readonly do: 'delete-bus' | 'create-bus' | 'sweep' }
  /** EventBridge rejects the next `count` entries individually, within responses that have HTTP status 200. */
  | { readonly do: 'refuse-entries'; readonly count: number; readonly fault: ServiceFault }
  /** EventBridge fails the next `count` requests entirely. */
  | { readonly do: 'fail-requests'; readonly count: number; readonly fault: ServiceFault }
  | { readonly do: 'wait'; readonly seconds: number }

/** EventBridge accepts a `good` entry, rejects a `hopeless` one, and rejects any whole request with a `toxic` one. */
export type Content = 'good' | 'hopeless' | 'toxic'

const BUS = 'orders'
/**
 * For this long after the bus is deleted, the relay may still send to it and lose events. `PutEvents` reports success
 * for a missing bus, and the relay caches its check that the bus exists.
 */
const UNSEEN_MS = 60_000
const TOXIC = 'toxic'

/** Creates a relay and an EventBridge bus that steps can delete and recreate. Collects the violated invariants. */
export function createBusWorld() {
  const bridge = createFakeEventBridge({
    buses: [BUS],
    refuseEntry: ({ Detail = '' }) => {
      if (Detail.startsWith('[')) return { code: 'MalformedDetail', message: 'Detail is malformed.' }
      entriesLeft -= 1
      return entriesLeft >= 0 ? entryFault : undefined
    },
    failRequest: (action, { Entries = [] }) => {
      if (action === 'PutEvents') noteSend(Entries.map(({ Detail = '' }) => Detail))
      requestsLeft -= 1
      if (requestsLeft >= 0) return requestFault
      const isToxic = Entries.some(({ Detail = '' }) => Detail.includes(TOXIC))
      return isToxic
        ? { code: 'ValidationException', message: 'Total size of the entries is over the limit.' }
        : undefined
    },
  })
  const world = createRelayWorld({
    routes: (_, clock) => [
      { to: createEventBridgePublisher({ client: new EventBridgeClient(bridge.config), busName: BUS, clock }) },
    ],
  })
  const { clock, store } = world
  const contents = new Map<string, Content>()
  const violations = new Set<string>()
  /** The bodies of events that were sent before the relay noticed that the bus was deleted. These may be lost. */
  const unseen = new Set<string>()
  let goneSince: number | undefined
  let entriesLeft = 0
  let requestsLeft = 0
  let entryFault: ServiceFault | undefined
  let requestFault: ServiceFault | undefined
  let rows = 0

  const noteSend = (bodies: readonly string[]): void => {
    if (goneSince === undefined) return
    if (clock.now() - goneSince > UNSEEN_MS)
      violations.add('the relay sent events to a bus that was deleted over a minute ago; it must notice that sooner')
    for (const body of bodies) unseen.add(body)
  }

  const commit = (given: readonly Content[]): Promise<unknown> => {
    const images = given.map((content) => {
      rows += 1
      const key = `${content}-${rows}`
      contents.set(`K#shop/${key}`, content)
      return unorderedRow(key, { body: BODIES[content](key), created: clock.now() })
    })
    return world.relay(images)
  }

  const play = async (step: BusStep): Promise<void> => {
    switch (step.do) {
      case 'commit':
        await commit(step.rows)
        break
      case 'delete-bus':
        if (bridge.buses.delete(BUS)) goneSince = clock.now()
        break
      case 'create-bus':
        bridge.buses.add(BUS)
        goneSince = undefined
        break
      case 'sweep':
        await world.sweep()
        break
      case 'refuse-entries':
        entriesLeft = step.count
        entryFault = step.fault
        break
      case 'fail-requests':
        requestsLeft = step.count
        requestFault = step.fault
        break
      case 'wait':
        await clock.advance(step.seconds * 1000)
    }
    check()
  }

  /** Checks the invariants that must hold after every step. */
  const check = (): void => {
    for (const image of store.all()) {
      const content = contents.get(keyOfRow(image).pk)
      if (content === undefined) continue
      const state = stateOf(image)
      if (state === 'dead' && content === 'good')
        violations.add('an outbox row was marked as dead, although its content is valid for EventBridge')
      if (state === 'relayed' && !isDelivered(image))
        violations.add('an outbox row was marked as relayed, but EventBridge never accepted its event')
    }
  }
  const isDelivered = (image: RowImage): boolean => {
    const body = image['body']?.S ?? ''
    return unseen.has(body) || bridge.delivered.some(({ detail }) => JSON.stringify(detail) === body)
  }

  /** Stops the faults and restores the bus. Then checks that one sweep leaves every row relayed or dead. */
  const end = async (): Promise<void> => {
    await clock.advance(180_000)
    entriesLeft = 0
    requestsLeft = 0
    // Sweep once while the bus may still be missing. The relay must not cache that result after the bus is created.
    await play({ do: 'sweep' })
    await play({ do: 'create-bus' })
    await play({ do: 'sweep' })
    for (const image of store.all()) {
      const content = contents.get(keyOfRow(image).pk)
      if (content === undefined) continue
      const wanted = content === 'good' ? 'relayed' : 'dead'
      // A deleted bus reports success even for invalid content, so a row that was sent to it may be in either state.
      if (stateOf(image) !== wanted && !unseen.has(image['body']?.S ?? ''))
        violations.add(`after the last sweep, a row with ${content} content is ${stateOf(image)}; expected ${wanted}`)
    }
  }
  return { play, end, violations }
}

const BODIES: Readonly<Record<Content, (key: string) => string>> = {
  good: (key) => JSON.stringify({ key }),
  hopeless: (key) => JSON.stringify([key]),
  toxic: (key) => JSON.stringify({ key, what: TOXIC }),
}
