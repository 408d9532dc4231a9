import { pluralize } from '../../base/words.ts'
import { failureKind } from '../../ops/failure-kind.ts'
import { namesOf } from '../../ops/stored-messages/dead-item.ts'
import type { ApiResponses, Crash, DevFile } from './api.ts'
import { earliest, type RootCause } from './banner-line.ts'

/* What only `dev` knows, because no table has it: code that is loading or does not load, and crashed processes. */

export const SLOW_LOAD_SECONDS = 15

/** Says why a consumer takes no events. Returns undefined if its code has loaded. */
export function loadProblem({ file, error, loading }: DevFile, now: number): RootCause | undefined {
  const line = (mood: RootCause['mood'], text: string, advice: string): RootCause => ({
    mood,
    text: `${file} ${text}`,
    details: [],
    next: { advice },
  })

  if (error !== undefined) return line('bad', `does not load: ${error}`, 'Fix the file, and save it.')
  if (loading === undefined) return undefined
  if (loading.firstError !== undefined)
    return line('warning', `is loading again, because its first start has failed: ${loading.firstError}`, '')
  if (now - loading.since < SLOW_LOAD_SECONDS * 1000) return line('warning', 'is loading …', '')
  return line(
    'bad',
    `is still loading after ${SLOW_LOAD_SECONDS} seconds, and handles no events.`,
    'Check whether its start-up code waits for something, such as a connection.',
  )
}

/** Reports a process that has ended between invocations. Its file still takes events, in a new process. */
export function idleEndLines({ file, idleEnd }: DevFile): readonly RootCause[] {
  if (idleEnd === undefined) return []
  const next = { advice: 'Look for work that nothing awaits. Fix the file, and save it.' }
  return [{ mood: 'bad', text: `${file} has crashed while no handler was running. ${idleEnd}`, details: [], next }]
}

/** The banner's lines for crashes: one for each handler, and one for those that interrupted no handler. */
export function crashLines(crashes: readonly Crash[]): readonly RootCause[] {
  return Array.from(
    Map.groupBy(crashes, ({ row }) => row?.name),
    ([name, own]): RootCause => {
      const events = pluralize(own.length, 'event')
      const errors = new Set(own.map(({ error }) => failureKind(error)))
      return {
        mood: 'bad',
        text: name ? `${name}: its process crashed or timed out during ${events}` : `A function failed for ${events}`,
        failure: { text: own[0]?.error ?? '', example: own[0]?.id ?? '', ...(errors.size > 1 && { hasOthers: true }) },
        ...earliest(own.map(({ at }) => ({ since: at }))),
        details: [],
        next: name ? { screen: '/retries' } : { advice: 'Look at the output of dev. Save a source file to try again.' },
      }
    },
  )
}

/** Counts each crashed run as retrying. The status already counts those whose event had failed before. */
export function statusWithCrashes(status: ApiResponses['status'], crashes: readonly Crash[]): ApiResponses['status'] {
  const handlers = new Map(status.handlers.map((one) => [one.name, one]))
  for (const { id, at, error, row } of crashes) {
    if (row === undefined || row.since !== undefined) continue
    const none = { retrying: 0, waiting: 0, dead: 0, parked: 0, overdue: 0, late: 0 }
    const known = handlers.get(row.name) ?? { name: row.name, ...none, since: at, failure: error, example: id }
    handlers.set(row.name, { ...known, retrying: known.retrying + 1 })
  }
  return { ...status, handlers: [...handlers.values()] }
}

/** Lists each crashed run as retrying. The ledger has it as running. */
export function retriesWithCrashes(list: ApiResponses['retries'], crashes: readonly Crash[]): ApiResponses['retries'] {
  const crashed = crashes.flatMap(({ id, at, error, row }) => {
    if (row === undefined) return []
    const { name: handler, attempts, since = at, lease: nextAt, event } = row
    const state = 'retrying' as const
    return { ...namesOf(event), id, handler, state, since, attempts, nextAt, reason: error, hasCrashed: true }
  })
  const others = list.items.filter(
    ({ id, handler }) => !crashed.some((one) => one.id === id && one.handler === handler),
  )
  return { ...list, items: [...crashed, ...others] }
}
