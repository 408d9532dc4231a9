import { handlerInFailure } from '../../table/worker-failure.ts'
import type { RowSummary } from '../row-summary.ts'
import { rowItem } from '../stored-messages/dead-item.ts'
import { type HandlerStatus, mainFailure } from './failures.ts'

const NO_EVENTS = { retrying: 0, waiting: 0, dead: 0, parked: 0, overdue: 0, late: 0 }

/** Adds the dead rows of workers to their handlers. A row counts for the one handler that its failure names. */
export function withWorkerLetters(
  handlers: readonly HandlerStatus[],
  rows: readonly RowSummary[],
  now: number,
): readonly HandlerStatus[] {
  const all = new Map(handlers.map((handler) => [handler.name, handler]))
  const ofWorkers = rows.filter(({ state, origin }) => state === 'dead' && origin !== undefined)

  for (const [name, own] of Map.groupBy(ofWorkers, ({ failure }) => handlerInFailure(failure))) {
    if (name === undefined) continue
    const known = all.get(name)
    const ofDead = mainFailure(own.map(rowItem), now)
    const counts = { dead: (known?.dead ?? 0) + own.length, deadRows: own.length }
    all.set(name, known ? { ofDead, ...known, ...counts } : { name, ...NO_EVENTS, ...ofDead, ...counts })
  }
  return [...all.keys()].sort().flatMap((name) => all.get(name) ?? [])
}

/** The reverse of {@link withWorkerLetters}, for a reader that reports the dead rows by themselves. */
export function withoutWorkerLetters(handlers: readonly HandlerStatus[]): readonly HandlerStatus[] {
  return handlers.flatMap((handler) => {
    const { deadRows, ofDead, ...rest } = handler
    if (deadRows === undefined) return handler

    const dead = rest.dead - deadRows
    if (dead + rest.parked + rest.retrying + rest.waiting === 0) return []
    return { ...rest, dead, ...(dead > 0 && ofDead && { ofDead }) }
  })
}
