import { errorName, OutboxError } from '../../base/errors.ts'
import { holdsAmong } from '../../base/held-group.ts'
import { omitUndefined } from '../../base/members.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { isClosed, isGivenUp } from '../../ledger/format/state.ts'
import { trimHold } from '../../ledger/operations/change-ledger-entry.ts'
import { type HeldEvent, unfinishedInHold } from '../../ledger/store/hold-pages.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { isSelected, type Selection } from '../selection.ts'
import { queueName, sendToQueue } from '../store/sqs-queues.ts'
import { attributeWarnings, messageFromLetter } from '../stored-messages/send-again.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, type ConsumerResources, consumerPart, ledgers } from '../system.ts'
import { namesakesOf, receiverOf } from '../wiring/namesakes.ts'
import { listHolds, listHoldsAround } from './list-holds.ts'
import { holdKey, type Resumption } from './resumption.ts'

/*
 * Resumes groups that were blocked by a dead letter. The events waiting behind it (parked events) are stored in the
 * ledger and are no longer in SQS. So a command that removes the dead letter must send the first of them back to the
 * queue.
 */

/**
 * Finds groups whose events are still waiting behind a dead letter that no longer exists, for example after an
 * interrupted `discard`. Returns the first waiting event of each group. The selection's `failure`, `type` and `ids`
 * filters are ignored, because they could match only the dead letter that is gone.
 */
export function stalledHolds(
  letters: readonly DeadLetter[],
  { handler, source, group }: Selection,
): readonly DeadLetter[] {
  const heads = holdsAmong(letters).map(({ head }) => head)
  // The removed dead letter may have belonged to another handler than the event that is first now.
  const scope = omitUndefined({ handler: handler && [handler].flat().map(consumerPart), source, group })
  return heads.filter(({ item }) => item.state !== 'dead' && isSelected(scope, item))
}

/** Like {@link stalledHolds}, for one group in all ledgers. */
export async function stalledInGroup(
  system: CheckedSystem,
  { source, group }: { readonly source: string; readonly group: string },
): Promise<readonly DeadLetter[]> {
  const holds = await Promise.all(
    ledgers(system).map((ledger) => listHolds(system, ledger, { group: { source, group } })),
  )
  const letters = holds.flat().flatMap(({ members }) => members)
  return stalledHolds(letters, { source, group })
}

/**
 * `heads` has the first waiting event of each blocked group. Returns those that may have been waiting behind one of the
 * ledger rows in `rows`. They are matched by handler and group, because a row loses its direct link to the waiting
 * events when it is discarded, erased or moved.
 */
export function holdsBehind(heads: readonly DeadLetter[], rows: readonly LedgerEntry[]): readonly DeadLetter[] {
  const isBehind = ({ name, item }: DeadLetter, row: LedgerEntry): boolean =>
    consumerPart(name) === consumerPart(row.name) &&
    item.group === row.event?.group &&
    (item.group === undefined || item.source === row.event?.source)
  return heads.filter((head) => rows.some((row) => isBehind(head, row)))
}

type ResumeHoldsOptions = {
  readonly resumption: Resumption
  /** Gets a warning if a message loses an attribute. */
  readonly warnings?: Set<string>
  /**
   * The events that this command or an earlier one has discarded or erased. Each was a dead letter, or was waiting
   * behind one.
   */
  readonly left: readonly DeadLetter[]
  /**
   * The ledger rows of the requested events, as read before this command changed them. An earlier, interrupted command
   * may have discarded or erased one of these events without resuming its group.
   */
  readonly named?: readonly LedgerEntry[]
  /**
   * More groups to resume, each given by its first waiting event. The dead letters that blocked them are already gone.
   */
  readonly stalled?: readonly DeadLetter[]
  /** Events that the command should have removed, but has not. Their groups are not resumed, or they would run. */
  readonly unremoved?: readonly DeadLetter[]
}

const CONCURRENCY = 8

/**
 * Resumes the groups that were blocked by a dead letter that `discard` or `forget` has removed. It sends the first
 * waiting (parked) event of each group to the queue. If the process crashes first, the waiting events stay listed, and
 * repeating the command resumes them.
 *
 * After an error, it tries the other groups unless AWS has stopped responding, and then throws the first error. That is
 * `UNAVAILABLE` if a queue rejects a message.
 */
export async function resumeHolds(
  system: CheckedSystem,
  { resumption, left, named = [], stalled = [], unremoved = [], warnings }: ResumeHoldsOptions,
): Promise<void> {
  const errors: unknown[] = []
  resumption.begin(left)

  // Also resume groups whose dead letter an earlier command removed without resuming them. Leave out those with an
  // unknown consumer, because they may belong to another system that shares the ledger.
  const found = await findStalled(system, named).catch((error: unknown) => void errors.push(error))
  const others = [...stalled, ...(found ?? [])].filter(({ consumer }) => consumer !== undefined)
  resumption.begin([...others, ...left])

  const blocked = new Set(unremoved.filter(({ item }) => item.state === 'parked').map(holdKey))
  let unanswered = 0
  await forEachConcurrently(resumption.remaining(), CONCURRENCY, async (letter) => {
    if (unanswered >= CONCURRENCY || blocked.has(holdKey(letter))) return
    try {
      resumption.finish(letter, await wakeHold(system, letter, warnings))
      unanswered = 0
    } catch (error) {
      errors.push(error)
      if (['TimeoutError', 'AbortError'].includes(errorName(error))) unanswered += 1
    }
  })

  resumption.end()
  if (errors.length > 0) throw errors[0]
}

/** Whether some handlers of this event's hold may have moved to another consumer. */
export function mayBeSplit({ consumers }: CheckedSystem, { hold, consumer }: DeadLetter): boolean {
  return hold !== undefined && consumer !== undefined && namesakesOf(consumers, consumer).length > 0
}

/**
 * Sends the first event of a hold to its queue. If its handlers are in several consumers by now, each of them gets its
 * own first event. Returns false if the hold is empty, or begins with a dead letter.
 */
async function wakeHold(
  system: CheckedSystem,
  member: DeadLetter,
  warnings: ResumeHoldsOptions['warnings'],
): Promise<boolean> {
  const { hold = '', ledger, consumer: origin } = member
  const isSplit = mayBeSplit(system, member)
  const firsts = new Map<ConsumerResources | undefined, HeldEvent>()
  for await (const held of unfinishedInHold(ledger, hold)) {
    const consumer = origin && receiverOf(system.consumers, origin, held.name, held.row?.event?.type)
    if (!firsts.has(consumer)) firsts.set(consumer, held)
    if (!isSplit) break
  }
  // No event of this group is waiting anymore, so clean up the ledger's list of its waiting events. A consumer
  // normally does that, but never will if the handler was removed.
  if (firsts.size === 0) await trimHold(ledger, hold)

  let wasWoken = false
  for (const [consumer, { row, letter }] of firsts) {
    if (row === undefined || isGivenUp(row)) continue

    const rerun = { round: row.round, handlers: [row.name], attempts: row.attempts, id: row.id }
    const { queueUrl = row.queue ?? '' } = consumer ?? {}
    const message = messageFromLetter(letter, rerun, queueUrl, system.clock.id())
    for (const warning of attributeWarnings(letter, message)) warnings?.add(warning)

    wasWoken = consumer !== undefined && (await sendToQueue({ ...consumer, client: system.sqs }, [message])).length > 0
    if (!wasWoken)
      throw new OutboxError(
        'UNAVAILABLE',
        `A group of ${row.name} can go on, but its next event was not sent to queue ${queueName(queueUrl)}. Redrive its parked events.`,
      )
  }
  return wasWoken
}

/**
 * Finds groups whose events are still waiting behind one of the `named` ledger rows, although that row was already
 * discarded, erased or moved. Takes one GSI query per handler and group. If the GSI is missing, the result is empty.
 * The commands that list dead letters warn about that.
 */
async function findStalled(system: CheckedSystem, named: readonly LedgerEntry[]): Promise<readonly DeadLetter[]> {
  const closed = named.filter(({ row }) => isClosed(row))
  const placeOf = ({ ledger, name, event }: LedgerEntry): string =>
    JSON.stringify([ledger.tableName, name, event?.group && [event.source, event.group]])
  const places = new Map(closed.map((one) => [placeOf(one), one]))

  const found: DeadLetter[] = []
  await forEachConcurrently(places.values(), CONCURRENCY, async (one) => {
    const letters = (await listHoldsAround(system, one)).flatMap(({ members }) => members)
    // Exclude the resolved rows themselves, which the eventually consistent GSI may still return.
    const open = letters.filter(({ id, name }) => !closed.some((row) => row.id === id && row.name === name))
    found.push(...holdsBehind(stalledHolds(open, {}), [one]))
  })

  return found
}
