import { formatSequence } from '../../event/event.ts'
import { rowNames } from '../../table/row.ts'
import { groupRows } from '../dynamo-outbox-rows.ts'
import type { RowSummary } from '../inspect/row-summary.ts'
import { readEverywhere } from '../ledger/read-event.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { DeadItem } from './dead-item.ts'

/** Whether later events of its group were handled before this one. `unknown`: their rows are gone, or out of reach. */
export type Overtaken = 'yes' | 'unknown' | undefined

/** The highest sequence that was handled, and the lowest one down to which that was checked. */
type Progress = { readonly handled: number; readonly checked: number }

/** Most events of one group that are looked up in the ledger. */
const MAX_LOOKUPS = 200

/**
 * Creates the check for one redrive. Ask for the events of a group in their order, before they are sent: the first
 * question reads the group from its newest row down, and answers the later ones too.
 */
export function createOrderCheck(
  system: CheckedSystem,
  dead: readonly DeadItem[],
): (item: DeadItem) => Promise<Overtaken> {
  const unhandled = new Set(dead.map(({ handler, id }) => `${handler} ${id}`))
  const known = new Map<string, Promise<Progress | undefined>>()

  const wasHandled = async ({ where, handler }: DeadItem, row: RowSummary): Promise<boolean> => {
    if (where === 'row') return row.history.at(-1)?.action !== 'discard'
    const { handlings } = await readEverywhere(system, row.id)
    const own = handlings.filter(({ name }) => name === handler || handler === 'sqs' || handler.endsWith('/-'))
    return own.some((one) => one.row?.status === 'done' && one.row.closed === undefined)
  }
  const readProgress = async (item: DeadItem, rows: AsyncIterable<RowSummary>): Promise<Progress> => {
    let checked = Number.POSITIVE_INFINITY
    let lookups = 0
    for await (const row of rows) {
      if (lookups === MAX_LOOKUPS || rowNames(row) === undefined) break
      checked = Number(row.sk)
      if (row.state === 'dead' || row.id === item.id || unhandled.has(`${item.handler} ${row.id}`)) continue
      if (item.where === 'row' && row.state !== 'relayed') continue
      lookups += 1
      if (await wasHandled(item, row)) return { handled: checked, checked }
    }
    return { handled: -1, checked }
  }

  return async (item) => {
    const { handler, source, group, sequence } = item
    if (source === undefined || group === undefined || sequence === undefined) return undefined
    const name = JSON.stringify([handler, source, group])
    if (!known.has(name)) {
      const rows = groupRows(system, { source, group }, { from: formatSequence(sequence), descending: true })
      known.set(name, ifAllowed(readProgress(item, rows), name, new Set()))
    }
    const progress = await known.get(name)
    if (progress !== undefined && progress.handled > sequence) return 'yes'
    return progress !== undefined && progress.checked <= sequence ? undefined : 'unknown'
  }
}
