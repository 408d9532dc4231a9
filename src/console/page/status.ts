import { createContext } from 'preact'
import { totalParked } from '../../ops/holds/parked-counts.ts'
import { messagesIn } from '../../ops/status/status-facts.ts'
import type { ApiResponses } from '../views/api.ts'

type Status = ApiResponses['status']

/** The latest status, shared by all screens. If `error` is set, the last refresh failed and `status` is stale. */
export const StatusContext = createContext<{
  readonly status?: Status | undefined
  readonly error?: string | undefined
  readonly refresh?: () => Promise<void>
}>({})

/**
 * Returns the count shown next to *Retries* in the navigation. An event that is merely waiting for a rate limit or for
 * its handler's next page (`planned`) is not counted. It is counted if the handler has already failed on it, or
 * deferred it with `retryLater` (`putOff`).
 */
export function retriesIn(status: Status): number {
  const { retrying, waiting } = totalsOf({ ...status, planned: [] })
  return (status.planned ?? []).reduce(
    (sum, { failed, putOff = 0 }) => sum + (failed?.count ?? 0) - (failed?.putOff ?? 0) + putOff,
    retrying + waiting,
  )
}

export function totalsOf({
  handlers,
  dead,
  consumers,
  planned = [],
  parked,
}: Status): Record<'retrying' | 'waiting' | 'dead' | 'parked', number> {
  const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)
  const copies = messagesIn(consumers.map(({ deadLetters }) => deadLetters))
  return {
    retrying: sum(handlers.map(({ retrying }) => retrying)),
    waiting: sum([...handlers.map(({ waiting }) => waiting), ...planned.map(({ count }) => count)]),
    dead: dead.count + (sum(handlers.map((handler) => handler.dead)) || copies),
    parked: totalParked(parked),
  }
}
