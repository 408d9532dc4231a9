import { queueHash } from '../../table/sent.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { runsHandler } from './namesakes.ts'
import { historyOf } from './version-history.ts'
import type { WiredConsumer } from './wiring.ts'

/** An event's type, and the hashes of its destinations with the Region in its outbox row, as far as they are known. */
export type EventRouting = {
  readonly type?: string | undefined
  readonly sentTo?: readonly string[] | undefined
  readonly region?: string | undefined
}

/**
 * A consumer's share of the ledger rows that it has in common with its namesakes. Each queue loses or delays its
 * messages independently, so `verify` must not judge it by what arrived through another one.
 */
export type LedgerShare = {
  /** Whether only a namesake has run this version. */
  readonly isForeign: (version: string | undefined) => boolean
  /**
   * Whether a namesake answers for this handler. That holds for a handler that has moved there, except for the events
   * from before the move, which went only to the old queue.
   */
  readonly isLeft: (handler: string, event?: EventRouting) => boolean
  /** The handlers that have moved away, but were here when this event went only to this consumer. */
  readonly movedSince: (event: EventRouting & { readonly first: number }) => readonly string[]
  /** Whether a namesake has this handler now, and this consumer does not. */
  readonly isElsewhere: (handler: string, type?: string) => boolean
}

/** Returns undefined for a consumer without namesakes, which has its rows to itself. */
export function shareOf(consumer: WiredConsumer): LedgerShare | undefined {
  const { namesakes = [], manifests = [] } = consumer
  if (namesakes.length === 0) return undefined

  const history = historyOf({ manifests })
  const theirs = historyOf({ manifests: namesakes.flatMap((one) => one.manifests ?? []) })
  const had = (versions: typeof history, handler: string, type?: string): boolean =>
    versions.ofType(type).handlers.some(({ name }) => name === handler)
  const newHomes = (handler: string, type?: string): readonly WiredConsumer[] =>
    runsHandler(consumer, handler, type) ? [] : namesakes.filter((one) => runsHandler(one, handler, type))

  const isLeft: LedgerShare['isLeft'] = (handler, event = {}) => {
    const { type } = event
    if (runsHandler(consumer, handler, type)) return false

    const homes = newHomes(handler, type)
    if (homes.length === 0) return had(theirs, handler, type) && !had(history, handler, type)
    const isFromBefore = wentTo(consumer, event) && !homes.some((one) => wentTo(one, event))
    return !(isFromBefore && (isConsumerWide(handler) || had(history, handler, type)))
  }

  return {
    isForeign: (version = '') => theirs.byVersion.has(version) && !history.byVersion.has(version),
    isLeft,
    movedSince: (event) =>
      history
        .ofType(event.type)
        .handlers.filter(({ from, until }) => from <= event.first && event.first <= until)
        .map(({ name }) => name)
        .filter((name) => newHomes(name, event.type).length > 0 && !isLeft(name, event)),
    isElsewhere: (handler, type) => newHomes(handler, type).length > 0,
  }
}

function wentTo({ queueUrls }: WiredConsumer, { sentTo = [], region }: EventRouting): boolean {
  return queueUrls.some((url) => sentTo.includes(queueHash(url, region)))
}
