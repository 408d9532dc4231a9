import { OutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { trimHold } from '../../ledger/change-ledger-entry.ts'
import { firstInHold } from '../../ledger/dynamo-reads.ts'
import type { LedgerEntry } from '../../ledger/ledger-entries.ts'
import { isClosed, isGivenUp } from '../../ledger/state.ts'
import { isSelected, type Selection } from '../selection.ts'
import { openEntries } from '../store/open-lists.ts'
import { queueName, send } from '../store/sqs-queues.ts'
import type { CheckedSystem } from '../system.ts'
import { messageFromLetter } from './send-again.ts'
import { byHold, type DeadLetter, headOf, storedLetter } from './stored-letters.ts'

/*
 * Parked events have no SQS message to trigger them. So a command that removes the dead letter blocking them must send
 * one.
 */

/**
 * Finds groups whose events are still parked although the dead letter that blocked them is gone, as after an
 * interrupted command. Returns the first event of each. The `failure` and `ids` filters are ignored, because they
 * describe that dead letter.
 */
export function stalledHolds(
  letters: readonly DeadLetter[],
  { handler, source, group }: Selection,
): readonly DeadLetter[] {
  const heads = [...byHold(letters).values()].map(headOf)
  const scope = omitUndefined({ handler, source, group })
  return heads.filter(({ item }) => item.state !== 'dead' && isSelected(scope, item))
}

/**
 * Returns the event's source and group. Returns undefined for another program's event that has only an SQS message
 * group, in which case the caller searches all of the handler's groups.
 */
function groupOf({ event }: LedgerEntry): { readonly source: string; readonly group: string } | undefined {
  return event?.group === undefined ? undefined : { source: event.source, group: event.group }
}

/**
 * Returns the `heads` (the first events of held groups) that may have been waiting behind one of `rows`. It compares
 * handler and group, because a row loses its link to the held group when it is discarded, erased or moved.
 */
export function holdsBehind(heads: readonly DeadLetter[], rows: readonly LedgerEntry[]): readonly DeadLetter[] {
  const isBehind = ({ name, item }: DeadLetter, row: LedgerEntry): boolean =>
    name === row.name &&
    item.group === row.event?.group &&
    (item.group === undefined || item.source === row.event?.source)
  return heads.filter((head) => rows.some((row) => isBehind(head, row)))
}

type Waking = {
  /** The dead or parked events that are now discarded or erased, whether by this command or an earlier one. */
  readonly left: readonly DeadLetter[]
  /**
   * The ledger rows of the requested events, as read before this command. An interrupted run may have discarded or
   * erased one without resuming the events parked behind it.
   */
  readonly named?: readonly LedgerEntry[]
  /** The first events of other held groups that are no longer blocked. */
  readonly stalled?: readonly DeadLetter[]
}

const CONCURRENCY = 8

/**
 * Resumes held groups after `discard` or `forget`, by sending the first parked event of each to the queue. Returns the
 * number of groups resumed. If the process crashes first, the parked events stay listed, and repeating the command
 * resumes them.
 *
 * If a queue rejects a message, throws `UNAVAILABLE` after trying the other groups.
 */
export async function wakeHolds(system: CheckedSystem, { left, named = [], stalled = [] }: Waking): Promise<number> {
  // Also resume groups that an earlier command left stalled. Skip those with an unknown consumer, because they may
  // belong to another system.
  const others = [...stalled, ...(await findStalled(system, named))].filter(({ consumer }) => consumer !== undefined)
  const holds = new Map([...others, ...left].map((letter) => [`${letter.ledger.tableName} ${letter.hold}`, letter]))
  const unsent: string[] = []
  let woken = 0
  await forEachConcurrently(holds.values(), CONCURRENCY, async ({ hold, ledger, consumer, name }) => {
    if (hold === undefined) return
    const { row, letter } = (await firstInHold(ledger, hold)) ?? {}
    // No parked event is left, so clean up the group's list here. If the handler was removed, no consumer would ever do
    // it.
    if (letter === undefined) return trimHold(ledger, hold)
    if (row === undefined || isGivenUp(row)) return
    const rerun = { round: row.round, handlers: [row.name], attempts: row.attempts, id: row.id }
    const { queueUrl = row.queue ?? '' } = consumer ?? {}
    const message = messageFromLetter(letter, rerun, queueUrl, system.clock.id())
    if (consumer !== undefined && (await send({ ...consumer, client: system.sqs }, [message])).length > 0) woken += 1
    else unsent.push(`A group of ${name} can go on, but its next event was not sent to queue ${queueName(queueUrl)}.`)
  })
  if (unsent.length > 0) throw new OutboxError('UNAVAILABLE', `${unsent[0]} Redrive its parked events.`)
  return woken
}

/**
 * Finds groups that are still parked behind one of the `named` rows, although that row is already resolved. Takes one
 * GSI query per handler and group. A missing GSI gives an empty result, and is reported by the listing commands.
 */
async function findStalled(system: CheckedSystem, named: readonly LedgerEntry[]): Promise<readonly DeadLetter[]> {
  const closed = named.filter(({ row }) => isClosed(row))
  const places = new Map(closed.map((one) => [JSON.stringify([one.ledger.tableName, one.name, groupOf(one)]), one]))
  const found: DeadLetter[] = []
  await forEachConcurrently(places.values(), CONCURRENCY, async (one) => {
    const { ledger, name: handler } = one
    const letters: DeadLetter[] = []
    for await (const entry of openEntries(ledger, { list: 'dead', handler, group: groupOf(one) }, new Set()))
      letters.push(storedLetter(system, { ...entry, ledger }))
    // Exclude the resolved rows themselves, which the eventually consistent GSI may still return.
    const open = letters.filter(({ id }) => !closed.some((row) => row.id === id && row.name === handler))
    found.push(...holdsBehind(stalledHolds(open, {}), [one]))
  })
  return found
}
