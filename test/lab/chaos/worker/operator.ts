import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import type { Event } from '../../../../src/index.ts'
import { stopListed } from '../../../../src/ops/dead-letters/discard-listed.ts'
import { createResumption } from '../../../../src/ops/holds/resumption.ts'
import * as ops from '../../../../src/ops/index.ts'
import { bodyOf } from '../../../../src/table/read-row.ts'
import { eventRowKey, itemKey } from '../../../../src/table/row.ts'
import { readJournal } from '../audit/observations.ts'
import { type Act, COMMITTING, EFFECTS_TABLE, HOLDING, nameIn, QUEUES, RENAMED, TYPES, WORKER_SOURCE } from '../plan.ts'
import type { ProcessContext } from './process-context.ts'

const by = 'chaos'
const STOP_WITHIN_MS = 8000
const PAUSE_MS = 20_000

function systemOf({ dynamo, sqs, clock, outboxTable, ledgerTable, queues }: ProcessContext): ops.OutboxSystem {
  const consumers = QUEUES.map((name) => ({ name, ledgerTable, ...queues[name] }))
  return { dynamo, sqs, clock, outboxTable, consumers, workerSources: [WORKER_SOURCE] }
}

/** Redrives a part of all dead letters, messages and rows. What fails now is redriven next time. */
export async function redrive(processContext: ProcessContext, share: number): Promise<void> {
  const { trueClock, queues, note } = processContext
  const system = systemOf(processContext)
  const { items } = await ops.listDeadLetters(system)
  for (const { id, handler, attempts, queueUrl, state = 'dead' } of items) {
    const queue = QUEUES.find((name) => queues[name].deadLetterQueueUrl === queueUrl)
    if (queue !== undefined && state === 'dead')
      note({ kind: 'letter', id, handlers: handler === 'sqs' ? [] : [handler], attempts, queue })
  }
  if (share === 1) return redriveAll(system)

  // Once the old version is gone, a message for its name would wait for ten minutes.
  const ofOldName = new Set(items.flatMap(({ id, handler }) => (handler === nameIn('old', 'plain/book') ? id : [])))
  const ids = [...new Set(items.map(({ id }) => id))].filter((id) => trueClock.random() < share && !ofOldName.has(id))
  if (ids.length > 0) await ops.redrive(system, { select: { ids }, by, outOfOrder: true })
}

/**
 * Follows "Rename a handler" in docs/guides/changes.md. It discards an event that the former name has finished, but does
 * not note that. So the audit still demands its effect, and fails if the command was wrong.
 */
async function redriveAll(system: ops.OutboxSystem): Promise<void> {
  for (const handler of RENAMED) {
    const select = { handler: nameIn('old', handler) }
    await ops.redrive(system, { select, as: nameIn('new', handler), by, outOfOrder: true })
  }

  const outcomes: ops.RedriveOutcome[] = []
  await ops.redrive(system, { select: { all: true }, by, outOfOrder: true, onOutcome: (one) => outcomes.push(one) })
  for (const { id, handler: listedUnder, note = '' } of outcomes) {
    const [, handler] = /finished it\. If (\S+) does/.exec(note) ?? []
    if (handler === undefined) continue
    const options = { handler, by, reason: 'already done', onEstimate: () => true }
    await stopListed(system, { ids: [id] }, options, createResumption(), 'unfinished')
    // A worker's handlers share one dead row.
    if (listedUnder === 'worker')
      await ops.redrive(system, { select: { ids: [id], handler }, by, outOfOrder: true, force: true })
  }
}

/** The last step of "Rename a handler" in docs/guides/changes.md. */
export async function discardOldNames(processContext: ProcessContext): Promise<void> {
  for (const handler of RENAMED) {
    const select = { handler: nameIn('old', handler) }
    await ops.discard(systemOf(processContext), { select, retrying: true, by, reason: 'renamed' })
  }
}

/** Forgets or discards one event that is dead, parked or being retried. Or stops a fan-out, or pauses a handler. */
export async function intervene(processContext: ProcessContext, act: Act): Promise<void> {
  const { trueClock, note } = processContext
  const system = systemOf(processContext)
  if (act === 'stop') return stopFanOut(processContext)
  if (act === 'pause') {
    await ops.pause(system, { name: HOLDING, by })
    note({ kind: 'paused' })
    await trueClock.sleep(PAUSE_MS)
    return void (await ops.resume(system, { name: HOLDING }))
  }
  const [dead, retries] = await Promise.all([
    ops.listDeadLetters(system, { limit: 4 }),
    ops.listRetries(system, { limit: 2 }),
  ])
  const items = [...dead.items, ...retries.items]
  const item = items[Math.floor(trueClock.random() * items.length)]
  const body = item && (await readBody(processContext, item))
  if (item === undefined || body === undefined) return
  const { id } = item
  note({ kind: 'giving up', act, id, body })
  if (act === 'forget') return forget(processContext, id)
  await ops.discard(system, {
    select: { ids: [id] },
    retrying: true,
    by,
    reason: 'not needed',
    onOutcome: ({ outcome, handler }) => outcome === 'done' && note({ kind: 'discarded', id, handler }),
  })
}

/**
 * Writes an event with two effects, and stops it while relay and consumers work on it. Each commit that is missing after
 * the stop is noted as discarded, so the audit fails if it happens later.
 */
async function stopFanOut(processContext: ProcessContext): Promise<void> {
  const { dynamo, outbox, trueClock, note } = processContext
  const system = systemOf(processContext)
  const ref = { source: 'shop', key: `campaign-${trueClock.id()}` }
  const { events } = await outbox.transact({ events: [{ ...ref, type: 'step', data: { follow: true, trail: 't0' } }] })
  const root = events[0]?.id ?? ''
  await trueClock.sleep(trueClock.random() * STOP_WITHIN_MS)
  note({ kind: 'stopping', id: root })
  const { stopped } = await ops.discardRelated(system, ref, { by, reason: 'sent by mistake' })
  if (!stopped) return
  note({ kind: 'stopped', id: root })
  const { chain } = (await ops.showEvent(system, ref)) ?? {}
  for (const { id, type = '' } of chain?.events ?? [{ id: root, type: 'step' }])
    for (const handler of TYPES[type]?.handlers.filter((name) => COMMITTING.has(name)) ?? []) {
      const Key = { pk: { S: `E#${handler}#${id}` } }
      const { Item } = await dynamo.send(new GetItemCommand({ TableName: EFFECTS_TABLE, Key, ConsistentRead: true }))
      if (Item === undefined) note({ kind: 'discarded', id, handler })
    }
}

async function forget(processContext: ProcessContext, id: string): Promise<void> {
  const { row } = await ops.forget(systemOf(processContext), { id }, { by, undelivered: true, onEstimate: () => true })
  if (row === 'forgotten') processContext.note({ kind: 'forgotten', id })
}

/** Does what killed commands have left undone. */
export async function finish(processContext: ProcessContext): Promise<void> {
  await ops.resume(systemOf(processContext), { name: HOLDING })
  const lines = await readJournal(processContext.journal)
  const done = new Set(lines.flatMap((line) => (line.kind === 'forgotten' ? [line.id] : [])))
  for (const line of lines)
    if (line.kind === 'giving up' && line.act === 'forget' && !done.has(line.id)) await forget(processContext, line.id)
}

/** The audit needs the event after its row has lost it. */
async function readBody({ dynamo, outboxTable }: ProcessContext, names: object): Promise<string | undefined> {
  const Key = itemKey(eventRowKey(names as Event))
  const { Item } = await dynamo.send(new GetItemCommand({ TableName: outboxTable, Key, ConsistentRead: true }))
  return bodyOf(Item?.['body'])
}
