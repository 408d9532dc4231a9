import { isFifo } from '../../base/options.ts'
import { eachAtOnce } from '../../base/pool.ts'
import { placeInHold, stateOf } from '../../ledger/state.ts'
import { keyOf, type RowImage } from '../../table/read-row.ts'
import { isOrderedKey, type RowKey, rowNames } from '../../table/row.ts'
import { isDenied } from '../unchecked.ts'
import { typesIn } from '../wiring/handler-names.ts'
import { currentOf, judgeDelivery, type Times, type Trace, takers } from '../wiring/judge.ts'
import { deniedText, type Recipient } from '../wiring/recipients.ts'
import { type Check, type Loss, tracesOf } from './check.ts'
import { type Delivery, deliveriesOf, type KeptEvent } from './deliveries.ts'
import { addOvertaken, addUnaccounted, addUnknown, type Tally } from './findings.ts'
import { createReader, glance, isAccepted, READS_AT_ONCE, type Reader, type ReadTrace } from './look-up.ts'

/** What the earlier events of the group in progress mean for the later ones. Consumers are named by their queue. */
export type Lane = {
  pk: string
  /** Queues in which one of them waits. */
  blocked: string[]
  /** The handlers that still owe one of them, and its type. */
  owing: Owing[]
}

type Owing = { readonly name: string; readonly type: string }

type Due = Extract<Delivery, { readonly status: 'due' }>
type Seen = { readonly traces: readonly ReadTrace[]; readonly isBehind?: boolean; readonly isAccepted?: boolean }
type Looked = Seen | 'forgotten' | 'denied'

/**
 * Looks up a page of the outbox table. The function that it returns counts the page, and returns its losses in order.
 * That never waits or throws, so a page is counted whole or not at all.
 */
export async function checkRows(
  check: Check,
  images: readonly RowImage[],
): Promise<(tally: Tally, lane: Lane) => readonly Loss[]> {
  const times = check.times()
  const rows = images.map((image) => ({
    key: keyOf(image) ?? { pk: '', sk: '' },
    deliveries: deliveriesOf(image, check.system, check.recipients, times),
  }))
  const due = rows.flatMap(({ deliveries }) => deliveries.filter((one) => one.status === 'due'))
  const looked = new Map<Delivery, Looked>()
  for (const [recipient, own] of Map.groupBy(due, (one) => one.recipient)) {
    const reader = createReader(recipient)
    const events = own.map(({ event }) => event)
    const settled = await settleAtAGlance(recipient, events, times)
    await eachAtOnce(own, READS_AT_ONCE, async (delivery) => {
      const traces = settled.get(delivery.event)
      looked.set(delivery, traces ? { traces } : await lookClosely(check, reader, delivery, times))
    })
  }
  return (tally, lane) =>
    rows.flatMap(({ key, deliveries }) => {
      if (lane.pk !== key.pk) Object.assign(lane, { pk: key.pk, blocked: [], owing: [] })
      return deliveries.flatMap((one) => count({ check, times, tally, lane, key }, one, looked.get(one)) ?? [])
    })
}

/** The events that need no closer look. This sees only the rows of handlers that a manifest names. */
export async function settleAtAGlance(
  recipient: Recipient,
  events: readonly KeptEvent[],
  times: Times,
): Promise<ReadonlyMap<KeptEvent, readonly Trace[]>> {
  const isSettled = ([event, traces]: readonly [KeptEvent, readonly Trace[]]): boolean =>
    // A version without manifests may have had further handlers.
    (traces.length === 0 || traces.some(({ row }) => row?.version !== undefined)) &&
    ['finished', 'ignored'].includes(judgeDelivery(event, traces, recipient, times).status)
  return new Map([...(await glance(recipient, events))].filter(isSettled))
}

async function lookClosely(check: Check, reader: Reader, { recipient, event }: Due, times: Times): Promise<Looked> {
  try {
    const traces = await reader.traces(event)
    if (traces === undefined) return 'forgotten'
    const { status, handlers } = judgeDelivery(event, traces, recipient, times)
    if (status !== 'unaccounted') return { traces }
    return {
      traces,
      isBehind: await check.isBehind(recipient, event),
      isAccepted: await isAccepted(recipient, event, tracesOf(handlers, traces)),
    }
  } catch (error) {
    if (!isDenied(error)) throw error
    check.unchecked.add(deniedText(recipient))
    return 'denied'
  }
}

type Counting = {
  readonly check: Check
  readonly times: Times
  readonly tally: Tally
  readonly lane: Lane
  readonly key: RowKey
}

function count(counting: Counting, delivery: Delivery, looked: Looked | undefined): Loss | undefined {
  const { tally } = counting
  if (looked === 'forgotten') return undefined
  if (delivery.recipient !== undefined) tally.checked += 1
  if (delivery.status === 'unknown') addUnknown(tally, delivery.why)
  else if (delivery.status === 'young') {
    tally.waiting += 1
    noteLater(counting, delivery.recipient, takers(currentOf(delivery.recipient), delivery.type))
  } else if (looked === undefined || looked === 'denied') addUnknown(tally, 'denied')
  else return countSeen(counting, delivery.recipient, delivery.event, looked)
  return undefined
}

function countSeen(counting: Counting, recipient: Recipient, event: KeptEvent, seen: Seen): Loss | undefined {
  const { check, times, tally, lane, key } = counting
  const { traces } = seen
  const isBehind = seen.isBehind === true || lane.blocked.includes(recipient.queueUrl)
  const verdict = judgeDelivery(event, traces, recipient, { ...times, isBehind })
  const { status, handlers, blocks, skipped = [] } = verdict
  const isInOrder = isOrderedKey(key) && isFifo(recipient.queueUrl)
  if (blocks && isInOrder && !lane.blocked.includes(recipient.queueUrl)) lane.blocked.push(recipient.queueUrl)
  for (const name of skipped) tally.skipped[name] = (tally.skipped[name] ?? 0) + 1
  const handled = traces.filter(({ row }) => stateOf(row) === 'handled').map(({ name }) => name)
  noteLater(counting, recipient, status === 'waiting' ? [...handled, ...handlers] : handled)

  if (status === 'unaccounted' && seen.isAccepted) {
    tally.accepted += 1
    return undefined
  }
  if (verdict.lacksManifest) check.unchecked.add(withoutManifest(recipient))
  if (status === 'ignored') addUnknown(tally, 'ignored')
  if (status === 'waiting') tally.waiting += 1
  if (status !== 'unaccounted') return undefined

  const found = { id: event.id, consumer: recipient.name, handlers }
  addUnaccounted(tally, found)
  // A hold parks the later events, and an event that is still in the queue keeps its place.
  const isHeld = (name: string): boolean => traces.some((one) => one.name === name && placeInHold(one.row))
  const { type } = event
  const isNew = (name: string): boolean => !lane.owing.some((one) => one.name === name && one.type === type)
  if (isInOrder && !blocks && !isBehind)
    lane.owing.push(...handlers.filter((name) => !isHeld(name) && isNew(name)).map((name) => ({ name, type })))
  return { found, recipient, event, traces, lane: key.pk }
}

/** These handlers have run an event, or are going to, before a repair can bring them an earlier one. */
function noteLater({ tally, lane, key }: Counting, recipient: Recipient, later: readonly string[]): void {
  const { name: consumer } = recipient
  const handlers = outOfOrder(recipient, lane.owing, later)
  const names = handlers.length === 0 ? undefined : rowNames(key)
  if (names !== undefined && 'group' in names)
    addOvertaken(tally, { consumer, source: names.source, group: names.group, handlers })
}

/**
 * The handlers that a replay must run to restore the order. Handlers of different types often write the same item, as for
 * "lent" and "returned", so they count together. One that takes the type of each lost event has seen it, or owes it.
 */
function outOfOrder(recipient: Recipient, owing: readonly Owing[], later: readonly string[]): readonly string[] {
  const typesOf = (name: string): readonly string[] => typesIn(recipient.current, name) ?? []
  const own = owing.filter(({ name }) => typesOf(name).length > 0)
  const ofOtherTypes = later.filter((name) => {
    const types = typesOf(name)
    return types.length > 0 && own.some(({ type }) => !types.includes(type))
  })
  const same = later.filter((name) => owing.some((one) => one.name === name))
  return ofOtherTypes.length === 0 ? same : [...same, ...own.map(({ name }) => name), ...ofOtherTypes]
}

function withoutManifest({ name, current }: Recipient): string {
  return current === undefined
    ? `which handlers of ${name} owe its events: it has never stored its handlers. It has not run yet, has an older version of this package, or may not write to its ledger`
    : `which handlers of ${name} owe some of its events: the version that took them has not stored its handlers`
}
