import type { Simulator } from '../simulator/simulator.ts'
import type { Type, Work } from './versions.ts'

export type Written = { readonly id: string; readonly name: string; readonly type: Type; readonly at: number }

/** What a history was made of, and how its work got done. */
export type Tally = Map<string, number>

export const add = (tally: Tally, what: string, count = 1): void => void tally.set(what, (tally.get(what) ?? 0) + count)

export const DONE = 'pieces that a handler did'
export const LOOKED_UP = 'events that a command kept, and the operator looked up'
export const BY_HAND = 'pieces that a command kept, and the operator did by hand'

export const EXPIRED = 'pieces that the operator did by hand, because their outbox rows had expired'

export type Oracle = ReturnType<typeof createOracle>

/**
 * Which work must be done, and which is done. A *piece* is one work for one event. The oracle sees only the events that
 * were written and the app's own table, so it shares no rule with the package.
 */
export function createOracle({ data, violation, scheduler }: Simulator, tally: Tally) {
  const written: Written[] = []
  const owedFrom = new Map<Work, number>()
  const firstRuns = new Map<Work, number>()
  const doneBy = new Map<string, string>()
  const pieceOf = (work: Work, event: Written): string => `${work.name} ${event.name}`
  const isDone = (work: Work, event: Written): boolean => doneBy.has(pieceOf(work, event))

  const note = (piece: string, by: string, how: string): void => {
    if (doneBy.has(piece)) violation(`"${piece}" was done twice: by ${doneBy.get(piece)}, and then by ${by}`)
    doneBy.set(piece, by)
    add(tally, how)
  }
  data.onChange(({ after }) => note(after?.pk?.S ?? '', after?.by?.S ?? '', DONE))

  let writes = 0
  return {
    written,
    pieceOf,
    isDone,
    /** An item for `ctx.commit`. The piece counts if its transaction succeeds. */
    itemFor: (work: Work, event: Written, by: string) => {
      const Item = { pk: { S: pieceOf(work, event) }, sk: { S: String(++writes) }, by: { S: by } }
      return { Put: { TableName: 'data', Item } }
    },
    doByHand: (work: Work, event: Written, how = BY_HAND): void => note(pieceOf(work, event), 'hand', how),
    noteRun: (work: Work): void => void firstRuns.getOrInsert(work, scheduler.now()),
    firstRunOf: (work: Work): number | undefined => firstRuns.get(work),
    /** The work is owed for each event that was written at `from` or later. */
    owe: (work: Work, from: number): void => void owedFrom.set(work, from),
    /** The pieces of these works that are owed, and not done. */
    missing: (works: readonly Work[]): readonly string[] =>
      works.flatMap((work) =>
        written
          .filter((event) => event.type === work.type && event.at >= (owedFrom.get(work) ?? 0) && !isDone(work, event))
          .map((event) => pieceOf(work, event)),
      ),
  }
}
