import type { Clock } from '../../clock.ts'
import { OutboxError } from '../../errors.ts'
import { decodeBody, encodeRerun } from '../../event/codec.ts'
import type { Event } from '../../event/event.ts'
import { outgoingMessage } from '../../relay/destinations.ts'
import { createPause, createSender } from '../../relay/sender.ts'
import { createSqsPublisher } from '../../relay/sqs-publisher.ts'
import { createTimeBudget } from '../../relay/time-budget.ts'
import type { PendingRow } from '../../table/read-row.ts'
import { silentTelemetry } from '../../telemetry.ts'
import { readHandlerStates, readMemory } from '../dynamo-ledger-rows.ts'
import { eventIdOf } from '../inspect/find-event.ts'
import type { CheckedSystem, ConsumerResources } from '../system.ts'

/** Sends one event of a replay. False if the event is refused. */
export type Send = (row: PendingRow, handlers: readonly string[]) => Promise<boolean>

type Handle = { readonly handle: ((event: Event) => unknown) | undefined; readonly perSecond: number }

/** Passes each event to the caller's function. */
export function callHandle({ clock }: CheckedSystem, { handle, perSecond }: Handle): Send {
  const pace = createPace(clock, perSecond)
  return async ({ body }) => {
    const decoded = decodeBody(body)
    if (!decoded.ok) return false
    await pace()
    await handle?.(decoded.event)
    return true
  }
}

type Queue = {
  readonly queueUrl: string
  readonly perSecond: number
  /** Whether only handlers run that have not finished the event. */
  readonly missing: boolean
  readonly round: number
}

/** Sends each event to a consumer's queue, in the relay's format. */
export function openQueue({ sqs, clock }: CheckedSystem, { queueUrl, perSecond, missing, round }: Queue): Send {
  const publisher = createSqsPublisher({ client: sqs, queueUrl, name: 'replay' })
  const budget = createTimeBudget(clock, Number.POSITIVE_INFINITY)
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const pause = createPause(clock)
  const sender = createSender({ publisher, pause, clock, budget, logger, telemetry: silentTelemetry })
  const pace = createPace(clock, perSecond)
  return async (row, handlers) => {
    await pace()
    // Round 0 is the event's first round. So a handler that has finished in the meantime does not run again.
    const rerun = encodeRerun({ round: missing ? 0 : round, handlers })
    const message = { ...outgoingMessage(row), deduplicationId: `${row.id}-p${round}`, rerun }
    const outcome = await sender.send(message, Number.POSITIVE_INFINITY)
    if (outcome.status === 'accepted' || outcome.status === 'refused') return outcome.status === 'accepted'
    throw new OutboxError(
      'UNAVAILABLE',
      `The queue ${queueUrl} did not accept an event (${outcome.reason}). Run the same replay again: it continues from there.`,
    )
  }
}

/** Waits between events, so that at most `perSecond` are sent in a second. */
function createPace(clock: Clock, perSecond: number): () => Promise<void> {
  let next = clock.now()
  return async () => {
    const turn = Math.max(next, clock.now())
    next = turn + 1000 / perSecond
    await clock.sleep(turn - clock.now())
  }
}

/** Returns the handlers that have not finished an event. `too-old`: the ledger may have forgotten the event. */
export type FindUnfinished = (row: PendingRow) => Promise<readonly string[] | 'too-old'>

/** Reads the consumer's ledger. Throws `INVALID_USE` if it is empty. */
export async function openLedger(
  { dynamo, clock }: CheckedSystem,
  { ledgerTable: tableName }: ConsumerResources,
  handlers: readonly string[],
): Promise<FindUnfinished> {
  const memory = await readMemory({ dynamo, tableName })
  if (memory === undefined)
    throw new OutboxError(
      'INVALID_USE',
      `The ledger table ${tableName} is empty, so it does not show which handlers have finished. Replay without \`missing\` (--missing) to run all of them.`,
    )
  const remembersFrom = clock.now() - memory
  return async (row) => {
    if ((row.created ?? 0) < remembersFrom) return 'too-old'
    const states = await readHandlerStates({ dynamo, tableName }, eventIdOf({ summary: row, body: row.body }))
    const ended = new Set(states.flatMap(({ name, status }) => (status === 'done' || status === 'dead' ? [name] : [])))
    return handlers.filter((name) => !ended.has(name))
  }
}
