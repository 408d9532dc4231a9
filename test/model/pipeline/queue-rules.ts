import { decodeBody, decodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { rowState } from '../../../src/table/row.ts'
import type { WireEntry } from '../../../src/testing/sqs/sqs-rules.ts'
import type { Table } from '../simulator/dynamo.ts'
import type { Committed, Observations } from './observations.ts'
import { CONSUMERS, HANDLERS } from './plan.ts'
import { destinationsOf, wasFirst } from './row-rules.ts'

export type Accept = { readonly queue: string; readonly entry: WireEntry; readonly isNew: boolean }

export type QueueRules = {
  readonly rows: Table
  readonly ledger: Table
  readonly observations: Observations
  readonly nameOf: (id: string) => string
}

/**
 * Checks that each queue receives only committed events that are routed to it, unchanged and in the order of their
 * group. Call `accepted` for each message that SQS accepts.
 */
export function watchQueues({ rows, observations, nameOf }: QueueRules) {
  const taken = new Set<string>()
  const has = (queue: string, deduplicationId: string): boolean => taken.has(`${queue} ${deduplicationId}`)
  const hasAny = (queue: string, id: string): boolean => taken.has(`${queue} first ${id}`)

  const accepted = ({ queue, entry, isNew }: Accept): void => {
    if (queue.includes('-dead')) return
    const decoded = decodeBody(entry.MessageBody)
    const id = decoded.ok ? decoded.event.id : ''
    taken.add(`${queue} ${entry.MessageDeduplicationId}`)
    const fault = faultOfEntry(queue, entry, id)
    if (fault !== undefined) observations.violation(`${queue} got ${nameOf(id)}: ${fault}`)
    const row = observations.committed.find(({ body }) => body === entry.MessageBody)
    const isFirst = isNew && !hasAny(queue, id) && entry.MessageAttributes?.[RERUN_ATTRIBUTE] === undefined
    if (row !== undefined && isFirst) overtaken(queue, row)
    taken.add(`${queue} first ${id}`)
  }
  const faultOfEntry = (queue: string, { MessageBody }: WireEntry, id: string): string | undefined => {
    if (!observations.committed.some((row) => row.id === id)) return 'no producer committed this event'
    const row = observations.committed.find(({ body }) => body === MessageBody)
    if (row === undefined) return 'the message body differs from the committed event'
    return destinationsOf(row).includes(queue) ? undefined : 'no route sends this event type to this queue'
  }
  const overtaken = (queue: string, later: Committed): void => {
    if (!('group' in later.identity)) return
    for (const row of observations.committed) {
      if (row.pk !== later.pk || row.sk >= later.sk || !wasFirst(observations, row, later)) continue
      const isExempt =
        observations.displaced.has(row.id) || !destinationsOf(row).includes(queue) || hasAny(queue, row.id)
      const state = rowState(rows.get(row.pk, row.sk)?.shard?.S)
      if (!isExempt && state === 'pending')
        observations.violation(
          `${queue} got ${nameOf(later.id)} before ${nameOf(row.id)}, an earlier event of the same group`,
        )
    }
  }
  return { has, hasAny, accepted }
}

/** Checks that a consumer finishes an event only after the group's earlier events in its queue are handled or dead. */
export function watchHandling({ ledger, observations, nameOf }: QueueRules): void {
  ledger.onChange(({ before, after }) => {
    if (after?.status?.S !== 'done' || before?.status?.S === 'done') return
    const id = after.pk?.S ?? ''
    const consumer = CONSUMERS.find(({ name }) => after.sk?.S?.startsWith(`${name}/`))
    const row = observations.committed.findLast((one) => one.id === id)
    if (row === undefined || consumer === undefined || !('group' in row.identity)) return
    for (const earlier of observations.committed) {
      if (earlier.pk !== row.pk || earlier.sk >= row.sk || !wasFirst(observations, earlier, row)) continue
      if (observations.displaced.has(earlier.id) || !destinationsOf(earlier).includes(consumer.queue)) continue
      const open = HANDLERS.map((handler) => `${consumer.name}/${handler}`).filter((name) => {
        const status = ledger.get(earlier.id, name)?.status?.S
        return status !== 'done' && status !== 'dead' && !observations.displaced.has(`${earlier.id} ${name}`)
      })
      if (open.length > 0)
        observations.violation(
          `${after.sk?.S} handled ${nameOf(id)} before ${open} finished ${nameOf(earlier.id)}, an earlier event of the same group`,
        )
    }
  })
}

/**
 * Checks that a DLQ message has a valid event, and names a handler with a ledger row. Returns the violation, if any.
 */
export function faultOfCopy(entry: WireEntry, ledger: Table): string | undefined {
  const rerun = decodeRerun(entry.MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
  const decoded = decodeBody(entry.MessageBody)
  if (rerun === undefined || !decoded.ok)
    return `a message sent to the DLQ lacks a valid event or ${RERUN_ATTRIBUTE} attribute, which a redrive needs`
  const [name = ''] = rerun.handlers
  const item = ledger.get(decoded.event.id, name)
  if (item === undefined)
    return `a message sent to the DLQ names the handler ${name}, which has no ledger row for the event`
  return undefined
}
