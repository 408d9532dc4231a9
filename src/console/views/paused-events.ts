import { stateNameInOutbox } from '../../ops/state-names.ts'
import type { InternalStatus } from '../../ops/status/status.ts'
import { type CheckedSystem, selectsHandler } from '../../ops/system.ts'
import { matchConsumer } from '../../ops/wiring/consumer-of.ts'
import type { DevTools } from './api.ts'
import { readLocalTables } from './local-events.ts'
import type { PausedCount, PausedEvents } from './paused-text.ts'
import { awaitedHandlers } from './timeline-event.ts'

/*
 * How many events wait for a pause to end? They have no ledger row, so `status` does not count them.
 *
 *   1. The upper bound is the messages in the consumer's queue, except those that are counted as retrying or waiting.
 *      If the pause covers the whole consumer, that is the count.
 *   2. Under `dev`, the local tables say which of the sent events the paused handlers have not started.
 *   3. A worker has no queue, so its count is unknown.
 */

type Status = Pick<InternalStatus, 'pauses' | 'consumers' | 'handlers' | 'planned'>

/** Returns undefined if nothing is paused. */
export async function countPausedEvents(
  system: CheckedSystem,
  status: Status,
  dev: DevTools | undefined,
): Promise<PausedEvents | undefined> {
  const names = status.pauses.map(({ name }) => name)
  if (names.length === 0) return undefined

  const awaited = dev && (await readAwaited(system, dev))
  const count = (paused: readonly string[]): PausedCount => {
    const queued = countQueued(system, status, paused)
    if (awaited === undefined) return queued

    const events = awaited.filter((handlers) =>
      handlers.some((one) => paused.some((name) => selectsHandler(name, one))),
    )
    // A handler that was added later has not started the older events either, but their messages are gone.
    return { count: Math.min(events.length, queued.messages) }
  }

  return { total: count(names), byPause: Object.fromEntries(names.map((name) => [name, count([name])])) }
}

/** Rules 1 and 3. */
function countQueued(
  system: CheckedSystem,
  { consumers, handlers, planned = [] }: Status,
  paused: readonly string[],
): PausedCount & { readonly messages: number } {
  const queuesOf = (name: string): readonly string[] =>
    matchConsumer(system.consumers, { name }).consumers.map(({ queueUrl }) => queueUrl)
  const urls = paused.flatMap(queuesOf)
  const queues = consumers.map(({ queue }) => queue).filter(({ queueUrl }) => urls.includes(queueUrl))
  const messages = queues.reduce((sum, { visible, inFlight }) => sum + visible + inFlight, 0)

  const counted = [...handlers.map(({ name, retrying, waiting }) => ({ name, count: retrying + waiting })), ...planned]
    .filter(({ name }) => queuesOf(name).some((url) => urls.includes(url)))
    .reduce((sum, { count }) => sum + count, 0)
  const count = Math.max(0, messages - counted)

  const isUnknown = paused.some((name) => queuesOf(name).length === 0) || queues.some(({ unread }) => unread)
  if (isUnknown) return { messages, count, bound: 'at-least' }
  return count > 0 && paused.some((name) => name.includes('/'))
    ? { messages, count, bound: 'at-most' }
    : { messages, count }
}

/** Rule 2. Returns, for each sent event, the handlers that have not started it. */
async function readAwaited(system: CheckedSystem, dev: DevTools): Promise<readonly (readonly string[])[]> {
  const { rows, ledgerRows } = await readLocalTables(system)
  const started = Map.groupBy(ledgerRows, ({ id }) => id)
  const files = dev.files()
  return rows
    .filter((row) => stateNameInOutbox(row) === 'relayed')
    .map(({ id, type }) => awaitedHandlers(files, type, started.get(id) ?? []))
}
