import { type Consumer, createConsumer } from '../../../src/consumer/consumer.ts'
import type { SqsRecord } from '../../../src/consumer/queue.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { decodeBody } from '../../../src/event/codec.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/transact/create-outbox.ts'
import { consume } from '../stage/consume.ts'
import type { Process } from '../stage/process.ts'
import { REGION, silent } from '../stage/stage.ts'
import { createHandlers } from './handlers.ts'
import { CONSUMERS } from './plan.ts'
import type { World } from './world.ts'

/** A lease, and some invocations of others before its turn comes. ms */
const LONGEST_RETURN_MS = 300_000

/** A consumer and its mapping: it polls as long as the queue holds anything, in several invocations at once. */
export function startConsumers(world: World): void {
  for (const consumer of CONSUMERS) startConsumer(world, consumer)
}

type Named = { readonly name: string; readonly queue: string }

function startConsumer(world: World, named: Named): void {
  const { scheduler, plan, isCalm, breach, wire, sqs } = world
  const queue = world.queue(named.queue)
  /** What a dead process had comes back soon after its claims have lapsed, not after the queue's own long time. */
  const abandoned = new Map<string, number>()
  const checkReturn = ({ messageId }: SqsRecord): void => {
    const late = scheduler.now() - (abandoned.get(messageId) ?? scheduler.now())
    abandoned.delete(messageId)
    if (late > LONGEST_RETURN_MS)
      breach(`a message of ${named.name} comes back ${Math.round(late / 1000)} s after its process died`)
  }
  consume(world, {
    queue,
    consumerOf: (process) => consumerOf(world, process, named),
    atOnce: () => (isCalm() ? 3 : plan.concurrency),
    batch: () => (isCalm() ? 10 : plan.batch),
    onReceive: (process, records) => {
      for (const record of records) checkReturn(record)
      process.onEnd(() => {
        if (wire.met(process).some((met) => !HARMLESS.test(met) || met.endsWith('VisibilityBatch'))) return
        for (const messageId of firstOfGroups(records)) abandoned.set(messageId, scheduler.now())
      })
      // As they are now: whoever receives a message later has another handle for it.
      const bodies = new Map(records.map(({ receiptHandle, body }) => [receiptHandle, body]))
      sqs.onLost(process, (handle) => noteLost(world, process, { bodies, handle }))
    },
    onAnswer: (process) => {
      checkLeftovers(world, process)
      if (wire.isOutOfReach(process)) world.noteCrashes(process)
    },
  })
}

/** The others of a group wait for these, however long. */
function firstOfGroups(records: readonly SqsRecord[]): string[] {
  const groups = Map.groupBy(records, ({ attributes }) => attributes.MessageGroupId)
  return [...groups.values()].flatMap(([first]) => (first === undefined ? [] : [first.messageId]))
}

/** A process that answers has given back or ended all that it has claimed, unless its ledger was out of reach. */
function checkLeftovers({ ledger, books, wire, story }: World, process: Process): void {
  const troubles = wire.met(process).filter((met) => !HARMLESS.test(met))
  const hasLuck = wire.met(process).filter((met) => met === 'partial BatchExecuteStatement').length <= 1
  // A statement that was applied and called a failure is refused the next time: then the read after it is all that tells.
  const isBlind = ['partial BatchExecuteStatement', 'BatchGetItem'].every((end) =>
    wire.met(process).some((met) => met.endsWith(end)),
  )
  if (troubles.length > 0 || !hasLuck || isBlind) return
  for (const { token, status, pk, sk } of ledger.items())
    if (process.owns(token?.S ?? '') && (status?.S === 'running' || status?.S === 'alone'))
      books.breach(`${process.name} answered, and leaves ${story.nameOf(pk?.S ?? '')} ${sk?.S} ${status.S}`)
}

/** What may befall a process without its ledger being out of reach: a statement that fails is sent again. */
const HARMLESS =
  /^partial |^(dropped|lost|retried|throttled|denied|outage) (SendMessage|ChangeMessageVisibilityBatch|Effect|BatchGetItem)$/

/** The queue has told a process that a handle is no longer valid: what it has of that message it must not run. */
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
