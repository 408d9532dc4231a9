import { isFifo } from '../../base/queue-urls.ts'
import { formatSequence } from '../../event/event.ts'
import { groupInSortKey, indexSortKey } from '../../ledger/format/open-index.ts'
import { isActive, stateOf, wasHandled } from '../../ledger/format/state.ts'
import { rowNames } from '../../table/row.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import type { RowSummary } from '../row-summary.ts'
import { groupRows } from '../store/dynamo-outbox-rows.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import { type CheckedSystem, selectsHandler } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
import { runsHandler } from '../wiring/namesakes.ts'
import { type DeployedConsumers, readDeployedConsumers } from '../wiring/wiring.ts'
import type { DeadItem } from './dead-item.ts'
import type { DeadLetter } from './stored-letters.ts'

/**
 * Whether a redriven event runs out of order. `yes`: a later event of its group runs first. `unknown`: this could not
 * be checked, for example because the rows have expired. Undefined: the order is kept.
 */
export type OrderVerdict = 'yes' | 'unknown' | undefined

/**
 * What was learned by checking a group's events from newest to oldest. Each field is a sequence number:
 * - `handled`: the newest event that has run, or will run, before the redriven event.
 * - `checked`: the oldest event that was checked.
 * - `doubted`: the newest event for which this is unclear, because the handler's event types are unknown.
 */
type HandledUpTo = { readonly handled: number; readonly checked: number; readonly doubted: number }

/**
 * What the order check knows about a handler. `isHeld`: it makes a group's later events wait until the dead letter is
 * resolved. `types`: the event types that it subscribes to, if known.
 */
type HandlerFacts = { readonly isHeld: boolean; readonly types: readonly string[] | undefined }

/** The maximum number of events per group that are looked up in the ledger. */
const MAX_LOOKUPS = 200

/**
 * Creates a function that checks whether a dead letter would run out of order if it were redriven, because later events
 * of its group run first. `as` is the handler's new name, if any. A replay has no stored messages, so it passes the
 * handler's `types`.
 *
 * Call the function for a group's dead letters in order, before sending them. The first call reads the group's events
 * from newest to oldest, and later calls reuse that result.
 */
export function createOrderCheck(
  system: CheckedSystem,
  dead: readonly DeadItem[],
  as?: string,
  types?: HandlerFacts['types'],
): (item: DeadItem, letter?: DeadLetter) => Promise<OrderVerdict> {
  const unhandled = new Set(dead.map(({ handler, id }) => `${handler} ${id}`))
  const known = new Map<string, Promise<HandledUpTo | undefined>>()
  const staysHeld = (letter?: DeadLetter): boolean => letter?.hold !== undefined && as === undefined

  let deployed: Promise<DeployedConsumers> | undefined
  const typesOf = async ({ ledger, name }: DeadLetter): Promise<HandlerFacts['types']> => {
    deployed ??= readDeployedConsumers({ ...system, ledgerTables: [] }, new Set())
    const sharing = (await deployed).consumers.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
    // A consumer that the handler has left knows only its former types.
    const running = sharing.filter((one) => runsHandler(one, as ?? name))
    return [...running, ...sharing].map((one) => typesOfHandler(one, as ?? name)).find((types) => types !== undefined)
  }

  const comesFirst = async (
    { where, handler, type }: DeadItem,
    row: RowSummary,
    { isHeld, types }: HandlerFacts,
  ): Promise<boolean | 'unknown'> => {
    if (row.history.at(-1)?.action === 'discard') return false
    if (where === 'row') return true

    const { ledgerEntries } = await readFromAllLedgers(system, row.id)
    const own = ledgerEntries.filter(
      ({ name }) => name === as || handler === 'sqs' || selectsHandler(handler.replace(/\/-$/, ''), name),
    )
    if (own.some((one) => stateOf(one.row) === 'handled' && wasHandled(one.row))) return true
    // A redriven event joins the end of the queue, so later events that are already queued normally run first. There
    // are two exceptions. The handler may make later events wait behind the dead letter (`isHeld`). Or SQS itself moved
    // the dead letter to the DLQ, and may have moved the later events there too.
    if (isHeld || handler === 'sqs') return false
    if (own.length > 0) return own.some((one) => isActive(one.row))
    if (types) return types.includes(row.type ?? '')
    return row.type === type ? true : 'unknown'
  }

  const readProgress = async (
    item: DeadItem,
    rows: AsyncIterable<RowSummary>,
    letter?: DeadLetter,
  ): Promise<HandledUpTo> => {
    let taker: HandlerFacts | undefined
    let checked = Number.POSITIVE_INFINITY
    let lookups = 0
    let doubted = -1

    for await (const row of rows) {
      if (lookups === MAX_LOOKUPS || rowNames(row) === undefined) break
      checked = Number(row.sk)
      if (row.state === 'dead' || row.id === item.id || unhandled.has(`${item.handler} ${row.id}`)) continue
      if (item.where === 'row' && row.state !== 'relayed') continue

      lookups += 1
      taker ??= { isHeld: staysHeld(letter), types: letter ? await typesOf(letter) : types }
      const isFirst = await comesFirst(item, row, taker)
      if (isFirst === true) return { handled: checked, checked, doubted }
      // This later event has a different type, and might run first. Warn about it, unless the dead letter reached no
      // handler (its name is `<consumer>/-`). Order is guaranteed only within a handler, so such a dead letter has no
      // order relative to other types.
      if (isFirst === 'unknown' && !isConsumerWide(item.handler)) doubted = Math.max(doubted, checked)
    }

    return { handled: -1, checked, doubted }
  }

  return async (item, letter) => {
    const unknown = staysHeld(letter) ? undefined : 'unknown'
    const { handler, source, group, sequence } = item
    if (source === undefined || group === undefined || sequence === undefined)
      return letter !== undefined && hasForeignGroup(letter) ? unknown : undefined

    const name = JSON.stringify([handler, source, group])
    if (!known.has(name)) {
      const rows = groupRows(system, { source, group }, { from: formatSequence(sequence), descending: true })
      known.set(name, ifAllowed(readProgress(item, rows, letter), name, new Set()))
    }

    const progress = await known.get(name)
    if (progress === undefined) return unknown
    if (progress.handled > sequence) return 'yes'
    return progress.checked <= sequence && progress.doubted <= sequence ? undefined : unknown
  }
}

/**
 * Whether another program has put the event into an SQS message group, although the event has no `group` field. This
 * package uses the event id as the `MessageGroupId` of such an event, so any other value came from elsewhere.
 */
function hasForeignGroup({ id, name, item, consumer, groupHash }: DeadLetter): boolean {
  return (
    item.type !== undefined &&
    isFifo(consumer?.queueUrl ?? '') &&
    groupHash !== groupInSortKey(indexSortKey({ id, name }))
  )
}
