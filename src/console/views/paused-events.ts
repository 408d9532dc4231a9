import { stateNameOfRow } from '../../ops/planned-waits.ts'
import { type NameInHandler, stateNameInOutbox } from '../../ops/state-names.ts'
import type { InternalStatus } from '../../ops/status/status.ts'
import type { PartialEventNames } from '../../ops/stored-messages/dead-item.ts'
import { type CheckedSystem, consumerPart, selectsHandler } from '../../ops/system.ts'
import { matchConsumer } from '../../ops/wiring/consumer-of.ts'
import type { DevTools } from './api.ts'
import { lineOf, readLocalTables } from './local-events.ts'
import type { PausedCount, PausedEvents } from './paused-text.ts'
import { unstartedHandlers } from './timeline-event.ts'

/*
 * How many events wait for a pause to end? Those that a paused handler has yet to run, also after a failure or a redrive,
 * and those behind them in their groups. The *unstarted* ones have no ledger row, so `status` does not count them.
 *
 *   1. The upper bound is the messages in the consumer's queue, and the parked events of the groups that wait for the pause.
 *      If the pause covers the whole consumer, and no message is a redrive, that is the count.
 *   2. Under `dev`, the local tables say which events wait.
 *   3. A worker has no queue, so its count is unknown.
 */

type Status = Pick<InternalStatus, 'pauses' | 'consumers' | 'handlers' | 'planned' | 'holds'>
type Counts = Record<'all' | 'unstarted', PausedCount>

/** One event in one handler. */
type Delivery = PartialEventNames & { readonly id: string; readonly handler: string; readonly state: NameInHandler }

const IN_QUEUE: readonly NameInHandler[] = ['not started', 'redriven', 'retrying', 'waiting']

/** Returns undefined if nothing is paused. */
export async function countPausedEvents(
  system: CheckedSystem,
  status: Status,
  dev: DevTools | undefined,
): Promise<PausedEvents | undefined> {
  const { pauses } = status
  if (pauses.length === 0) return undefined

  const deliveries = dev && (await readDeliveries(system, dev))
  const count = (some: Status['pauses']): Counts => {
    const paused = some.flatMap(({ name, heirs = [] }) => [name, ...heirs])
    const { all, unstarted } = countQueued(system, status, paused)
    if (deliveries === undefined || all.bound === 'at-least') return { all, unstarted }

    const waiting = findWaiting(deliveries, status, paused)
    // A handler that was added later has not started the older events either, but their messages are gone.
    const countOf = (some: readonly Delivery[]): PausedCount => ({
      count: Math.min(new Set(some.map(({ id }) => id)).size, all.count),
    })
    return { all: countOf(waiting), unstarted: countOf(waiting.filter(({ state }) => state === 'not started')) }
  }

  const byPause = Object.fromEntries(pauses.map((pause) => [pause.name, count([pause]).all]))
  return { unstarted: count(pauses).unstarted, byPause }
}

const isPaused = (handler: string, paused: readonly string[]): boolean =>
  paused.some((name) => selectsHandler(name, handler))

const holdsOf = ({ holds }: Status, paused: readonly string[]): Status['holds'] =>
  holds.filter(({ pause, handler }) => pause !== undefined && (paused.includes(pause) || isPaused(handler, paused)))

/** Rules 1 and 3. */
function countQueued(system: CheckedSystem, status: Status, paused: readonly string[]): Counts {
  const { consumers, handlers, planned = [] } = status
  const queuesOf = (name: string): readonly string[] =>
    matchConsumer(system.consumers, { name }).consumers.map(({ queueUrl }) => queueUrl)
  const urls = paused.flatMap(queuesOf)
  const queues = consumers.map(({ queue }) => queue).filter(({ queueUrl }) => urls.includes(queueUrl))
  const messages = queues.reduce((sum, { visible, inFlight }) => sum + visible + inFlight, 0)

  const started = [...handlers.map(({ name, retrying, waiting }) => ({ name, count: retrying + waiting })), ...planned]
    .filter(({ name }) => queuesOf(name).some((url) => urls.includes(url)))
    .reduce((sum, { count }) => sum + count, 0)
  const holds = holdsOf(status, paused)
  const parked = holds.reduce((sum, hold) => sum + hold.parked, 0)
  // The consumer parks a redriven event again, but keeps its message until the group can go on.
  const unparked = Math.max(0, messages - holds.filter(({ state }) => state === 'parked').length)

  const isUnknown = paused.some((name) => queuesOf(name).length === 0) || queues.some(({ unread }) => unread)
  // An event has one message for each handler to which it was redriven.
  const hasRedrives = holds.length > 0 || handlers.some((one) => one.paused && isPaused(one.name, paused))
  const mayBeFewer = hasRedrives || paused.some((name) => name.includes('/'))
  const bounded = (count: number): PausedCount => {
    if (isUnknown) return { count, bound: 'at-least' }
    return count > 0 && mayBeFewer ? { count, bound: 'at-most' } : { count }
  }
  return { all: bounded(unparked + parked), unstarted: bounded(Math.max(0, unparked - started)) }
}

/** Rule 2. */
function findWaiting(deliveries: readonly Delivery[], status: Status, paused: readonly string[]): readonly Delivery[] {
  const groupOf = ({ handler, source, group, id }: Omit<Delivery, 'state'>): string =>
    JSON.stringify([consumerPart(handler), source, group ?? id])
  const held = new Set(holdsOf(status, paused).map(groupOf))
  // A redrive to another handler runs at once, unless a message that waits for the pause is ahead of it.
  const waits = ({ handler, state }: Delivery): boolean =>
    IN_QUEUE.includes(state) && isPaused(handler, state === 'redriven' ? paused.map(consumerPart) : paused)

  return [...Map.groupBy(deliveries, groupOf)].flatMap(([group, all]) => {
    const own = all.filter(waits)
    const first = own.reduce((least, { sequence = 0 }) => Math.min(least, sequence), Number.POSITIVE_INFINITY)
    const behind = all.filter(({ state, sequence = 0 }) =>
      state === 'parked' ? held.has(group) : state === 'not started' && (held.has(group) || sequence > first),
    )
    return [...own, ...behind]
  })
}

async function readDeliveries(system: CheckedSystem, dev: DevTools): Promise<readonly Delivery[]> {
  const { rows, ledgerRows } = await readLocalTables(system)
  const started = Map.groupBy(ledgerRows, ({ id }) => id)
  const files = dev.files()

  return rows
    .filter((row) => stateNameInOutbox(row) === 'relayed')
    .flatMap((row): readonly Delivery[] => {
      const own = started.get(row.id) ?? []
      const event = lineOf(row)
      return [
        ...own.map((one) => ({ ...event, handler: one.name, state: stateNameOfRow(one) })),
        ...unstartedHandlers(files, row.type, own).map((handler) => ({
          ...event,
          handler,
          state: 'not started' as const,
        })),
      ]
    })
}
