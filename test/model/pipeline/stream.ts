import { type HintQueues, readHint } from '../../../src/relay/hints/hint.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import type { RelayOptions } from '../../../src/relay/run.ts'
import type { StreamRecord } from '../../../src/relay/stream-record.ts'
import { GRACE_MS, rowState } from '../../../src/table/row.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { type Item, keyOf } from '../simulator/dynamo.ts'
import type { Process } from '../simulator/process.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { relayOptions } from './relay-options.ts'
import { MAX_SILENT_REQUESTS, type World } from './world.ts'

const FUNCTION_MS = 120_000
/** The batch sizes of the stream's mapping. A large batch can have enough rows of one group to cause a hand-over. */
const BATCH_RECORDS = { small: 10, large: 40 }
/** How often the event source mapping delivers a failing batch before it discards the batch. */
const DELIVERIES = 4

type Shard = { records: StreamRecord[]; isBusy: boolean }

export type Stream = { readonly replay: () => void; readonly isIdle: () => boolean }

/**
 * Simulates the outbox table's stream, and the event source mapping that invokes the relay. Records are lost,
 * duplicated and reordered as the plan says.
 */
export function openStream(world: World): Stream {
  const { scheduler, plan, randomAt, outbox, transcript } = world
  const { drops, doubles, shuffled, shards: size } = plan.stream
  const shards: Shard[] = Array.from({ length: size }, () => ({ records: [], isBusy: false }))
  const all: { readonly shard: Shard; readonly record: StreamRecord }[] = []
  let number = 0

  outbox.onChange(({ before, after }) => {
    const item = after ?? before
    number += 1
    const at = Math.floor(randomAt('shard', item?.pk?.S ?? '') * size)
    const shard = shards[at]
    if (item === undefined || shard === undefined) return
    const eventName = before === undefined ? 'INSERT' : after === undefined ? 'REMOVE' : 'MODIFY'
    const record = recordOf(after, { eventName, number, at: scheduler.now(), item })
    all.push({ shard, record })
    const isSilent = after?.body?.S?.includes('"flood":true') === true || item.pk?.S?.startsWith('H#') === true
    if (isSilent) return
    const draw = randomAt('fate', number)
    const times =
      eventName !== 'INSERT' && draw < 0.9
        ? 0
        : world.faultsAreOff() || draw >= drops + doubles
          ? 1
          : draw < drops
            ? 0
            : 2
    if (times !== 1 && eventName === 'INSERT')
      transcript.tell(
        'stream',
        () => `record of ${item.pk?.S} ${Number(item.sk?.S) || ''} ${times === 0 ? 'lost' : 'doubled'}`,
      )
    for (let n = 0; n < times; n++) shard.records.push(record)
    scheduler.in(Math.floor(randomAt('window', number) * 400), () => poll(shard))
  })

  const poll = (shard: Shard): void => {
    if (shard.isBusy || shard.records.length === 0) return
    shard.isBusy = true
    const batch = shard.records.splice(0, BATCH_RECORDS[randomAt('batch', number) < 0.5 ? 'small' : 'large'])
    if (shuffled) batch.sort((a, b) => randomAt('order', numberOf(a)) - randomAt('order', numberOf(b)))
    deliver(shard, batch, 1)
  }
  const deliver = (shard: Shard, batch: readonly StreamRecord[], delivery: number): void => {
    const process = world.spawn('relay')
    const { options, seen } = watchRetries(relayOptions(world, process))
    const relay = createRelay(options)
    const end = process.clock.now() + FUNCTION_MS
    let ended = false
    const finish = (left: readonly StreamRecord[]): void => {
      if (ended) return
      ended = true
      cancel()
      if (left.length > 0 && delivery < DELIVERIES)
        return void scheduler.in(1000, () => deliver(shard, left, delivery + 1))
      shard.isBusy = false
      scheduler.in(1, () => poll(shard))
    }
    const cancel = scheduler.in(FUNCTION_MS, () =>
      process.isFrozen() ? finish(batch) : process.kill('the Lambda function timed out'),
    )
    process.onEnd(() => finish(batch))
    const context = { getRemainingTimeInMillis: () => end - process.clock.now() }
    relay({ Records: batch }, context).then(
      ({ batchItemFailures }) => {
        const failed = new Set(batchItemFailures.map(({ itemIdentifier }) => itemIdentifier))
        const first = batch.findIndex((record) => failed.has(numberOf(record)))
        checkReport(world, process, { batch, failed, seen })
        world.ended(process)
        finish(first < 0 ? [] : batch.slice(first))
      },
      (error) =>
        world.observations.violation(
          `the relay must report failed records in its response, but it threw ${String(error)}`,
        ),
    )
  }
  return {
    isIdle: () => shards.every(({ records, isBusy }) => records.length === 0 && !isBusy),
    replay: () => {
      transcript.tell('stream', `${all.length} records again`)
      for (const { shard, record } of all) shard.records.push(record)
      for (const shard of shards) poll(shard)
    },
  }
}

type Seen = { hasRetries: boolean; longestPauseSeconds: number }

/** Wraps a relay's options to record whether it queued a wake-up for a retry, and its longest circuit breaker pause. */
function watchRetries(options: RelayOptions): { readonly options: RelayOptions; readonly seen: Seen } {
  const seen = { hasRetries: false, longestPauseSeconds: 0 }
  const wakeUp: HintQueues['wakeUp'] = async (message, signal) => {
    await options.hints?.wakeUp?.(message, signal)
    seen.hasRetries ||= readHint(message.body)?.retry !== undefined
  }
  const warn = (message: string, { seconds = 30 }: Record<string, unknown>): void => {
    if (message.includes('paused')) seen.longestPauseSeconds = Math.max(seen.longestPauseSeconds, Number(seconds))
  }
  const hints = { ...options.hints, ...(options.hints?.wakeUp && { wakeUp }) }
  return { options: { ...options, hints, logger: { ...silent, warn } }, seen }
}

/**
 * Whether a record is so recent that a retry would come well before the sweeper. Both the producer's and the stream's
 * timestamp must say so.
 */
function isYoung({ dynamodb }: StreamRecord, { clock }: Process): boolean {
  const times = [Number(dynamodb?.NewImage?.due?.N) - GRACE_MS, 1000 * Number(dynamodb?.ApproximateCreationDateTime)]
  return times.every((time) => Math.abs(clock.now() - time) < 100_000)
}

/**
 * Checks a relay invocation whose sends all failed. It must stop sending, and arrange a retry by queuing a wake-up or
 * reporting batch item failures. It may leave the rows to the sweeper if every send was denied or its circuit breaker
 * opened, because retrying the stream batch would delay the other queue's events.
 */
function checkReport(
  { wire, observations, outbox, plan }: World,
  process: Process,
  {
    batch,
    failed,
    seen,
  }: { readonly batch: readonly StreamRecord[]; readonly failed: ReadonlySet<string>; readonly seen: Seen },
): void {
  const { requests, denied, answered } = wire.tried(process)
  if (requests > MAX_SILENT_REQUESTS && !answered)
    observations.violation(
      `${process.name} sent ${requests} SQS batches although all of them failed; the limit is ${MAX_SILENT_REQUESTS}`,
    )
  const hadFault = wire.met(process).some((met) => !met.endsWith('SendMessageBatch') || met.startsWith('freeze'))
  if (requests === denied || answered || failed.size > 0 || seen.hasRetries || hadFault) return
  const hasWakeUps = (plan.hints ?? 'none') !== 'none' && batch.every((record) => isYoung(record, process))
  if (seen.longestPauseSeconds > (hasWakeUps ? 1 : 0)) return
  const left = batch.filter(({ eventName, dynamodb }) => {
    const item = outbox.at(keyOf(dynamodb?.Keys as Item))
    return eventName === 'INSERT' && dynamodb?.NewImage?.region?.S === REGION && rowState(item?.shard?.S) === 'pending'
  })
  if (left.length > 0 && left.length === batch.length)
    observations.violation(
      `${process.name} failed to send any event, but neither reported a batch item failure nor queued a retry`,
    )
}

function recordOf(
  image: Item | undefined,
  {
    eventName,
    number,
    at,
    item,
  }: { eventName: 'INSERT' | 'MODIFY' | 'REMOVE'; number: number; at: number; item: Item },
): StreamRecord {
  const { pk, sk } = item
  const keys = { pk, sk } as never
  const newImage = image === undefined ? {} : { newImage: image as never }
  return streamRecord({ eventName, keys, sequence: number, createdAt: at, ...newImage }) as StreamRecord
}

function numberOf({ dynamodb }: StreamRecord): string {
  return dynamodb?.SequenceNumber ?? ''
}
