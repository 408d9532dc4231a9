import { OutboxError } from '../../base/errors.ts'
import { isText } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import { checkBooleans } from '../check-booleans.ts'
import { checkRef, type EventRef, findEvent, isStored } from '../find/find-event.ts'
import { separatorText } from '../find/pasted-id.ts'
import { readPastedRef } from '../find/resolve-ids.ts'
import { type Search, type SearchOptions, withUnread } from '../find/search.ts'
import { NOT_IN_SOURCE } from '../format.ts'
import { createResumption, type Resumption } from '../holds/resumption.ts'
import { type HistoryEntry, historyEntry } from '../row-summary.ts'
import { requireReads } from '../store/required-reads.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { stopEvents } from './stop-events.ts'
import type { StopScope } from './stop-pass.ts'
import type { DiscardRelatedSummary, StopFanOutResult } from './stop-summary.ts'

export type DiscardRelatedOptions = SearchOptions & {
  /** The operator's name, which is recorded in each discarded row. 1–64 printable ASCII characters. */
  readonly by: string
  /** The reason for discarding, which is recorded in each row. 1–128 bytes. */
  readonly reason: string
  /**
   * Discards the events only for one handler (`consumer/handler`) or for one consumer (`consumer`). Default: all
   * handlers.
   */
  readonly handler?: string
  /** Reports what would be done, and changes nothing. Default: false. */
  readonly dryRun?: boolean
}

const OPTIONS = {
  by: true,
  reason: true,
  handler: true,
  dryRun: true,
  scanLedgers: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof DiscardRelatedOptions, true>

/**
 * Stops a fan-out by discarding all unfinished work for an event and its follow-up events, including those that are
 * queued, pending or scheduled. The messages stay in their queues until they are next received. Check `stopped` in the
 * result.
 *
 * You can interrupt the call at any time and run it again. Throws `INVALID_SETTING` for invalid options or an unknown
 * event, `UNAVAILABLE`, and AWS SDK errors unchanged. Events discarded before an error stay discarded.
 */
export async function discardRelated(
  outbox: OutboxSystem,
  ref: EventRef,
  options: DiscardRelatedOptions,
): Promise<DiscardRelatedSummary> {
  return (await stopFanOut(outbox, ref, checkOptions('discardRelated', options, OPTIONS))).summary
}

/** Like {@link discardRelated}, but also tells the stopped work apart from the precautions. */
export async function stopFanOut(
  outbox: OutboxSystem,
  target: EventRef,
  options: DiscardRelatedOptions,
  resumption: Resumption = createResumption(),
  scope: StopScope = 'related',
): Promise<StopFanOutResult & { readonly summary: DiscardRelatedSummary }> {
  const { system, act, search } = checkStop(outbox, options)
  const ref = checkRef('discardRelated', target)

  const event = await findEvent(system, await readPastedRef(system, ref, options), search)
  options.signal?.throwIfAborted()
  if (event === undefined || !isStored(event))
    throw new OutboxError(
      'INVALID_SETTING',
      withUnread(`Event not found. ${'id' in ref ? whyNotFound(ref.id, scope) : NOT_IN_SOURCE}`, system, search),
    )

  const result = await stopEvents([event], { ...options, system, act, resumption, scope })
  return { ...result, summary: { id: event.id, ...result.summary } }
}

/** Validates the options, and returns what is needed to find and stop events. Throws `INVALID_SETTING`. */
export function checkStop(
  outbox: OutboxSystem,
  options: DiscardRelatedOptions,
): { readonly system: CheckedSystem; readonly act: HistoryEntry; readonly search: Search } {
  checkOptions('discardRelated', options, OPTIONS)
  checkBooleans(options, ['dryRun', 'scanLedgers'])
  const system = requireReads(checkSystem('discardRelated', outbox))
  const { by, reason, handler } = options
  if (reason === undefined) throw invalidSetting('reason', 'must be set: say why you discard these events')
  if (handler !== undefined && !isText(handler))
    throw invalidSetting('handler', 'must be the name of one handler, as "consumer/handler"')

  const act = historyEntry('discard', { by, reason, at: system.clock.now() })
  return { system, act, search: { ...options, unchecked: new Set(), partlyRead: new Set() } }
}

const whyNotFound = (id: string, scope: StopScope): string =>
  separatorText(id) ??
  `It was never written, or it has expired, or only a scan finds it: add --scan, or use its source and key, as in \`discard <source> <key> --${scope}\`.`
