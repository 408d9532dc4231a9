import { decodeBody } from '../../../src/event/codec.ts'
import { DUE_HORIZON_MS, eventRowKey, rowState } from '../../../src/table/row.ts'
import { type Item, type ItemChange, keyOf, type Table } from '../simulator/dynamo.ts'
import type { Process } from '../simulator/process.ts'
import type { Accepted } from '../simulator/sqs.ts'
import { CONSUMERS, type Plan } from './plan.ts'

export type SendRules = {
  readonly rows: Table
  readonly plan: Plan
  readonly now: () => number
  readonly violation: (text: string) => void
  readonly nameOf: (id: string) => string
}

/** The longest time from reading a row until SQS accepts it: a minute until the send, and ten seconds in transit. */
const READ_AGE_MS = 60_000 + 10_000
/** The relay may send a row for one minute after reading it. This adds a second of tolerance. */
const OLDEST_READ_MS = 61_000
/** Up to this age of a stream record, the relay may send the row from the record without reading the table. */
const GRACE_MS = 120_000

/**
 * Checks that the relay and the sweeper make no needless sends. They must not send from a stale read, or long after the
 * row was marked as relayed or as accepted by that queue. The sweeper must not send an ungrouped row before it is due.
 */
export function watchSends({ rows, plan, now, violation, nameOf }: SendRules) {
  /** When each row was marked as accepted by a queue (`<row key> <queue>`), or as relayed (`<row key> relayed`). */
  const since = new Map<string, number>()
  const skews = Object.values(plan.skews).some((skew) => skew !== 0)
  const late = plan.faults.reduce((sum, { kind, seconds, times }) => {
    return kind === 'freeze' || kind.startsWith('slow') ? sum + seconds * times * 1000 : sum
  }, 0)

  const queues = CONSUMERS.map(({ queue }) => queue)
  /** Per process and row, the start time of the latest read that returned the row. */
  const seen = new Map<string, number>()
  const readAt = (by: Process, rowKeys: readonly string[], begun: number): void => {
    for (const key of rowKeys) seen.set(`${by.name} ${key}`, begun)
  }
  /**
   * Checks a `SendMessageBatch` when the process sends it, so that injected delays do not count against the process.
   */
  const sending = (by: Process, bodies: readonly string[]): void => {
    if (by.role !== 'relay' && by.role !== 'sweeper') return
    for (const body of bodies) {
      const row = rowOf(body)
      if (row === undefined) continue
      checkRead(by, row)
      checkAge(by, row)
    }
  }
  const checkRead = (by: Process, { key, id }: SentRow): void => {
    const age = now() - (seen.get(`${by.name} ${key}`) ?? by.born)
    if (age > OLDEST_READ_MS)
      violation(
        `${by.name} sent ${nameOf(id)} ${Math.round(age / 1000)} s after reading its row; the limit is ${OLDEST_READ_MS / 1000} s`,
      )
  }
  /** When each row was inserted. Rows that were written after a higher sequence number of their group are left out. */
  const born = new Map<string, number>()
  const highest = new Map<string, string>()
  const noteBirth = (item: Item, at: number): void => {
    const { pk, sk } = item
    if ((highest.get(pk?.S ?? '') ?? '') >= (sk?.S ?? '')) return
    highest.set(pk?.S ?? '', sk?.S ?? '')
    born.set(keyOf(item), at)
  }
  /**
   * Per relay invocation and group, `begun` has the time of the first send. `lastReads` has the time of the first read
   * that returned a row written after that send.
   */
  const begun = new Map<string, number>()
  const lastReads = new Map<string, number>()
  const looking = new Set<Process>()
  /**
   * Checks that a busy producer cannot keep a relay invocation running forever. Rows written after the invocation's
   * first send have their own stream records, so it may send such rows from one read only. An invocation that had to
   * look up a row missing from a query result is exempt.
   */
  const checkAge = (by: Process, { key, id, group }: SentRow): void => {
    if (group === undefined || by.role !== 'relay') return
    const first = begun.get(`${by.name} ${group}`) ?? now()
    begun.set(`${by.name} ${group}`, first)
    if ((born.get(key) ?? 0) <= first || looking.has(by)) return
    const read = seen.get(`${by.name} ${key}`) ?? 0
    const last = lastReads.get(`${by.name} ${group}`) ?? read
    lastReads.set(`${by.name} ${group}`, last)
    if (read > last)
      violation(
        `${by.name} kept reading and sending rows written after it began, such as ${nameOf(id)}, so it might never finish`,
      )
  }
  const changed = ({ before, after, at }: ItemChange): void => {
    const key = keyOf(after ?? before)
    if (before === undefined && after !== undefined) noteBirth(after, at)
    if (before === undefined) for (const mark of ['relayed', ...queues]) since.delete(`${key} ${mark}`)
    const isRelayed = after !== undefined && rowState(after.shard?.S) === 'relayed'
    if (before !== undefined && isRelayed) since.set(`${key} relayed`, at)
    if (before === undefined || before.redrives?.N !== after?.redrives?.N) since.delete(`${key} relayed`)
    for (const queue of after?.accepted?.SS ?? []) if (!since.has(`${key} ${queue}`)) since.set(`${key} ${queue}`, at)
  }
  const accepted = ({ queue, entry, by }: Accepted): void => {
    if (by === undefined || (by.role !== 'relay' && by.role !== 'sweeper')) return
    const row = rowOf(entry.MessageBody)
    if (row === undefined) return
    const { key, group } = row
    const short = nameOf(row.id)
    const old = (mark: string): number => now() - (since.get(`${key} ${mark}`) ?? now())
    if (old('relayed') > READ_AGE_MS + GRACE_MS + late)
      violation(`${by.name} sent ${short} again, although its row was marked as relayed minutes ago`)
    if (old(queue) > READ_AGE_MS + GRACE_MS + late)
      violation(`${by.name} sent ${short} to ${queue} again, minutes after its row recorded that the queue accepted it`)
    const due = Number(rows.at(key)?.due?.N ?? 0)
    const isInGrace = due > now() && due < now() + DUE_HORIZON_MS
    if (by.role === 'sweeper' && !skews && group === undefined && isInGrace)
      violation(`${by.name} sent ${short} before it was due; a sweeper must leave new rows to the relay`)
  }
  const looks = (by: Process): void => void looking.add(by)
  return { changed, accepted, readAt, looks, sending }
}

type SentRow = { readonly id: string; readonly key: string; readonly group: string | undefined }

function rowOf(body: string): SentRow | undefined {
  const decoded = decodeBody(body)
  if (!decoded.ok) return undefined
  const { id, group } = decoded.event
  const { pk, sk } = eventRowKey(decoded.event)
  return { id, key: `${pk}\0${sk}`, group }
}
