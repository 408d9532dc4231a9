import { timeLeftIn } from '../base/lambda-context.ts'
import { checkRecords } from '../base/lambda-records.ts'
import { NEAR_MS, sendWakeUps } from './hints/send-hints.ts'
import { receiveHints } from './receive-hints.ts'
import { relayInserts } from './relay-inserts.ts'
import { restoreReplaced } from './restore-replaced.ts'
import { beginRun, type RelayOptions, type RelayRun, wireRelay } from './run.ts'
import {
  type InvocationContext,
  readTimer,
  type StreamEvent,
  type StreamRecord,
  type StreamResponse,
} from './stream-record.ts'

/**
 * The maximum duration of one relay invocation, in milliseconds. It is also the time budget when there is no Lambda
 * context.
 */
const LONGEST_RUN_MS = 120_000

/** A Lambda handler for the stream of the outbox table. The event source mapping needs `ReportBatchItemFailures`. @opaque */
export type Relay = (event: StreamEvent, context?: InvocationContext) => Promise<StreamResponse>

/**
 * Creates the Lambda handler that sends new events. Connect it to the outbox table's stream, and to the queues in the
 * option `hints`.
 *
 * Events that it cannot send stay in the table, and are retried. An invocation runs until the function's timeout, but
 * for at most 2 minutes, and starts no new work in its last 5 s. Invalid options throw immediately, when you create the
 * handler.
 *
 * @example
 * import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
 * import { createRelay, type Publisher } from 'dynamodb-outbox/relay'
 *
 * declare const shippingQueue: Publisher
 * export const handler = createRelay({
 *   client: new DynamoDBClient(),
 *   tableName: 'outbox',
 *   routes: [{ source: 'shop', to: shippingQueue }],
 * })
 */
export function createRelay(options: RelayOptions): Relay {
  const wire = wireRelay('createRelay', options)
  return async (event, context) => {
    const remaining = Math.min(timeLeftIn(context) ?? LONGEST_RUN_MS, LONGEST_RUN_MS)
    const deps = { ...(await wire()), probesEarly: true }
    return relayBatch(beginRun(deps, remaining), checkRecords('DynamoDB', event?.Records))
  }
}

/**
 * Processes one Lambda batch, which contains either DynamoDB stream records or messages from the relay's internal
 * queues.
 */
export async function relayBatch(run: RelayRun, records: readonly StreamRecord[]): Promise<StreamResponse> {
  const hints = records.flatMap((record) => (typeof record?.body === 'string' ? record.body : []))
  const timers = records.flatMap((record) => readTimer(record, run.regions) ?? [])
  // For each new timer that is due within `NEAR_MS` of now, send a delayed SQS message that invokes the relay at the
  // due time. The sweeper will find later timers in time, and has already found those that are long overdue.
  const near = timers.filter(({ due }) => Math.abs(due - run.clock.now()) <= NEAR_MS)

  const [unsent, unrestored] = await Promise.all([
    relayInserts(run, records),
    restoreReplaced(run, records),
    sendWakeUps(run, near),
    receiveHints(run, hints),
  ])
  await run.marker.flush()
  return { batchItemFailures: [...unsent, ...unrestored].map((itemIdentifier) => ({ itemIdentifier })) }
}
