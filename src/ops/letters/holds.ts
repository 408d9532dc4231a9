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

/* Parked events have no message. If the dead letter before them is closed, a command must send one. */

/**
 * The heads of holds that no dead letter blocks, in the handlers and groups of a selection. Its `failure` and `ids` do
 * not count: they describe the dead letter, which an interrupted command has closed.
 */
export function stalledHolds(
  letters: readonly DeadLetter[],
  { handler, source, group }: Selection,
): readonly DeadLetter[] {
  const heads = [...byHold(letters).values()].map(headOf)
  const scope = omitUndefined({ handler, source, group })
  return heads.filter(({ item }) => item.state !== 'dead' && isSelected(scope, item))
}

/** Only SQS knows the group of a foreign event that has none of its own. Then all such groups of the handler match. */
function groupOf({ event }: LedgerEntry): { readonly source: string; readonly group: string } | undefined {
  return event?.group === undefined ? undefined : { source: event.source, group: event.group }
}

/** Those of `heads` that are in the handler and group of one of these rows. A closed row no longer names its hold. */
export function holdsBehind(heads: readonly DeadLetter[], rows: readonly LedgerEntry[]): readonly DeadLetter[] {
  const isBehind = ({ name, item }: DeadLetter, row: LedgerEntry): boolean =>
    name === row.name &&
    item.group === row.event?.group &&
    (item.group === undefined || item.source === row.event?.source)
  return heads.filter((head) => rows.some((row) => isBehind(head, row)))
}

type Waking = {
  /** Letters that this command has closed, or found closed. */
  readonly left: readonly DeadLetter[]
  /** The rows of the events that it names, as they were before. Those that were closed may have a hold behind them. */
  readonly named?: readonly LedgerEntry[]
  /** Heads of other holds that may go on. */
  readonly stalled?: readonly DeadLetter[]
}

const CONCURRENCY = 8

/**
 * Lets held groups go on after `discard` or `forget`: sends the first remaining event of each. Returns their number. If
 * the process dies before, the events are still listed, and the same command wakes them when it runs again.
 *
 * Throws `UNAVAILABLE` if a queue refuses one, after it has tried the others.
 */
export async function wakeHolds(system: CheckedSystem, { left, named = [], stalled = [] }: Waking): Promise<number> {
  // A hold that this command has not changed may belong to a consumer of another system.
  const others = [...stalled, ...(await findStalled(system, named))].filter(({ consumer }) => consumer !== undefined)
  const holds = new Map([...others, ...left].map((letter) => [`${letter.ledger.tableName} ${letter.hold}`, letter]))
  const unsent: string[] = []
  let woken = 0
  await forEachConcurrently(holds.values(), CONCURRENCY, async ({ hold, ledger, consumer, name }) => {
    if (hold === undefined) return
    const { row, letter } = (await firstInHold(ledger, hold)) ?? {}
    // If the handler was removed, no consumer would ever empty the hold.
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

/** One query for each handler and group. Without the index it finds nothing, and listings say that it is missing. */
async function findStalled(system: CheckedSystem, named: readonly LedgerEntry[]): Promise<readonly DeadLetter[]> {
  const closed = named.filter(({ row }) => isClosed(row))
  const places = new Map(closed.map((one) => [JSON.stringify([one.ledger.tableName, one.name, groupOf(one)]), one]))
  const found: DeadLetter[] = []
  await forEachConcurrently(places.values(), CONCURRENCY, async (one) => {
    const { ledger, name: handler } = one
    const letters: DeadLetter[] = []
    for await (const entry of openEntries(ledger, { list: 'dead', handler, group: groupOf(one) }, new Set()))
      letters.push(storedLetter(system, { ...entry, ledger }))
    // The index may still show the closed row itself.
    const open = letters.filter(({ id }) => !closed.some((row) => row.id === id && row.name === handler))
    found.push(...holdsBehind(stalledHolds(open, {}), [one]))
  })
  return found
}
