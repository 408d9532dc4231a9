import type { Clock } from '../../../src/base/clock.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createEventBridgeV2Publisher } from '../../../src/destination/publishers/event-bridge-v2-publisher.ts'
import { createSnsPublisher } from '../../../src/destination/publishers/sns-publisher.ts'
import { createPublisher, createSqsPublisher, type Publisher } from '../../../src/relay/index.ts'
import { retryThrottled } from '../../support/faults/sdk-retry.ts'

export type Kind = 'queue' | 'topic' | 'bus' | 'bus-v2' | 'webhook'

/** The body of an event. `n` counts the events of a run, and so rises within each group. */
export type Sent = { readonly n: number; readonly type: string; readonly group?: string }

/** One queue, topic, bus or webhook, behind the real publishers. */
export type Service = {
  /** Creates a destination that sends to this service. */
  readonly named: (name: string) => Publisher
  /** The events that it has accepted, in order and without duplicates. */
  readonly arrivals: readonly (Sent & { readonly at: number })[]
  requests: number
  /** How many events it has accepted again. A standard queue would deliver them twice. */
  duplicates: number
  /** Returns the time that a request takes beyond the round trip. */
  extraMs: () => number
  /** Returns the code with which a request fails as a whole, because of this event. */
  failsRequest: (event: Sent) => string | undefined
  /** Returns the code with which only this event's entry fails. */
  failsEntry: (event: Sent) => string | undefined
  /** Whether the answer to an accepted request is lost. */
  losesAnswer: () => boolean
}

type Entry = { Id?: string; MessageBody?: string; Message?: string; Detail?: string; Data?: Buffer }
type Command = { input: { Entries?: Entry[]; PublishBatchRequestEntries?: Entry[] } }

const named = (name: string): Error => Object.assign(new Error(name), { name })

export function createService(kind: Kind, resource: string, clock: Clock): Service {
  const arrivals: (Sent & { at: number })[] = []
  const seen = new Set<number>()
  /** Returns the error code of each event, or undefined if it was accepted. */
  const request = async (bodies: readonly string[]): Promise<(string | undefined)[]> => {
    service.requests += 1
    await clock.sleep(5 + clock.random() * 40 + service.extraMs())
    const events = bodies.map((body): Sent => JSON.parse(body))
    const whole = events.map(service.failsRequest).find(Boolean)
    if (whole !== undefined) throw named(whole)
    const codes = events.map(service.failsEntry)
    for (const [index, event] of events.entries()) {
      if (codes[index] === undefined && seen.has(event.n)) service.duplicates += 1
      if (codes[index] !== undefined || seen.has(event.n)) continue
      seen.add(event.n)
      arrivals.push({ ...event, at: clock.now() })
    }
    if (service.losesAnswer()) throw named('ECONNRESET')
    return codes
  }
  const send = async ({ input }: Command): Promise<object> => {
    const entries = input.Entries ?? input.PublishBatchRequestEntries
    const isDescribeEventBus = entries === undefined
    if (isDescribeEventBus) return {}
    const codes = await request(entries.map((one) => String(one.MessageBody ?? one.Message ?? one.Detail ?? one.Data)))
    const results = entries.map(({ Id }, index) => ({ Id, Code: codes[index] }))
    return {
      Successful: results.filter(({ Code }) => Code === undefined),
      Failed: results.filter(({ Code }) => Code !== undefined),
      Entries: codes.map((ErrorCode) => (ErrorCode === undefined ? { EventId: 'e' } : { ErrorCode })),
    }
  }
  const client = { send: (command: Command) => retryThrottled(clock, () => send(command)) } as never
  const account = 'us-east-1:111111111111'
  const publishers: Record<Kind, Service['named']> = {
    queue: (name) => createSqsPublisher({ client, name, queueUrl: `http://127.0.0.1/111111111111/${resource}.fifo` }),
    topic: (name) => createSnsPublisher({ client, name, topicArn: `arn:aws:sns:${account}:${resource}.fifo` }),
    bus: (name) => createEventBridgePublisher({ client, name, busName: resource, clock }),
    'bus-v2': (name) => {
      const busArn = `arn:aws:events:${account}:event-busv2/${resource}/${'a'.repeat(25)}`
      return createEventBridgeV2Publisher({ client, name, busArn })
    },
    webhook: (name) =>
      createPublisher({
        name,
        send: async ({ body }) => {
          const [reason] = await request([body])
          return reason === undefined ? { status: 'accepted' } : { status: 'failed', reason }
        },
      }),
  }
  const service: Service = {
    named: publishers[kind],
    arrivals,
    requests: 0,
    duplicates: 0,
    extraMs: () => 0,
    failsRequest: () => undefined,
    failsEntry: () => undefined,
    losesAnswer: () => false,
  }
  return service
}
