import { type Consumer, createConsumer } from '../../../src/consumer/consumer.ts'
import type { SqsRecord } from '../../../src/consumer/queue.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { decodeBody } from '../../../src/event/codec.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { consume } from '../simulator/consume.ts'
import type { Process } from '../simulator/process.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { createHandlers } from './handlers.ts'
import { CONSUMERS } from './plan.ts'
import type { World } from './world.ts'

/**
 * How soon SQS must redeliver a message after its consumer crashed. This allows for a lease and a few other batches.
 */
const LONGEST_RETURN_MS = 300_000

/** Starts both consumers, each with an event source mapping on its queue. */
export function startConsumers(world: World): void {
  for (const consumer of CONSUMERS) startConsumer(world, consumer)
}

type Named = { readonly name: string; readonly queue: string }

function startConsumer(world: World, named: Named): void {
  const { scheduler, plan, faultsAreOff, violation, wire, sqs } = world
  const queue = world.queue(named.queue)
  /**
   * Per message id, when the process that held the message crashed. The message must reappear soon after the lease
   * expires, even if the queue's visibility timeout is much longer.
   */
  const abandoned = new Map<string, number>()
  const checkReturn = ({ messageId }: SqsRecord): void => {
    const late = scheduler.now() - (abandoned.get(messageId) ?? scheduler.now())
    abandoned.delete(messageId)
    if (late > LONGEST_RETURN_MS)
      violation(
        `a message was redelivered ${Math.round(late / 1000)} s after consumer ${named.name} crashed; the limit is ${LONGEST_RETURN_MS / 1000} s`,
      )
  }
  consume(world, {
    queue,
    consumerOf: (process) => consumerOf(world, process, named),
    atOnce: () => (faultsAreOff() ? 3 : plan.concurrency),
    batch: () => (faultsAreOff() ? 10 : plan.batch),
    onReceive: (process, records) => {
      for (const record of records) checkReturn(record)
      process.onEnd(() => {
        if (wire.met(process).some((met) => !HARMLESS.test(met) || met.endsWith('VisibilityBatch'))) return
        for (const messageId of firstOfGroups(records)) abandoned.set(messageId, scheduler.now())
      })
      // Remember the receipt handles of this delivery, because a later delivery of the same message gets a new one.
      const bodies = new Map(records.map(({ receiptHandle, body }) => [receiptHandle, body]))
      sqs.onLost(process, (handle) => noteLost(world, process, { bodies, handle }))
    },
    onAnswer: (process) => {
      checkLeftovers(world, process)
      if (wire.isOutOfReach(process)) world.noteCrashes(process)
    },
  })
}

/** Returns the id of each group's first message. The later ones wait behind it, so their redelivery has no deadline. */
function firstOfGroups(records: readonly SqsRecord[]): string[] {
  const groups = Map.groupBy(records, ({ attributes }) => attributes.MessageGroupId)
  return [...groups.values()].flatMap(([first]) => (first === undefined ? [] : [first.messageId]))
}

/** Checks that a consumer has finished or released all its claims when it returns, unless faults prevented that. */
function checkLeftovers({ ledger, observations, wire, transcript }: World, process: Process): void {
  const faults = wire.met(process).filter((met) => !HARMLESS.test(met))
  const hadAtMostOnePartial = wire.met(process).filter((met) => met === 'partial BatchExecuteStatement').length <= 1
  // If a claim is applied but reported as failed, its retry fails the condition, and only a `BatchGetItem` shows who
  // owns the row. If that read fails too, the process cannot know that it has a claim.
  const isBlind = ['partial BatchExecuteStatement', 'BatchGetItem'].every((end) =>
    wire.met(process).some((met) => met.endsWith(end)),
  )
  if (faults.length > 0 || !hadAtMostOnePartial || isBlind) return
  for (const { token, status, pk, sk } of ledger.items())
    if (process.owns(token?.S ?? '') && (status?.S === 'running' || status?.S === 'alone'))
      observations.violation(
        `${process.name} returned without finishing or releasing its claim of ${transcript.nameOf(pk?.S ?? '')} for ${sk?.S} (status ${status.S})`,
      )
}

/** Matches the faults that do not stop a consumer from writing to the ledger. It retries a partly failed batch. */
const HARMLESS =
  /^partial |^(dropped|lost|retried|throttled|denied|outage) (SendMessage|ChangeMessageVisibilityBatch|Effect|BatchGetItem)$/

/** Records that SQS rejected a receipt handle, so this process must not run the message's event. */
function noteLost(
  { lost }: World,
  process: Process,
  { bodies, handle }: { readonly bodies: ReadonlyMap<string, string>; readonly handle: string },
): void {
  const body = bodies.get(handle) ?? ''
  const decoded = decodeBody(body)
  if (!decoded.ok || [...bodies.values()].filter((other) => other === body).length > 1) return
  lost.set(process, new Set([...(lost.get(process) ?? []), decoded.event.id]))
}

function consumerOf(world: World, process: Process, { name, queue }: Named): Consumer {
  const { clock } = process
  const client = world.dynamo.clientFor(process)
  const urls = { queueUrl: world.queue(queue).url, deadLetterQueueUrl: world.queue(queue.replace('.', '-dead.')).url }
  return createConsumer({
    name,
    clock,
    logger: silent,
    ledger: createLedger({ client, tableName: 'ledger', clock }),
    outbox: createOutbox({ client, tableName: 'outbox', clock, region: REGION }),
    queue: createSqsQueue({ client: world.sqs.clientFor(process), ...urls }),
    handlers: createHandlers(world, process, name),
  })
}
