import { omitUndefined } from '../../base/members.ts'
import { isFifo } from '../../base/queue-urls.ts'
import { groupHash } from '../../ledger/format/open-index.ts'
import { placeInHold } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import { keyOf, numberOf, type RowImage, textOf } from '../../table/read-row.ts'
import { groupKey, rowNames } from '../../table/row.ts'
import { readSent } from '../../table/sent.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { openEntries } from '../store/open-lists.ts'
import { continues, covers } from '../wiring/holding.ts'
import { receiverOf } from '../wiring/namesakes.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { nextHandlers } from '../wiring/version-history.ts'
import type { Loss, VerifyContext } from './context.ts'
import type { OvertakenGroup } from './findings.ts'

/*
 * Finds the groups in which `verify --repair` may deliver a lost event after later events.
 *
 * Any later event counts, whatever its state. One that also appears lost may in fact still be queued, and one that
 * waits behind a dead letter also runs before the resent event. Group names may be personal data, so the daily verifier
 * does not store these results.
 */

export type OrderWatch = {
  /**
   * Registers a lost event that a repair resends to these handlers. Call this before passing its group's rows to
   * `noteRows`.
   */
  readonly noteLate: (loss: Loss, handlers: readonly string[]) => void
  readonly noteRows: (images: readonly RowImage[]) => void
  /**
   * Returns the groups whose order a repair can break. Call this after the scan. If there are any, it also queries the
   * ledger's GSI for events that would block the resent event.
   */
  readonly groups: () => Promise<readonly OvertakenGroup[]>
}

type WatchedGroup = Pick<OvertakenGroup, 'source' | 'group'> & {
  readonly recipient: Recipient
  /** The lowest sequence number that the repair resends in this group. */
  first: number
  readonly late: Set<string>
  readonly lateTypes: Set<string>
  /** The types of the events that follow the first resent event. Undefined until the scan has seen such an event. */
  laterTypes?: Set<string>
  /**
   * The earliest creation time among the first resent event and the group's later events. That is not always the first
   * event's time, because producers' clocks differ.
   */
  from?: number
  /**
   * True if the group's first resent event still has its outbox row. If that row has expired, the rows of later events
   * may have expired too. The group is then reported even if the scan finds no later event.
   */
  isKept?: boolean
}

export function createOrderWatch({ recipients }: VerifyContext): OrderWatch {
  const watched = new Map<string, WatchedGroup[]>()

  const noteLate: OrderWatch['noteLate'] = ({ recipient, names }, handlers) => {
    const byReceiver = Map.groupBy(handlers, (name) => receiverOf(recipients.all, recipient, name, names?.type))
    if (handlers.length === 0) noteLateIn(recipient, names, [])
    for (const [receiver, own] of byReceiver) noteLateIn(receiver, names, own)
  }

  const noteLateIn = (recipient: Recipient, names: Loss['names'], handlers: readonly string[]): void => {
    const { source = '', type = '', group, sequence } = names ?? {}
    if (group === undefined || sequence === undefined || !isFifo(recipient.queueUrl)) return

    const pk = groupKey({ source, group })
    const all = watched.get(pk) ?? []
    const fresh = { source, group, recipient, first: sequence, late: new Set<string>(), lateTypes: new Set<string>() }
    const one = all.find((other) => other.recipient === recipient) ?? fresh
    if (one === fresh) watched.set(pk, [...all, one])

    one.first = Math.min(one.first, sequence)
    one.lateTypes.add(type)
    const own = handlers.flatMap((name) => (isConsumerWide(name) ? nextHandlers(recipient, type) : name))
    for (const name of own) one.late.add(name)
  }

  /**
   * Whether the row's event goes to this consumer. Normally the row's `sent` attribute lists the destinations. Pending
   * rows and some stored rows lack it, so check whether the consumer subscribes to the type.
   */
  const goesTo = (recipient: Recipient, image: RowImage): boolean =>
    readSent(image)?.to.some((hash) => recipients.of(hash, textOf(image['region'])).some(isSame(recipient))) ??
    (recipient.nextVersion === undefined || nextHandlers(recipient, textOf(image['type'])).length > 0)

  const noteRow = (one: WatchedGroup, image: RowImage, sequence: number): void => {
    if (sequence < one.first) return
    one.from = Math.min(one.from ?? Number.POSITIVE_INFINITY, numberOf(image['created']) ?? 0)
    if (sequence === one.first) one.isKept = true
    else if (goesTo(one.recipient, image))
      one.laterTypes = (one.laterTypes ?? new Set()).add(textOf(image['type']) ?? '')
  }

  return {
    noteLate,
    noteRows: (images) => {
      for (const image of images) {
        const key = keyOf(image)
        const names = key !== undefined && watched.has(key.pk) ? rowNames(key) : undefined
        if (key === undefined || names === undefined || !('group' in names)) continue
        for (const one of watched.get(key.pk) ?? []) noteRow(one, image, names.sequence)
      }
    },
    groups: async () => {
      const named = [...watched.values()].flat().filter(({ laterTypes, isKept }) => laterTypes !== undefined || !isKept)
      const blockers = await findBlockers(named)
      return named.map((one) => describe(one, blockers.get(one)))
    },
  }
}

/** A handler may have received a group's later events before it moved, so a namesake counts as the same consumer. */
function isSame({ queueUrl, namesakes = [] }: Recipient): (other: Recipient) => boolean {
  return (other) => other.queueUrl === queueUrl || namesakes.some((one) => one.queueUrl === other.queueUrl)
}

function describe(one: WatchedGroup, blockedBy: OvertakenGroup['blockedBy']): OvertakenGroup {
  const { recipient, source, group, late, lateTypes, laterTypes = [], from, isKept } = one
  const takersOf = (type: string): readonly string[] => nextHandlers(recipient, type)
  const others = [...laterTypes]
    .flatMap(takersOf)
    .filter((name) => ![...lateTypes].every((type) => takersOf(type).includes(name)))

  return {
    consumer: recipient.name,
    source,
    group,
    handlers: [...new Set([...late, ...others])].sort(),
    late: [...late].sort(),
    ...omitUndefined({ from: (isKept && from) || undefined, blockedBy }),
  }
}

type Blockers = Map<WatchedGroup, NonNullable<OvertakenGroup['blockedBy']>>

async function findBlockers(named: readonly WatchedGroup[]): Promise<Blockers> {
  const blockers: Blockers = new Map()
  for (const [{ ledger, owns }, own] of Map.groupBy(named, ({ recipient }) => recipient)) {
    const byHash = new Map(own.map((one) => [groupHash(one), one]))
    for await (const entry of allOpen(ledger)) {
      const one = byHash.get(entry.groupHash)
      if (one === undefined || !owns(entry.name) || blockers.has(one)) continue
      const state = blockingState(entry, one)
      if (state) blockers.set(one, { id: entry.id, handler: entry.name, state })
    }
  }
  return blockers
}

async function* allOpen(ledger: Recipient['ledger']): AsyncGenerator<OpenEntry> {
  for (const list of ['retrying', 'dead'] as const) yield* openEntries(ledger, { list }, new Set())
}

function blockingState(
  { name, state, row, event, redrivenAt }: OpenEntry,
  { first, late, recipient }: WatchedGroup,
): 'waiting' | 'retrying' | 'dead' | false {
  if (state === 'waiting' || state === 'retrying') return (event?.sequence ?? first) > first && state
  if (state !== 'dead' || redrivenAt !== undefined || continues([recipient], name)) return false

  const member = { name, ...placeInHold(row) }
  return [...late].some((handler) => covers(member, handler) && !continues([recipient], handler)) && state
}
