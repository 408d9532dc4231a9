import { decodeBody, decodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { DEDUPLICATION_MS } from '../../../src/testing/sqs/queue-state.ts'
import type { WireEntry } from '../../../src/testing/sqs/sqs-rules.ts'
import { rowOf } from '../simulator/edges.ts'
import type { Simulator } from '../simulator/simulator.ts'
import type { Accepted } from '../simulator/sqs.ts'

export type RedriveRules = {
  readonly accepted: (accepted: Accepted) => void
  readonly notTaken: (entry: Pick<Accepted, 'entry' | 'by'>) => void
}

/**
 * Checks the messages that a `redrive` command sends. After SQS fails to accept an event, the command must send no
 * later event of that group. It must not resend an event that became a dead letter again while it ran. A dead letter
 * that is sent twice within five minutes must be deduplicated by SQS.
 *
 * The exception is a dead letter that another command has marked as redriven. It is enqueued again, because the first
 * message may have been purged. Both messages have the same round, so the ledger lets only one run.
 */
export function createRedriveRules(
  simulator: Pick<Simulator, 'scheduler' | 'violation' | 'transcript' | 'ledger'>,
  fifo: boolean,
): RedriveRules {
  const { scheduler, violation, transcript } = simulator
  /** The lowest sequence number that SQS did not accept, per operator and group. */
  const stuck = new Map<string, number>()
  const lastSent = new Map<string, number>()
  /**
   * `firstSent` has when each operator first sent an event to a handler. `died` has when each dead letter entered the
   * DLQ.
   */
  const firstSent = new Map<string, number>()
  const died = new Map<string, number>()
  /** Per dead letter, the operators that have marked its ledger row as redriven. */
  const marked = new Map<string, readonly (string | undefined)[]>()
  simulator.ledger.onChange(({ after, by }) => {
    const row = rowOf(after)
    if (row === undefined || stateOf(row) !== 'redriven') return
    const letter = `${row.id} ${row.name} ${row.round + 1}`
    marked.set(letter, [...(marked.get(letter) ?? []), by?.name])
  })

  const notTaken: RedriveRules['notTaken'] = ({ entry, by }) => {
    if (by?.role !== 'operator' || !fifo) return
    const key = `${by.name} ${entry.MessageGroupId}`
    stuck.set(key, Math.min(stuck.get(key) ?? Number.POSITIVE_INFINITY, letterOf(entry).sequence))
  }
  const accepted: RedriveRules['accepted'] = ({ queue, entry, by, isNew }) => {
    const { id, handlers, round, sequence } = letterOf(entry)
    const now = scheduler.now()
    const letter = `${id} ${handlers} ${round}`
    if (queue.includes('-dead')) died.set(letter, now)
    if (by?.role !== 'operator') return
    const short = `${transcript.nameOf(id)} for ${handlers || 'all'}`
    const first = stuck.get(`${by.name} ${entry.MessageGroupId}`)
    if (first !== undefined && sequence > first)
      violation(`${by.name} sent ${short}, although SQS had not accepted an earlier event of the group`)
    const work = `${by.name} ${id} ${handlers}`
    const begun = firstSent.get(work) ?? now
    firstSent.set(work, begun)
    if ((died.get(letter) ?? 0) > begun)
      violation(`${by.name} sent ${short} again after it failed during the same redrive, which could loop forever`)
    if (!isNew || !fifo) return
    const isSentAnew = marked.get(letter)?.some((name) => name !== by.name) === true
    if (!isSentAnew && now - (lastSent.get(letter) ?? Number.NEGATIVE_INFINITY) < DEDUPLICATION_MS)
      violation(
        `${by.name} sent ${short} again within five minutes under a new deduplication id, so SQS enqueued it twice`,
      )
    lastSent.set(letter, now)
  }
  return { accepted, notTaken }
}

function letterOf({ MessageBody, MessageAttributes }: WireEntry) {
  const decoded = decodeBody(MessageBody)
  const rerun = decodeRerun(MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
  const { id = '', sequence = 0 } = decoded.ok ? decoded.event : {}
  return { id, sequence, handlers: rerun?.handlers.join() ?? '', round: rerun?.round ?? 0 }
}
