import { chunksOf } from '../../base/chunks.ts'
import { omitUndefined } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import type { Identity } from '../wiring/classify-delivery.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { type EarlierLoss, stillLost } from './accept.ts'
import type { Check, Loss } from './check.ts'
import type { KeptEvent } from './deliveries.ts'
import { MAX_EVENTS, type UnaccountedEvent } from './findings.ts'
import { CONCURRENT_READS } from './look-up.ts'

/** A loss as the verifier remembers it. It has no key, group or data, so `forget` need not look here. */
export type KeptLoss = EarlierLoss &
  Partial<Pick<KeptEvent, 'type' | 'sentAt'>> & {
    /** Tells apart consumers with the same name. */
    readonly ledgerTable: string
    /** The start of the hour in which its outbox row expires, in ms since 1970. Absent if no row expires with it. */
    readonly expires?: number
  }

/** Losses without an id: those of one consumer whose rows expire in the same hour. */
export type CountedLosses = Pick<KeptLoss, 'consumer' | 'ledgerTable' | 'expires'> & { count: number }

/** Plain JSON. */
export type KeptLosses = { readonly listed: KeptLoss[]; readonly counted: CountedLosses[] }

type Owner = Pick<KeptLoss, 'consumer' | 'ledgerTable'>

const HOUR_MS = 3_600_000
/** Further losses are only counted. Looking up so many takes a minute or two. */
export const MAX_KEPT = 100_000

export const noLosses = (): KeptLosses => ({ listed: [], counted: [] })

export function totalOf({ listed, counted }: KeptLosses): number {
  return counted.reduce((sum, { count }) => sum + count, listed.length)
}

export function eventOf(loss: KeptLoss, now: number): UnaccountedEvent {
  const { id, consumer, handlers, source, type, sentAt } = loss
  return { id, consumer, handlers, ...(hasExpired(loss, now) && { expired: omitUndefined({ source, type, sentAt }) }) }
}

/** The consumer that has a loss, if the system still has it. Its ledger may have been restored under another name. */
export function recipientOf({ recipients }: Check, { consumer, ledgerTable }: Owner): Recipient | undefined {
  const named = recipients.all.filter(({ name }) => name === consumer)
  return named.find((one) => one.ledgerTable === ledgerTable) ?? (named.length === 1 ? named[0] : undefined)
}

/**
 * Collects the losses of a pass in `found`. Those that `before` lists go into `again` instead, so that none is counted
 * twice.
 */
export function collectLosses(check: Check, before: KeptLosses, found: KeptLosses, again = new Set<KeptLoss>()) {
  const find = createFinder(check, before)
  return (losses: readonly Loss[]): void => {
    for (const { found: lost, isExcused, recipient, event } of losses) {
      if (isExcused) continue
      const same = find(recipient, event ?? lost)
      if (same !== undefined) again.add(same)
      else addLoss(found, { ...lost, ledgerTable: recipient.ledgerTable, ...(event && keptOf(event, lost)) })
      // An older version has stored it without these, and nothing else names it once its row has expired.
      if (same !== undefined && event !== undefined) Object.assign(same, { type: event.type, sentAt: event.sentAt })
    }
  }
}

/** Finds the listed loss of a delivery. One that only a letter has shown is known by its id alone. */
export function createFinder(check: Check, { listed }: KeptLosses) {
  const known = Map.groupBy(listed, ({ id }) => id)
  return (recipient: Recipient, event: Identity): KeptLoss | undefined => {
    const mayBe = ({ source, life }: KeptLoss): boolean =>
      source === undefined || event.source === undefined || (source === event.source && life === event.life)
    return known.get(event.id)?.find((one) => recipientOf(check, one) === recipient && mayBe(one))
  }
}

function keptOf(event: KeptEvent, { handlers }: UnaccountedEvent): Partial<KeptLoss> {
  const { source, life, type, first, sentAt, expires } = event
  return omitUndefined({
    source,
    life,
    type,
    sentAt,
    expires: Number.isFinite(expires) ? Math.floor(expires / HOUR_MS) * HOUR_MS : undefined,
    unowed: handlers.length === 0 ? { type, first } : undefined,
  })
}

function addLoss({ listed, counted }: KeptLosses, loss: KeptLoss): void {
  if (listed.length < MAX_KEPT) listed.push(loss)
  else addCount(counted, loss, 1)
}

export function addCount(counted: CountedLosses[], of: Omit<CountedLosses, 'count'>, count: number): void {
  const { consumer, ledgerTable, expires } = of
  const same = counted.find((one) => isSameKind(one, of))
  if (same !== undefined) same.count += count
  else counted.push({ consumer, ledgerTable, count, ...(expires !== undefined && { expires }) })
}

export function isSameKind(one: Omit<CountedLosses, 'count'>, other: Omit<CountedLosses, 'count'>): boolean {
  return one.expires === other.expires && one.consumer === other.consumer && one.ledgerTable === other.ledgerTable
}

export function hasExpired({ expires }: Pick<KeptLoss, 'expires'>, now: number): boolean {
  return expires !== undefined && expires <= now
}

/**
 * The counted losses that a whole pass has not found again, and of which that proves nothing: their rows may be gone, or
 * it could not look at their consumer. `wasDenied`: it has lost the access to some ledger on its way.
 */
export function unproven(check: Check, before: KeptLosses, found: KeptLosses, wasDenied: boolean): CountedLosses[] {
  const { now } = check.times()
  return before.counted.flatMap((some) => {
    const recipient = recipientOf(check, some)
    if (recipient !== undefined && recipient.unknown === undefined && !wasDenied && !hasExpired(some, now)) return []
    const isSame = (one: KeptLoss | CountedLosses): boolean => isSameKind(one, some)
    const count = some.count - totalOf({ listed: found.listed.filter(isSame), counted: found.counted.filter(isSame) })
    return count > 0 ? [{ ...some, count }] : []
  })
}

/** What is lost after a whole pass. A listed loss leaves only through {@link stillOpen}. */
export function mergeLosses(check: Check, before: KeptLosses, found: KeptLosses, wasDenied: boolean): KeptLosses {
  const merged = { listed: [...before.listed], counted: unproven(check, before, found, wasDenied) }
  for (const loss of found.listed) addLoss(merged, loss)
  for (const some of found.counted) addCount(merged.counted, some, some.count)
  return merged
}

/**
 * Leaves out what was handled, closed, forgotten or accepted since. It asks only the ledgers. Once it has found `enough`
 * that are open, it keeps the rest without asking.
 */
export async function stillOpen(check: Check, listed: readonly KeptLoss[], enough = MAX_KEPT): Promise<KeptLoss[]> {
  const open: KeptLoss[] = []
  for (const page of chunksOf(listed, MAX_EVENTS))
    open.push(...(open.length < enough ? await lookUp(check, page) : page))
  return open
}

async function lookUp(check: Check, listed: readonly KeptLoss[]): Promise<readonly KeptLoss[]> {
  const open: (KeptLoss | undefined)[] = []
  await forEachConcurrently(listed.entries(), CONCURRENT_READS, async ([n, loss]) => {
    const recipient = recipientOf(check, loss)
    const recipients = { ...check.recipients, all: recipient === undefined ? [] : [recipient] }
    const lost = await stillLost({ ...check, recipients }, loss)
    open[n] = lost && { ...loss, ...lost }
  })
  return open.filter((loss) => loss !== undefined)
}
