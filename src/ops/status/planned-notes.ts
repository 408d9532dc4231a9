import { commandLine } from '../command-line.ts'
import type { Concern, Notice } from '../notice.ts'
import { rateText } from '../planned-waits.ts'
import type { QueueDepth, QueueTimes } from '../store/sqs-queues.ts'
import { covers } from '../system.ts'
import { count, duration, time } from '../words.ts'
import type { PlannedWaits } from './planned.ts'
import type { StatusFacts } from './status-facts.ts'

/* A backlog that drains as planned is a note. One that has stopped, or will not end in time, is a concern. */

/** A queue, with the planned waits of its handlers. */
type Queue = QueueDepth & Partial<QueueTimes> & { readonly planned?: readonly PlannedWaits[] }

/** The gate of a rate limit gives slots this much further apart than the limit allows. */
const STEP_FACTOR = 1.05
const SAME_END_MS = 60_000

export function judgePlanned(
  { at, pauses, planned = [] }: StatusFacts,
  queues: readonly Queue[],
): { readonly concerns: readonly Concern[]; readonly notes: readonly Notice[] } {
  const concerns: Concern[] = []
  const notes: Notice[] = []
  for (const waits of planned) {
    const queue = queues.find((one) => one.planned?.includes(waits))
    if (pauses.some((pause) => covers(pause.name, waits.name)))
      notes.push({ kind: 'planned', text: `${waitText(waits)}. Nothing runs until its pause ends.` })
    else if (waits.late > 0) concerns.push(aboutLate(waits, at))
    else if (queue?.retentionMs !== undefined && waits.lastAt > at + queue.retentionMs) {
      const text = `${waitText(waits)}. The last turn is at ${time(waits.lastAt)}, but its queue keeps a message for only ${duration(queue.retentionMs)}. Raise the limit, or the last events become dead letters`
      concerns.push({ kind: 'queue', text, since: waits.since })
    } else notes.push(aboutPlan(waits, queue, at))
  }
  return { concerns, notes }
}

function waitText({ name, limit, capped, count: events }: PlannedWaits): string {
  const many = `${capped ? 'at least ' : ''}${count(events, 'event')}`
  if (limit === undefined) return `${name} is writing the pages of ${many}`
  const which = limit.name === name ? 'its rate limit' : `the rate limit ${limit.name}`
  return `${name} has ${many} waiting for a turn under ${which} (${rateText(limit)})`
}

function aboutPlan(waits: PlannedWaits, queue: Queue | undefined, now: number): Notice {
  const { limit, pages, example, lastAt, since } = waits
  const at = (end: number): string => `at about ${time(Math.max(now, end))}, in ${duration(end - now)}`
  const sentences = [`${waitText(waits)}, since ${time(since)}.`]
  if (limit !== undefined) {
    sentences.push(`The last turn is ${at(lastAt)}.`)
    // Events behind the first of their FIFO group have no turn yet, and only the queue counts them.
    const messages = queue === undefined ? 0 : queue.visible + queue.inFlight
    const end = now + (messages * limit.perSeconds * 1000 * STEP_FACTOR) / limit.runs
    if (messages > waits.count && end - lastAt > Math.max(SAME_END_MS, (lastAt - now) / 10))
      sentences.push(
        `Its queue has ${count(messages, 'message')}. If all of them need a turn with the same key, the backlog ends ${at(end)}.`,
      )
  }
  if (pages === undefined) return { kind: 'planned', text: sentences.join(' ') }
  const text = [...sentences, `This one has written ${count(pages, 'page')}:`].join(' ')
  return { kind: 'planned', text, command: commandLine('show', [example]) }
}

function aboutLate({ name, limit, late, capped, nextAt }: PlannedWaits, now: number): Concern {
  const events = `${capped ? 'at least ' : ''}${count(late, 'event')}`
  const what =
    limit === undefined
      ? `has not gone on with the pages of ${events}`
      : `has not run ${events} at their turn under the rate limit ${limit.name}`
  const text = `${name} ${what}, for ${duration(now - nextAt)}: its function is behind or does not start, or the messages are gone, as after a purge (then use \`verify\` with --repair)`
  return { kind: 'late', text, since: nextAt, command: 'doctor' }
}
