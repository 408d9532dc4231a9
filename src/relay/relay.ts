import { timeLeftIn } from '../base/lambda-context.ts'
import { checkRecords } from '../base/options.ts'
import { NEAR_MS, sendWakeUps } from './hints/send-hints.ts'
import { receiveHints } from './receive-hints.ts'
import { relayInserts } from './relay-inserts.ts'
import { restoreReplaced } from './restore-replaced.ts'
import { beginRun, type RelayOptions, type RelayRun, type WiredRelay, wireRelay } from './run.ts'
import {
  type InvocationContext,
  readTimer,
  type StreamEvent,
  type StreamRecord,
  type StreamResponse,
} from './stream-record.ts'

/** The longest time of one run, in ms. Outside Lambda, each run has this time. */
const LONGEST_RUN_MS = 120_000

/** A Lambda handler for the stream of the outbox table. The event source mapping needs `ReportBatchItemFailures`. @opaque */
export type Relay = (event: StreamEvent, context?: InvocationContext) => Promise<StreamResponse>

/**
 * Creates a Lambda handler for the stream of the outbox table, and for the queues of `hints`. It sends new events.
 *
 * Events that it cannot send stay in the table, and the sweeper sends them. The timeout of the function is at most
 * 2 minutes; it starts nothing new in the last 5 s. Throws only for wrong options, at once.
 */
export function createRelay(options: RelayOptions): Relay {
  return relayOn(wireRelay('createRelay', options))
}

export function relayOn(wire: WiredRelay): Relay {
  return async (event, context) => {
    const remaining = Math.min(timeLeftIn(context) ?? LONGEST_RUN_MS, LONGEST_RUN_MS)
    return relayBatch(beginRun(await wire(), remaining), checkRecords('DynamoDB', event?.Records))
  }
}

/** Does what a batch of stream records or of hints asks for. */
export async function relayBatch(run: RelayRun, records: readonly StreamRecord[]): Promise<StreamResponse> {
  const hints = records.flatMap((record) => (typeof record?.body === 'string' ? record.body : []))
  const timers = records.flatMap((record) => readTimer(record, run.regions) ?? [])
  // The sweeper finds the later timers in time. Those that are older than a sweep, it has found already.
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
