import { decodeBody, decodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { DEDUPLICATION_MS } from '../../../src/testing/sqs/queue-state.ts'
import type { WireEntry } from '../../../src/testing/sqs/sqs-rules.ts'
import { rowOf } from '../stage/edges.ts'
import type { Accepted } from '../stage/sqs.ts'
import type { Stage } from '../stage/stage.ts'

export type RedriveRules = {
  readonly accepted: (accepted: Accepted) => void
  readonly notTaken: (entry: Pick<Accepted, 'entry' | 'by'>) => void
}

/**
 * What an operator sends back: of a group nothing after one that was not taken; no letter twice within the five minutes in
 * which the queue drops it; and in one pass nothing of an event's handler twice, however often it comes back dead.
 *
 * A letter that another command has marked as redriven is sent anew, because the first message may have been purged. Both
 * have one round, so the ledger lets only one run.
 */
export function createRedriveRules(
  stage: Pick<Stage, 'scheduler' | 'breach' | 'story' | 'ledger'>,
  fifo: boolean,
): RedriveRules {
  const { scheduler, breach, story } = stage
  /** By operator and group: the earliest that was not taken. */
  const stuck = new Map<string, number>()
  const lastSent = new Map<string, number>()
  /** By operator and work: when it was first sent in its pass. By letter: when it came into the dead-letter queue. */
  const firstSent = new Map<string, number>()
  const died = new Map<string, number>()
  /** By letter: the operators who have marked its row. */
  const marked = new Map<string, readonly (string | undefined)[]>()
  stage.ledger.onChange(({ after, by }) => {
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
    const short = `${story.nameOf(id)} for ${handlers || 'all'}`
    const first = stuck.get(`${by.name} ${entry.MessageGroupId}`)
    if (first !== undefined && sequence > first) breach(`${by.name} sent ${short} after one that was not taken`)
    const work = `${by.name} ${id} ${handlers}`
    const begun = firstSent.get(work) ?? now
    firstSent.set(work, begun)
    if ((died.get(letter) ?? 0) > begun) breach(`${by.name} sent ${short}, which had come back dead in its pass`)
    if (!isNew || !fifo) return
    const isSentAnew = marked.get(letter)?.some((name) => name !== by.name) === true
    if (!isSentAnew && now - (lastSent.get(letter) ?? Number.NEGATIVE_INFINITY) < DEDUPLICATION_MS)
      breach(`${by.name} sent ${short} twice, and its queue could not tell`)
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
