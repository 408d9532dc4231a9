import { hash } from 'node:crypto'
import type { Clock } from '../base/clock.ts'
import { OutboxError } from '../base/errors.ts'
import { checkOptions, checkType, invalidSetting, isText } from '../base/options.ts'
import { consoleLogger, type Logger } from '../base/telemetry.ts'
import { convertData, type DataCheck, prepareCheck } from '../event/check-data.ts'
import type { Cancel, NewEvent } from '../event/event.ts'
import { headersOf, TRACEPARENT } from '../event/inherited-headers.ts'
import { canonicalJson } from '../event/json.ts'
import { checkCancel, invalidEvent, isAttributeText, type ValidEvent, validateEvent } from '../event/validate.ts'
import { groupKey, rowKey } from '../table/row.ts'
import type { CallOrder } from './call-order.ts'
import { checkForm, plainWrite } from './check-transaction.ts'
import type { CommitRequest, Session } from './commit.ts'
import { snapshot } from './snapshot.ts'
import { type TimerUse, timersOf } from './timer-uses.ts'

/** Who delivers the events: relay and sweeper, or workers. `pull` is the deprecated name of `worker`. */
export type DeliveryKind = 'relay' | 'worker' | 'pull'

/** What every call needs. Without `outbox`, a call cannot write events. */
export type CommitDeps = {
  readonly session: Session
  readonly clock: Clock
  readonly outbox?: {
    readonly tableName: string
    readonly region?: string | undefined
    readonly delivery?: DeliveryKind
    readonly inOrder: CallOrder
    readonly logger?: Logger | undefined
    /** Returns the current `traceparent` header of W3C Trace Context. Each event gets it. */
    readonly traceparent?: (() => string | undefined) | undefined
  }
}

/** One call, checked. It stays the same for all tries. */
export type Call = Drafts & {
  readonly request: CommitRequest
  readonly cancels: readonly Cancel[]
  readonly timers: readonly TimerUse[]
  /** A random id. It is stored in the pointers and canceled rows, so that a repeated request recognizes its own. */
  readonly id: string
  /** When the call began, in ms: `created` of its rows. */
  readonly created: number
  readonly region: string
  readonly delivery: DeliveryKind
  readonly tableName: string
}

const OPTIONS = {
  writes: true,
  guards: true,
  guardsFor: true,
  handled: true,
  events: true,
  cancels: true,
  onExisting: true,
  deadline: true,
  send: true,
  token: true,
} satisfies Record<keyof CommitRequest, true>

/**
 * Checks a request, and sets what all its tries share: ids, time and Region. Returns undefined if two of its events
 * have the same key but different content. Throws `INVALID_EVENT`, `INVALID_TRANSACTION`, `INVALID_SETTING` or
 * `INVALID_USE`.
 */
export async function openCall(
  { session, clock, outbox }: CommitDeps,
  given: CommitRequest,
): Promise<Call | undefined> {
  checkRequest(given)
  // Everything is copied before the first await, because the caller may change its objects from then on.
  const request = { ...given, writes: snapshot(given.writes.map(plainWrite)) }
  // The type of `ctx.commit` cannot know the client, and allows both forms.
  const takesBothForms = request.guards !== undefined && request.send === undefined
  for (const [n, write] of request.writes.entries()) checkForm(write, n, takesBothForms ? undefined : session.kind)
  const hasEvents = request.events.length > 0
  const cancels = (request.cancels ?? []).map((one, n) => checkCancel(one, `cancels[${n}]`))
  if (outbox === undefined && (hasEvents || cancels.length > 0))
    throw new OutboxError('INVALID_USE', 'Events need an outbox. Create one for this consumer with createOutbox.')
  const created = clock.now()
  const traceparent = hasEvents ? currentTrace(outbox) : undefined
  const drafted = await draftEvents(request.events, {
    traceparent,
    newId: clock.id,
    now: created,
    logger: outbox?.logger,
  })
  if (drafted === undefined) return undefined
  checkNumbering(drafted.drafts)
  const timers = timersOf(drafted.drafts, cancels, request.guards !== undefined)
  const delivery = outbox?.delivery ?? 'relay'
  const later = drafted.drafts.find(({ deliverAt }) => deliverAt !== undefined)
  if (later !== undefined && delivery === 'worker')
    throw invalidEvent(
      `${later.path}.deliverAt`,
      'cannot be used with workers: they take every event at once. Leave it out, or let the relay deliver the events',
    )
  const region = hasEvents ? (outbox?.region ?? (await session.region().catch(() => ''))) : ''
  if (hasEvents && !isText(region))
    throw invalidSetting('region', 'is missing. Set AWS_REGION, or set it on the client or in createOutbox')
  return {
    drafts: drafted.drafts,
    draftOf: drafted.draftOf,
    request,
    cancels,
    timers,
    id: clock.id(),
    created,
    region,
    delivery,
    tableName: outbox?.tableName ?? '',
  }
}

function checkRequest(request: CommitRequest): void {
  checkOptions('transaction', request, OPTIONS)
  const { writes, events, cancels = [], onExisting, send, token } = request
  if (!Array.isArray(writes)) throw invalidSetting('writes', 'must be an array of actions')
  if (!Array.isArray(events)) throw invalidSetting('events', 'must be an array of events')
  if (!Array.isArray(cancels))
    throw invalidSetting('cancels', 'must be an array of events, each with source, and key or timer')
  if (onExisting !== 'cancel' && onExisting !== 'commit')
    throw invalidSetting('onExisting', 'must be "cancel" or "commit"')
  checkType('send', send, 'function')
  if (token !== undefined && !(isText(token) && token.length <= 36))
    throw invalidSetting('token', 'must be text of 1–36 characters')
}

/** The current `traceparent`. An invalid one is left out, because tracing must never make a write fail. */
function currentTrace(outbox: CommitDeps['outbox']): string | undefined {
  try {
    const text: unknown = outbox?.traceparent?.()
    return typeof text === 'string' && isAttributeText(text) && TRACEPARENT.test(text) ? text : undefined
  } catch {
    return undefined
  }
}

/** An event of a call, checked and ready to be stored. Only the number of an `auto` event is still missing. */
export type Draft = {
  readonly event: ValidEvent
  /** Where the event is in the call, for error messages: `events[1]`. */
  readonly path: string
  /** Created once for the call, so that all tries write the same event. */
  readonly id: string
  readonly dataText: string
  /** ms. Only if the event is delivered later. */
  readonly deliverAt?: number
  /** Only with a key: the same key with the same hash is a duplicate. */
  readonly hash?: string
}

/** The events of one call. Equal events with the same key become one draft. */
type Drafts = {
  readonly drafts: readonly Draft[]
  /** For each event of the call, in order: the index of its draft, and whether an earlier event has the same draft. */
  readonly draftOf: readonly { readonly draft: number; readonly twin: boolean }[]
}

type Around = {
  readonly traceparent: string | undefined
  readonly newId: () => string
  readonly now: number
  readonly logger?: Logger | undefined
}

/** One year, also if it is a leap year. Milliseconds. */
const MAX_AHEAD_MS = 366 * 86_400_000

/**
 * Checks the events of one call. Throws `INVALID_EVENT` with a path such as `events[1].data.total` if one is wrong.
 * Returns undefined if two events have the same key but a different type, group or data.
 */
export async function draftEvents(events: readonly NewEvent[], around: Around): Promise<Drafts | undefined> {
  const drafts: Draft[] = []
  const draftOf: { draft: number; twin: boolean }[] = []
  const byKey = new Map<string, number>()
  const taken = [...events].map((event, n) => draftEvent(event, `events[${n}]`, around))
  for (const { draft, check } of taken) {
    if (check !== undefined) await check()
    const key = draft.event.key && rowKey({ source: draft.event.source, key: draft.event.key }).pk
    const twin = key === undefined ? undefined : byKey.get(key)
    if (twin !== undefined && draft.hash !== drafts[twin]?.hash) return undefined
    if (key !== undefined && twin === undefined) byKey.set(key, drafts.length)
    draftOf.push({ draft: twin ?? drafts.length, twin: twin !== undefined })
    if (twin === undefined) drafts.push(draft)
  }
  return { drafts, draftOf }
}

function draftEvent(given: NewEvent, path: string, around: Around): { draft: Draft; check: DataCheck | undefined } {
  const { traceparent, newId, now, logger = consoleLogger } = around
  const valid = validateEvent(given, path)
  const converted = convertData(given, valid.data, path)
  const { dataText } = converted
  const check = prepareCheck(given, converted, path, logger)
  const headers = headersOf(given, valid.headers, traceparent)
  const deliverAt = valid.deliverAt === undefined ? now : Date.parse(valid.deliverAt)
  if (deliverAt > now + MAX_AHEAD_MS) throw invalidEvent(`${path}.deliverAt`, 'must be at most a year ahead')
  const later = deliverAt > now ? { deliverAt } : {}
  const draft = { event: { ...valid, headers }, path, id: newId(), dataText, ...later }
  if (valid.key === undefined) return { draft, check }
  // Headers, times and the order of members are not part of the hash: they may differ when a call is repeated.
  const content = canonicalJson([valid.type, valid.group ?? null, JSON.parse(dataText)])
  return { draft: { ...draft, hash: hash('sha256', content, 'base64url') }, check }
}

/**
 * Refuses `auto` and given numbers in one group. An `auto` number follows the highest stored one, and would ignore
 * those that are given in the same call.
 */
function checkNumbering(drafts: readonly Draft[]): void {
  if (drafts.length < 2) return
  const given = new Set(drafts.filter(({ event }) => event.sequence !== 'auto').map(groupOf))
  if (drafts.some((draft) => draft.event.sequence === 'auto' && given.has(groupOf(draft))))
    throw invalidEvent(
      'events',
      'must not mix "auto" and given numbers in one group. Give all numbers of the group, or none',
    )
}

/** The partition key of the event's group. Undefined for an event without a group. */
export function groupOf({ event: { source, group } }: Draft): string | undefined {
  return group === undefined ? undefined : groupKey({ source, group })
}
