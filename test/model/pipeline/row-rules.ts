import { GRACE_MS, rowNames, rowState } from '../../../src/table/row.ts'
import type { Item, Table } from '../simulator/dynamo.ts'
import { type Committed, committedOf, type Observations } from './observations.ts'
import { ROUTES } from './plan.ts'

/** The allowed TTL of a relayed row: 21 days, with a margin for clock skew. */
const KEEP_SECONDS = { min: 86_400 * 20.9, max: 86_400 * 21.1 }

export type Broker = {
  /** Whether the queue has accepted a message with this deduplication id. Each redrive of an event has a new one. */
  readonly has: (queue: string, deduplicationId: string) => boolean
  readonly refuses: (queue: string, body: string) => boolean
}

type Move = {
  readonly at: number
  readonly before: Item
  readonly after: Item
  readonly row: Committed
  readonly destinations: readonly string[]
}

/**
 * Records each committed event, and checks every change of an outbox row against this state machine:
 *
 *     absent ─▶ pending ─▶ relayed ─(expiry)─▶ absent
 *                 ▲  └───▶ dead
 *                 └── redrive ┘
 */
export function watchRows(table: Table, observations: Observations, broker: Broker): void {
  const names = (row: Committed): string => `${row.pk} ${Number(row.sk) || ''}`
  const wrong = (row: Committed, text: string): void => observations.violation(`outbox row ${names(row)}: ${text}`)

  table.onChange(({ before, after, at }) => {
    const item = after ?? before
    const row = item === undefined ? undefined : committedOf(item, at)
    if (item === undefined || row === undefined || rowNames(row) === undefined) return
    if (before === undefined) return inserted(row, item)
    if (after === undefined)
      return rowState(before.shard?.S) === 'relayed'
        ? undefined
        : wrong(row, 'deleted before it was relayed, so its event is lost')
    const move = { at, before, after, row, destinations: destinationsOf(row) }
    moved(move, `${rowState(before.shard?.S)} → ${rowState(after.shard?.S)}`)
  })

  const inserted = (row: Committed, item: Item): void => {
    if (
      rowState(item.shard?.S) !== 'pending' ||
      Number(item.due?.N) !== row.created + GRACE_MS ||
      item.expires !== undefined
    )
      wrong(row, 'a new row must be pending, be due for the sweeper after the grace period, and have no TTL')
    if ('group' in row.identity && observations.committed.some(({ pk, sk }) => pk === row.pk && sk === row.sk))
      wrong(row, 'its sequence number was already used by an earlier event of the group')
    // An event that is written after a higher sequence number of its group is exempt from the order checks.
    if (observations.committed.some(({ pk, sk }) => pk === row.pk && sk > row.sk)) observations.displaced.add(row.id)
    observations.committed.push(row)
  }
  const moved = (move: Move, transition: string): void => {
    const { row, before, after } = move
    if (['id', 'body', 'type', 'region'].some((name) => before[name]?.S !== after[name]?.S))
      wrong(row, 'an update changed its id, body, type or region, which must never change')
    const check = checks[transition]
    if (check === undefined) wrong(row, `the state change ${transition} is not allowed`)
    check?.(move)
  }
  const relayed = ({ row, before, after, destinations, at }: Move): void => {
    const seconds = Number(after.expires?.N) - at / 1000
    if (!(seconds > KEEP_SECONDS.min && seconds < KEEP_SECONDS.max))
      wrong(row, `marked as relayed with a TTL of ${seconds} s; expected 21 days`)
    if (before.redrives?.N !== after.redrives?.N)
      wrong(row, 'marking it as relayed changed its redrive count, which only a redrive may do')
    for (const queue of missing(before, row, destinations))
      wrong(row, `marked as relayed, but ${queue} has not accepted it`)
    for (const earlier of earlierPending(row)) {
      const left = missing(earlier, committed(earlier), destinationsOf(committed(earlier)))
      if (left.length > 0)
        wrong(
          row,
          `marked as relayed before the group's earlier row ${names(committed(earlier))}, which ${left} has not accepted`,
        )
    }
  }
  const died = ({ row, before, after, destinations }: Move): void => {
    observations.displaced.add(row.id)
    if (after.expires !== undefined) wrong(row, 'marked as dead with a TTL, so it could be deleted before a redrive')
    if (after.failure?.S === undefined) wrong(row, 'marked as dead without a reason in its failure attribute')
    const malformed = before.body?.S === ''
    const refusing = destinations.filter((queue) => broker.refuses(queue, row.body))
    if (!malformed && refusing.length === 0) wrong(row, 'marked as dead, although it is valid and no queue rejects it')
    const others = missing(before, row, destinations).filter((queue) => !refusing.includes(queue))
    if (!malformed && others.length > 0)
      wrong(row, `marked as dead before it was delivered to ${others}, which does not reject it`)
    const took = destinations.filter((queue) => !refusing.includes(queue) && broker.has(queue, roundOf(before, row)))
    const forgotten = took.filter((queue) => !after.accepted?.SS?.includes(queue))
    if (forgotten.length > 0)
      wrong(row, `marked as dead without recording that ${forgotten} accepted it, so a redrive would duplicate it`)
    for (const earlier of earlierPending(row))
      wrong(row, `marked as dead while the group's earlier row ${names(committed(earlier))} is still pending`)
  }
  const redriven = ({ row, before, after }: Move): void => {
    if (Number(after.redrives?.N) !== Number(before.redrives?.N ?? 0) + 1)
      wrong(row, 'redriven without adding 1 to its redrive count, so SQS could drop it as a duplicate')
    if (after.expires !== undefined) wrong(row, 'redriven with a TTL, so it could be deleted before it is sent')
    if (!sameSet(before.accepted?.SS, after.accepted?.SS))
      wrong(row, 'a redrive must keep the list of queues that have accepted the event, but changed it')
  }
  const noted = ({ row, before, after, destinations }: Move): void => {
    for (const queue of after.refused?.SS ?? []) {
      // A rejected event will become a dead letter, so it is exempt from the order checks.
      observations.displaced.add(row.id)
      if (!broker.refuses(queue, row.body))
        wrong(row, `records a rejection by ${queue}, but that queue does not reject this event`)
    }
    const taken = (after.accepted?.SS ?? []).filter((name) => !before.accepted?.SS?.includes(name))
    if ((before.accepted?.SS ?? []).some((name) => !after.accepted?.SS?.includes(name)))
      wrong(row, 'a queue was removed from its accepted attribute, so that queue would get the event again')
    for (const queue of taken)
      if (!destinations.includes(queue) || !broker.has(queue, roundOf(before, row)))
        wrong(row, `records that ${queue} accepted the event, but that queue has not`)
  }

  const checks: Readonly<Record<string, (move: Move) => void>> = {
    'pending → relayed': relayed,
    'pending → dead': died,
    'dead → pending': redriven,
    'pending → pending': noted,
  }
  const committed = (item: Item): Committed => committedOf(item, 0) as Committed
  const missing = (item: Item, row: Committed, destinations: readonly string[]): string[] =>
    destinations.filter((queue) => !item.accepted?.SS?.includes(queue) && !broker.has(queue, roundOf(item, row)))
  /**
   * Returns the pending rows of the group that must be sent before `row`: those that were committed earlier, have a
   * lower sequence number, and were never redriven.
   */
  const earlierPending = (row: Committed): Item[] =>
    observations.committed
      .filter((other) => other.pk === row.pk && other.sk < row.sk && wasFirst(observations, other, row))
      .filter(({ id }) => !observations.displaced.has(id))
      .flatMap(({ pk, sk }): Item[] => {
        const item = table.get(pk, sk)
        return item === undefined ? [] : [item]
      })
      .filter((item) => rowState(item.shard?.S) === 'pending' && item.redrives === undefined)
}

export function wasFirst({ committed }: Observations, earlier: Committed, later: Committed): boolean {
  const own = committed.findIndex(({ id }) => id === later.id)
  return committed.findIndex(({ id }) => id === earlier.id) < (own < 0 ? committed.length : own)
}

export function destinationsOf({ type }: Pick<Committed, 'type'>): readonly string[] {
  return ROUTES[type] ?? []
}

/** Returns the SQS deduplication id of a row: the event id, plus the redrive count if it was redriven. */
function roundOf({ redrives }: Item, { id }: Committed): string {
  return redrives === undefined ? id : `${id}-r${redrives.N}`
}

function sameSet(a: readonly string[] | undefined, b: readonly string[] | undefined): boolean {
  return [...(a ?? [])].sort().join() === [...(b ?? [])].sort().join()
}
