import { redrive } from '../../../src/ops/dead-letters/redrive.ts'
import { count } from './observations.ts'
import { CONSUMERS, HANDLERS } from './plan.ts'
import type { World } from './world.ts'

function connect({ spawn, dynamo, sqs }: World) {
  const process = spawn('operator')
  return { dynamo: dynamo.clientFor(process), sqs: sqs.clientFor(process), clock: process.clock }
}

/** Redrives all dead rows of the outbox table. */
export async function redriveRows(world: World): Promise<void> {
  const system = { ...connect(world), outboxTable: 'outbox', consumers: [] }
  await redrive(system, { outOfOrder: true, select: { handler: 'relay' }, by: 'me' }).catch(() => undefined)
}

/**
 * Redrives the dead letters of each consumer. If `all` is false, it selects none, and checks that the command leaves
 * the DLQ's messages visible.
 */
export async function redriveLetters(world: World, all = true): Promise<void> {
  const clients = connect(world)
  for (const { name, queue } of CONSUMERS) {
    const deadLetters = world.queue(queue.replace('.', '-dead.'))
    // Check the ledger too: a dead letter has no copy in the DLQ if that send failed.
    const hasLetters = world.ledger.items().some(({ sk }) => sk?.S?.startsWith(`! letter ${name}/`))
    if (!hasLetters && deadLetters.depth().visible + deadLetters.depth().invisible === 0) continue
    // Messages that are already invisible were received by another operator, whose process may have crashed or frozen.
    const held = deadLetters.depth().invisible
    const urls = { queueUrl: world.queue(queue).url, deadLetterQueueUrl: deadLetters.url }
    const system = { ...clients, consumers: [{ name: queue, ledgerTable: 'ledger', ...urls }] }
    await redrive(system, { select: all ? { all } : { ids: ['none'] }, by: 'me', outOfOrder: true }).catch(
      () => undefined,
    )
    if (!all && held === 0 && deadLetters.depth().invisible > 0)
      world.observations.violation(
        `${deadLetters.name}: a redrive that selected nothing left messages invisible; it must release them`,
      )
  }
}

/** Simulates a redrive in the AWS console: resends DLQ messages with a new deduplication id, and then deletes them. */
export async function redriveByHand(world: World): Promise<void> {
  for (const { queue } of CONSUMERS) {
    const deadLetters = world.queue(queue.replace('.', '-dead.'))
    for (const { body, attributes, groupId, handle = '', messageId } of deadLetters.receive(10)) {
      const again = {
        MessageBody: body,
        MessageAttributes: attributes,
        MessageGroupId: groupId ?? '',
        MessageDeduplicationId: `by-hand-${messageId}`,
      }
      await world.sqs.put(queue, { Id: '0', ...again })
      deadLetters.delete(handle)
    }
  }
}

/**
 * Resends the message of a handled event, as if from an archive. The consumer must skip it while its ledger rows are
 * valid, and handle it again if they have expired.
 */
export async function sendAgain({ observations, scheduler, sqs, ledger }: World): Promise<void> {
  const row = observations.committed.find(({ type, identity }) => type === 'one' && 'group' in identity)
  if (row === undefined || !('group' in row.identity)) return
  const at = scheduler.now()
  const entries = HANDLERS.map((handler) => ledger.get(row.id, `a/${handler}`))
  if (entries.some((entry) => entry?.status?.S !== 'done')) return
  const forgotten = entries.map((entry) => Number(entry?.expires?.N) * 1000 <= at - CLOCKS_MS)
  if (forgotten.includes(true) && forgotten.includes(false)) return
  if (forgotten[0] === true) {
    if (observations.again.has(row.id)) return
    count(observations.again, row.id)
  }
  const MessageGroupId = `shop/${row.identity.group}`
  await sqs.put('q1.fifo', { Id: '0', MessageBody: row.body, MessageGroupId, MessageDeduplicationId: `again-${at}` })
}

/** A margin that is larger than any consumer's clock skew. */
const CLOCKS_MS = 300_000
