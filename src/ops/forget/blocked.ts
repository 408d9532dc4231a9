import { isFifo } from '../../base/queue-urls.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isActive, lastDue, messageDue, stateOf } from '../../ledger/format/state.ts'
import { listOpenInGroup } from '../../ledger/operations/list-open.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { groupRows } from '../store/dynamo-outbox-rows.ts'
import { ifIndexReadable } from '../store/open-lists.ts'
import type { CheckedSystem } from '../system.ts'
import { handlersOf } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'

/** How many of a group's newest events are searched for one that blocks it. */
const MAX_EVENTS = 5000

type Group = Parameters<typeof groupRows>[1]

type Queue = {
  readonly consumer: WiredConsumer
  readonly visibilityMs: number
  readonly hasHandler: (name: string) => boolean
}

/** The events of a group whose messages are still in the queue. `isWhole` is false if there may be more. */
type Blockers = {
  readonly events: readonly { readonly id: string; readonly sequence: number }[]
  readonly isWhole: boolean
  /** The sequence number of the newest event that the consumer has handled, or 0. */
  readonly lastHandled: number
}

/** `closed` is one of the event's closed ledger rows. */
type BlockCheck = (event: FoundEvent, closed: LedgerRow) => Promise<'blocked' | 'unknown' | 'free'>

/** Tells whether another event of the group keeps an event's message in a FIFO queue, even after it was due. */
export function createBlockCheck(system: CheckedSystem, queue: Queue): BlockCheck {
  const known = new Map<string, Blockers>()

  return async (event, closed) => {
    const { source, group, sequence = 0 } = event.names ?? closed.event ?? {}
    if (source === undefined || group === undefined || !isFifo(queue.consumer.queueUrl)) return 'free'

    const key = JSON.stringify([source, group, closed.name])
    const blockers = known.get(key) ?? (await readBlockers(system, queue, { source, group }, closed.name))
    known.set(key, blockers)

    const others = blockers.events.filter((one) => one.id !== closed.id)
    if (others.some((one) => one.sequence < sequence || mayBeRedriven(closed))) return 'blocked'
    const hasMovedOn = sequence > 0 && blockers.lastHandled > sequence && !mayBeRedriven(closed)
    return blockers.isWhole || hasMovedOn ? 'free' : 'unknown'
  }
}

/**
 * A redriven message goes to the end of its group, so a later event can block it too. Its closed row shows only that
 * the event had failed or was parked, and had no retry scheduled.
 */
const mayBeRedriven = (row: LedgerRow): boolean => row.since !== undefined && lastDue(row) <= row.changed

async function readBlockers(system: CheckedSystem, queue: Queue, group: Group, handler: string): Promise<Blockers> {
  const { ledger } = queue.consumer
  const range = { list: 'retrying', group, from: 0, limit: 10 } as const
  const listed = (await ifIndexReadable(listOpenInGroup(ledger, range), ledger, new Set())) ?? []
  const retrying = listed
    .filter(({ name }) => queue.hasHandler(name))
    .map(({ id, event }) => ({ id, sequence: event?.sequence ?? 0 }))

  const found = await searchGroup(system, queue, group, handler)
  return { ...found, events: [...retrying, ...found.events] }
}

/**
 * The GSI lacks an event that was closed while it waited for a retry, but its message blocks the group all the same.
 * It can be anywhere in the group: it may have been redriven, and the events in between may go to other queues.
 */
async function searchGroup(
  system: CheckedSystem,
  { consumer, visibilityMs }: Queue,
  group: Group,
  handler: string,
): Promise<Blockers> {
  const sequences = new Map<string, number>()
  for await (const { id, sk } of groupRows(system, group, { descending: true })) {
    sequences.set(id, Number(sk))
    if (sequences.size === MAX_EVENTS) break
  }

  const names = [...new Set([handler, ...handlersOf(consumer)])]
  const keys = [...sequences.keys()].flatMap((id) => names.map((name) => ({ id, name })))
  const isQueued = (row: LedgerRow): boolean =>
    isActive(row) ? stateOf(row) !== 'parked' : (messageDue(row) ?? 0) + visibilityMs > system.clock.now()
  const rows = (await readRows(consumer.ledger, keys)).filter((row) => row !== undefined)

  const events = rows.filter(isQueued).map(({ id }) => ({ id, sequence: sequences.get(id) ?? 0 }))
  const lastHandled = rows
    .filter((row) => stateOf(row) === 'handled')
    .reduce((last, { id }) => Math.max(last, sequences.get(id) ?? 0), 0)
  return { events, isWhole: sequences.size < MAX_EVENTS, lastHandled }
}
