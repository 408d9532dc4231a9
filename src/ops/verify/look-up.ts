import { isFifo } from '../../base/options.ts'
import { sourcedId } from '../../event/event.ts'
import { glanceAtRows, type HoldHead, readAcceptance, readHoldHead } from '../../ledger/dynamo-accounts.ts'
import { type Handling, readEvent } from '../../ledger/handlings.ts'
import { groupHash } from '../../ledger/open-index.ts'
import { isActive, isDone, placeInHold } from '../../ledger/state.ts'
import { openEntries } from '../store/open-lists.ts'
import { queueName } from '../store/sqs-queues.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import {
  currentOf,
  type Identity,
  isOf,
  judgeOpen,
  seenSince,
  type Times,
  type Trace,
  takers,
} from '../wiring/judge.ts'
import type { Recipient } from '../wiring/recipients.ts'
import type { KeptEvent } from './deliveries.ts'

/* The reads of `verify` in a ledger. They reject with the errors of the AWS SDK. */

export const READS_AT_ONCE = 8

/** A trace that was read consistently. */
export type ReadTrace = Trace & { readonly handling?: Handling }

/**
 * Reads the finished rows of many events, cheaply and perhaps a moment old. An event is missing in the result if one of
 * its rows is anything else, or the role may not read in batches.
 */
export async function glance(
  recipient: Recipient,
  events: readonly KeptEvent[],
): Promise<ReadonlyMap<KeptEvent, readonly Trace[]>> {
  const namesOf = ({ first, type }: KeptEvent): readonly string[] =>
    takers([...seenSince(recipient, first), ...currentOf(recipient)], type)
  const keys = events.flatMap((event) => namesOf(event).map((name) => ({ id: event.id, name })))
  const rows = recipient.current && (await ifAllowed(glanceAtRows(recipient.ledger, keys), '', new Set()))
  if (rows === undefined) return new Map()
  const byId = Map.groupBy(rows, ({ id }) => id)
  const found = events.map((event) => [event, byId.get(event.id) ?? []] as const)
  return new Map(
    found
      .filter(([event, own]) => own.every((row) => isDone(row) && isOf(event, row)))
      .map(([event, own]) => [event, own.map((row) => ({ name: row.name, row }))]),
  )
}

/** Reads for one consumer. What it remembers gets old, so create a new one for each page. */
export type Reader = {
  /** All its rows and letters of an event. Undefined if the event is forgotten. */
  readonly traces: (event: Identity) => Promise<readonly ReadTrace[] | undefined>
  readonly head: (hold: string) => Promise<HoldHead | undefined>
}

export function createReader({ ledger, owns }: Recipient): Reader {
  const heads = new Map<string, Promise<HoldHead | undefined>>()
  const head: Reader['head'] = (hold) => {
    const reading = heads.get(hold) ?? readHoldHead(ledger, hold)
    heads.set(hold, reading)
    return reading
  }
  const traceOf = async (handling: Handling): Promise<ReadTrace> => {
    const { id, name, row, parts, redrivenAt = 0 } = handling
    const hold = isActive(row) ? placeInHold(row)?.hold : undefined
    const first = hold === undefined ? undefined : await head(hold)
    const redrives = (row?.history ?? []).filter(({ action }) => action === 'redrive').map(({ at }) => at)
    const sentAgainAt = Math.max(redrivenAt, ...redrives)
    return {
      name,
      row,
      handling,
      hasLetter: parts > 0,
      sentAgainAt,
      isHeld: hold !== undefined && first?.id !== id,
      headSince: first?.id === id ? first.since : undefined,
    }
  }
  const traces: Reader['traces'] = async (event) => {
    const { id, ownId = id, source } = event
    const found = await readEvent(ledger, id)
    const isTaken = source !== undefined && found.handlings.some((one) => (one.event?.source ?? source) !== source)
    const beside = isTaken ? await readEvent(ledger, sourcedId({ id: ownId, source })) : undefined
    const { forgotten, forgottenAt = 0 } = beside ?? found
    if (forgotten && forgottenAt >= (event.life ?? 0)) return undefined
    const all = [...found.handlings, ...(beside?.handlings ?? [])]
    return Promise.all(all.filter((one) => owns(one.name) && isOf(event, one.row ?? one)).map(traceOf))
  }
  return { traces, head }
}

/** Whether an operator has accepted the loss. That ends for a letter that is sent again, or whose turn comes later. */
export async function isAccepted(
  recipient: Recipient,
  { id, life = 0 }: Identity,
  open: readonly Trace[],
): Promise<boolean> {
  const at = await readAcceptance(recipient.ledger, id, recipient.queueUrls.map(queueName))
  return (
    at !== undefined &&
    life <= at &&
    open.every(({ sentAgainAt = 0, headSince = 0 }) => Math.max(sentAgainAt, headSince) <= at)
  )
}

/** Whether an earlier event of its group waits in the consumer's queue. */
export type IsBehind = (
  recipient: Recipient,
  event: Partial<Pick<KeptEvent, 'source' | 'group' | 'sequence'>> | undefined,
) => Promise<boolean>

/**
 * Asks the index `open`, because the outbox row of the waiting event may have expired. It reads a consumer's retries
 * once, and only when an event of it seems to be lost.
 */
export function createQueueCheck(timesNow: () => Times, unchecked: Unchecked): IsBehind {
  const known = new Map<Recipient, Promise<ReadonlyMap<string, number>>>()
  const readFirstWaiting = async (recipient: Recipient): Promise<ReadonlyMap<string, number>> => {
    const first = new Map<string, number>()
    for await (const entry of openEntries(recipient.ledger, { list: 'retrying' }, unchecked)) {
      const { name, row, event: { sequence } = {} } = entry
      if (sequence === undefined || !recipient.owns(name) || !isActive(row)) continue
      if (judgeOpen([{ name, row }], recipient, timesNow()).blocks)
        first.set(entry.groupHash, Math.min(sequence, first.get(entry.groupHash) ?? sequence))
    }
    return first
  }
  return async (recipient, { source, group, sequence } = {}) => {
    if (source === undefined || group === undefined || sequence === undefined || !isFifo(recipient.queueUrl))
      return false
    const reading = known.get(recipient) ?? readFirstWaiting(recipient)
    known.set(recipient, reading)
    return ((await reading).get(groupHash({ source, group })) ?? sequence) < sequence
  }
}
