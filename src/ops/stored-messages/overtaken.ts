import { isFifo } from '../../base/queue-urls.ts'
import { formatSequence } from '../../event/event.ts'
import { groupInSortKey, indexSortKey } from '../../ledger/format/open-index.ts'
import { isActive, stateOf, wasHandled } from '../../ledger/format/state.ts'
import type { LedgerEvent } from '../../ledger/store/ledger-entries.ts'
import { rowNames } from '../../table/row.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import type { RowSummary } from '../row-summary.ts'
import { groupRows } from '../store/dynamo-outbox-rows.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import { type CheckedSystem, selectsHandler } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
import { runsHandler } from '../wiring/namesakes.ts'
import { type DeployedConsumers, readDeployedConsumers, type WiredConsumer } from '../wiring/wiring.ts'
import type { DeadItem } from './dead-item.ts'
import { findOtherRuns, type OtherRun, type Receiver, runsAheadOf } from './other-handlers.ts'
import type { DeadLetter } from './stored-letters.ts'

/**
 * Whether a redriven event runs out of order. `yes`: a later event of its group runs first. `unknown`: this could not
 * be checked, for example because the rows have expired. Undefined: the order is kept.
 */
export type OrderVerdict = 'yes' | 'unknown' | undefined

/** `overtaken` is about the event's own handler. `ahead` has the later events that other handlers can run first. */
type OrderResult = { readonly overtaken: OrderVerdict; readonly ahead: readonly OtherRun[] }

/**
 * What was learned by checking a group's events from newest to oldest. Its numbers are sequence numbers:
 * - `handled`: the newest event that has run, or will run, before the redriven event.
 * - `checked`: the oldest event that was checked.
 * - `doubted`: the newest event for which this is unclear, because the handler's event types are unknown.
 * - `others`: the checked events that only other handlers of the consumer take.
 */
type HandledUpTo = {
  readonly handled: number
  readonly checked: number
  readonly doubted: number
  readonly others: readonly OtherRun[]
}

/**
 * What the order check knows about a handler. `isHeld`: it makes a group's later events wait until the dead letter is
 * resolved. `types`: the event types that it subscribes to, if known.
 */
type HandlerFacts = Receiver & { readonly isHeld: boolean; readonly types: readonly string[] | undefined }

/** The maximum number of events per group that are looked up in the ledger. */
const MAX_LOOKUPS = 200

/**
 * Creates a function that checks whether a dead letter would run out of order if it were redriven, because later events
 * of its group run first. `as` is the handler's new name, if any. A replay has no stored messages, so it passes the
 * handler's `consumer`.
 *
 * Call the function for a group's dead letters in order, before sending them. The first call reads the group's events
 * from newest to oldest, and later calls reuse that result.
 */
export function createOrderCheck(
  system: CheckedSystem,
  dead: readonly DeadItem[],
  as?: string,
  consumer?: WiredConsumer,
): (item: DeadItem, letter?: DeadLetter) => Promise<OrderResult> {
  const unhandled = new Set(dead.map(({ handler, id }) => `${handler} ${id}`))
  const known = new Map<string, Promise<HandledUpTo | undefined>>()
  const staysHeld = (letter?: DeadLetter): boolean => letter?.hold !== undefined && as === undefined

  let deployed: Promise<DeployedConsumers> | undefined
  const consumersOn = async ({ ledger }: DeadLetter): Promise<readonly WiredConsumer[]> => {
    deployed ??= readDeployedConsumers({ ...system, ledgerTables: [] }, new Set())
    return (await deployed).consumers.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
  }

  const readHandler = async ({ handler }: DeadItem, letter?: DeadLetter): Promise<HandlerFacts> => {
    const name = as ?? letter?.name ?? handler
    const consumers = letter ? await consumersOn(letter) : [consumer ?? []].flat()
    const ledgerTable = letter?.ledger.tableName ?? consumer?.ledgerTable ?? ''
    // A consumer that the handler has left knows only its former types.
    const running = consumers.filter((one) => runsHandler(one, name))
    const types = [...running, ...consumers].map((one) => typesOfHandler(one, name)).find((one) => one !== undefined)
    return { names: [handler, name], ledgerTable, consumers, types, isHeld: staysHeld(letter) }
  }

  const comesFirst = (
    { handler, type }: DeadItem,
    row: RowSummary,
    { ledgerEntries }: LedgerEvent,
    { isHeld, types }: HandlerFacts,
  ): boolean | 'unknown' => {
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
    const others: OtherRun[] = []

    for await (const row of rows) {
      if (lookups === MAX_LOOKUPS || rowNames(row) === undefined) break
      checked = Number(row.sk)
      if (row.state === 'dead' || row.id === item.id || unhandled.has(`${item.handler} ${row.id}`)) continue
      if (item.where === 'row' && row.state !== 'relayed') continue

      lookups += 1
      taker ??= await readHandler(item, letter)
      if (row.history.at(-1)?.action === 'discard') continue
      if (item.where === 'row') return { handled: checked, checked, doubted, others }

      const event = await readFromAllLedgers(system, row.id)
      others.push(...findOtherRuns(taker, row, event))
      const isFirst = comesFirst(item, row, event, taker)
      if (isFirst === true) return { handled: checked, checked, doubted, others }
      // This later event has a different type, and might run first. Warn about it, unless the dead letter reached no
      // handler (its name is `<consumer>/-`). Such a dead letter has no types to compare, so every queued event would
      // cause this warning.
      if (isFirst === 'unknown' && !isConsumerWide(item.handler)) doubted = Math.max(doubted, checked)
    }

    return { handled: -1, checked, doubted, others }
  }

  return async (item, letter) => {
    const unknown = staysHeld(letter) ? undefined : 'unknown'
    const { handler, source, group, sequence } = item
    if (source === undefined || group === undefined || sequence === undefined)
      return { overtaken: letter !== undefined && hasForeignGroup(letter) ? unknown : undefined, ahead: [] }

    const name = JSON.stringify([handler, source, group])
    if (!known.has(name)) {
      const rows = groupRows(system, { source, group }, { from: formatSequence(sequence), descending: true })
      known.set(name, ifAllowed(readProgress(item, rows, letter), name, new Set()))
    }

    const progress = await known.get(name)
    if (progress === undefined) return { overtaken: unknown, ahead: [] }

    const ahead = runsAheadOf(sequence, progress.others)
    if (progress.handled > sequence) return { overtaken: 'yes', ahead }
    return { overtaken: progress.checked <= sequence && progress.doubted <= sequence ? undefined : unknown, ahead }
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
