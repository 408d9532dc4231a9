import { sha256 } from '../../../../src/event/event.ts'
import { createQueueRegistry, type LocalQueue } from '../../../../src/testing/sqs/local-queue.ts'
import type { WireEntry } from '../../../../src/testing/sqs/sqs-rules.ts'
import { createProcess } from '../../../model/simulator/process.ts'
import { createScheduler } from '../../../model/simulator/scheduler.ts'
import { throwError } from '../../../support/faults/faults.ts'
import { retryThrottled } from '../../../support/faults/sdk-retry.ts'
import { commandName } from '../../../support/services/fast-client.ts'
import { randomFor } from '../../chaos/faults/decide-fault.ts'
import { type Clients, createClients } from '../clients.ts'
import { createTimedDynamo, type Throttling } from './dynamo.ts'
import type { Wiring } from './wiring.ts'

/** The assumed round trips, in ms. Each varies by up to 30 %. */
const TRIP_MS = { read: 4, write: 6, transaction: 15, sqs: 12 }
/** Noon, because `auto` numbers need one more check around midnight. */
const START = Date.UTC(2026, 11, 1, 12)
/** Their requests are answered here, so they open no connection. */
const REAL = createClients('peer', { dynamo: 'http://127.0.0.1:1', sqs: 'http://127.0.0.1:1' })

export type Cloud = ReturnType<typeof createCloud>

type Entry = WireEntry & { readonly ReceiptHandle: string; readonly VisibilityTimeout: number }
type QueueInput = WireEntry & { readonly QueueUrl: string; readonly Entries?: readonly Entry[] }

/** `isNew`: the queue has not dropped it as a duplicate. */
type Sent = {
  readonly at: number
  readonly queue: string
  readonly group: string | undefined
  readonly body: string
  readonly isNew: boolean
}

/** DynamoDB and SQS in virtual time. Every run with the same seed gives the same figures. */
export function createCloud(wiring: Pick<Wiring, 'queues'>, throttling?: Throttling, seed = 'bench') {
  const scheduler = createScheduler(START)
  const random = randomFor(seed)
  const ignore = (): void => {}
  const { clock } = createProcess({
    scheduler,
    role: 'relay',
    name: sha256('bench'),
    skew: 0,
    random,
    tell: ignore,
    stops: ignore,
  })
  const tripMs = (kind: keyof typeof TRIP_MS): number => TRIP_MS[kind] * (0.7 + 0.6 * random())
  /** Ends the simulation with an error. The product would catch one that a client or a handler throws. */
  const fail = (rule: string): void => void scheduler.in(0, () => throwError(rule))
  const dynamo = createTimedDynamo(clock, tripMs, fail, throttling)
  const registry = createQueueRegistry(clock)
  for (const { name, visibilitySeconds } of wiring.queues)
    registry.create(name, { VisibilityTimeout: String(visibilitySeconds) })
  const queue = (name: string | undefined): LocalQueue => registry.find(name) as LocalQueue
  const sqsRequests = { fifo: 0, standard: 0 }
  /** Every event that a relay or sweeper has sent, with duplicates. */
  const sent: Sent[] = []
  /** The names of the queues that never answer a request. */
  const hanging = new Set<string>()
  const throttled = new Set<string>()

  /** One request to a queue. `apply` runs after half of its time. */
  const askQueue = async ({ fifo }: LocalQueue, apply = ignore): Promise<void> => {
    const half = tripMs('sqs') / 2
    sqsRequests[fifo ? 'fifo' : 'standard'] += 1
    await clock.sleep(half)
    apply()
    await clock.sleep(half)
  }
  const apply = (target: LocalQueue, action: string, entry: Entry): void => {
    const { MessageGroupId: group, MessageBody: body, ReceiptHandle, VisibilityTimeout } = entry
    if (action === 'SendMessageBatch')
      sent.push({ at: scheduler.now(), queue: target.name, group, body, isNew: target.accept(entry).isNew })
    else if (action === 'DeleteMessageBatch') target.delete(ReceiptHandle)
    else target.changeVisibility(ReceiptHandle, 1000 * VisibilityTimeout)
  }
  const sqs = async (action: string, input: QueueInput): Promise<object> => {
    const { QueueUrl, Entries = [] } = input
    const target = queue(QueueUrl)
    if (hanging.has(target.name)) return new Promise(() => {})
    if (throttled.has(target.name)) {
      await askQueue(target)
      throw Object.assign(new Error('throttled'), { name: 'RequestThrottled' })
    }
    await askQueue(target, () => {
      if (action === 'SendMessage') target.accept(input)
      for (const entry of Entries) apply(target, action, entry)
    })
    return { Successful: Entries.map(({ Id }) => ({ Id })), Failed: [] }
  }
  /** `before` runs before each request. */
  const clients = (before: (input: { readonly Entries?: readonly object[] }) => unknown = ignore): Clients => {
    const answering = (real: object, answer: (action: string, input: never) => Promise<object>) => {
      const send = async (command: { readonly input: never }): Promise<object> => {
        await before(command.input)
        try {
          return { ...(await answer(commandName(command), command.input)), $metadata: { attempts: 1 } }
        } catch (error) {
          throw Object.assign(error as Error, { $fault: 'client', $metadata: { attempts: 1, httpStatusCode: 400 } })
        }
      }
      return Object.assign(Object.create(real), { send })
    }
    const retrying: typeof sqs = (action, input) => retryThrottled(clock, () => sqs(action, input))
    return { dynamo: answering(REAL.dynamo, dynamo.send), sqs: answering(REAL.sqs, retrying) }
  }
  return {
    scheduler,
    clock,
    fail,
    tables: dynamo.fake,
    usage: dynamo.usage,
    sqsRequests,
    sent,
    hanging,
    throttled,
    queue,
    askQueue,
    clients,
  }
}
