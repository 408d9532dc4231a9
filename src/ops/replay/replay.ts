import { OutboxError } from '../../errors.ts'
import { type Event, sha256 } from '../../event/event.ts'
import { checkName } from '../../event/validate.ts'
import { checkOptions, HANDLER, inRange, invalidSetting } from '../../options.ts'
import { eachAtOnce } from '../../pool.ts'
import { createDynamoRowStore } from '../../relay/dynamo-row-store.ts'
import { keyOf, type PendingRow, type RowImage, readRow, textOf } from '../../table/read-row.ts'
import { isOrderedKey, pendingShard, rowState } from '../../table/row.ts'
import type { ProgressOptions } from '../dead-letters/list-dead-letters.ts'
import { readTableSize, scanItems } from '../dynamo-outbox-rows.ts'
import { estimateScan, type ScanConsent } from '../inspect/list-rows.ts'
import { historyEntry } from '../inspect/row-summary.ts'
import { type CheckedSystem, type ConsumerResources, checkSystem, type OutboxSystem } from '../system.ts'
import { beginReplay, endReplay, noteProgress, type ReplayRecord } from './dynamo-replay-record.ts'
import { callHandle, type FindUnfinished, openLedger, openQueue, type Send } from './replay-target.ts'

export type ReplayOptions = ProgressOptions &
  ScanConsent & {
    /** Only events from this source. */
    readonly source: string
    /** Only events of this type. Default: all types. */
    readonly type?: string
    /** Only events created at this time or later, in ms since 1970. Default: all events that still have a row. */
    readonly from?: number
    /**
     * Only events created before this time, in ms since 1970. Default: all, including those written during the replay.
     */
    readonly to?: number
    /** The handlers that run again, as `consumer/handler`. All must belong to one consumer. */
    readonly handlers?: readonly string[]
    /**
     * Use this instead of `handlers` to get the events in this process, those of a group in order. It is for the
     * handlers of workers, which have no queue, and for filling a new data store. If it throws, the replay stops. Run
     * it again to continue with that event.
     */
    readonly handle?: (event: Event) => unknown
    /**
     * The consumer whose queue gets the events: a `name` in the system's `consumers`. Default: the consumer in
     * `handlers`.
     */
    readonly consumer?: string
    /**
     * Runs only handlers that have not finished the event. Use it after a queue was purged. Events that the ledger may
     * have forgotten are left out. Default: every handler runs again.
     */
    readonly missing?: boolean
    /** Who runs the replay. Recorded. 1–64 printable ASCII characters. */
    readonly by: string
    /** Why. Recorded. 1–128 bytes. */
    readonly reason?: string
    /** Counts the events and sends nothing. It still reads the whole table. */
    readonly dryRun?: boolean
    /** Runs a replay again that has ended. Default: a replay with the same options does nothing and returns `ended`. */
    readonly again?: boolean
    /** Most events per second, 1–1000. Default: 100, so that the consumer can also handle new events. */
    readonly perSecond?: number
  }

export type ReplaySummary = {
  /** The round in which the handlers run: when the replay began, in ms. Absent in a dry run. */
  readonly round?: number
  /** Events that were sent. In a dry run: events that would be sent. */
  readonly replayed: number
  /** Events that were not sent, because they are dead, pending or forgotten, or because the queue refused them. */
  readonly left: number
  /**
   * Only with `missing`: events that were not sent, because the ledger may have forgotten which handlers have finished
   * them.
   */
  readonly tooOld?: number
  /** Whether the whole table was read. */
  readonly whole: boolean
  /** When the same replay ended before, in ms. This call did nothing. */
  readonly ended?: number
}

const OPTIONS = {
  source: true,
  type: true,
  from: true,
  to: true,
  handlers: true,
  handle: true,
  consumer: true,
  missing: true,
  by: true,
  reason: true,
  dryRun: true,
  again: true,
  perSecond: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof ReplayOptions, true>
const PER_SECOND = { min: 1, max: 1000, default: 100, unit: 'events a second' }
const GROUPS_AT_ONCE = 8
const MAX_HANDLERS = 20

/**
 * Sends relayed events again to the queue of one consumer. There the named handlers run again, even if they have
 * finished these events before. No row changes, and other consumers get nothing. Events of a group come in order, and
 * the newest one comes last. So a handler that stores the latest state ends with the right one.
 *
 * It reads the whole table once, if `onEstimate` agrees. You can stop it at any time, and run it twice at the same
 * time. The same options continue an interrupted replay. After its end they do nothing for 30 days, unless `again` is
 * set. With `missing`, each call starts from the beginning, because the queue may have been purged again.
 *
 * Throws `INVALID_SETTING`, `INVALID_USE` without `onEstimate`, `UNAVAILABLE` if the queue does not answer, and errors
 * of the AWS SDK unchanged.
 */
export async function replay(system: OutboxSystem, options: ReplayOptions): Promise<ReplaySummary> {
  const checked = checkSystem('replay', system)
  const consumer = checkReplay(checked, options)
  const { dryRun = false, missing = false, onEstimate, handle, handlers = [] } = options
  if (onEstimate === undefined) throw new OutboxError('INVALID_USE', NEEDS_SCAN)
  if (!(await onEstimate(estimateScan(await readTableSize(checked))))) return { replayed: 0, left: 0, whole: false }
  // The caller's function counts as one handler.
  const names = handle === undefined ? handlers : ['handle']
  const find = missing && consumer !== undefined ? await openLedger(checked, consumer, names) : async () => names
  if (dryRun) return walk(checked, options, { find, send: async () => true })
  const { by, reason, again = false } = options
  const entry = historyEntry('replay', { by, reason, at: checked.clock.now() })
  const name = missing ? `${nameOf(options)} ${checked.clock.id()}` : nameOf(options)
  const record = await beginReplay(checked, { name, entry, again })
  const { round, ended } = record
  if (ended !== undefined) return { round, replayed: 0, left: 0, whole: true, ended }
  const perSecond = inRange('perSecond', options.perSecond, PER_SECOND)
  const send =
    consumer === undefined
      ? callHandle(checked, { handle, perSecond })
      : openQueue(checked, { queueUrl: consumer.queueUrl, perSecond, missing, round })
  const summary = await walk(checked, options, { record, find, send })
  if (summary.whole) await endReplay(checked, record)
  return { ...summary, round }
}

const NEEDS_SCAN = 'A replay reads the whole table. Set `onEstimate`: it gets the price and can agree.'

type Walk = { readonly find: FindUnfinished; readonly send: Send; readonly record?: ReplayRecord }

async function walk(
  system: CheckedSystem,
  options: ReplayOptions,
  { find, send, record }: Walk,
): Promise<ReplaySummary> {
  const { signal, onProgress, dryRun = false, missing = false, to } = options
  const counts = { replayed: 0, left: 0, ...(missing ? { tooOld: 0 } : {}) }
  const { dynamo, outboxTable = '' } = system
  const store = createDynamoRowStore({ client: dynamo, tableName: outboxTable, clock: system.clock })
  const follows = !dryRun && !missing && to === undefined

  const replayRow = async (row: PendingRow | undefined): Promise<void> => {
    const handlers = row === undefined ? [] : await find(row)
    if (handlers === 'too-old') counts.tooOld = (counts.tooOld ?? 0) + 1
    else if (row === undefined || (handlers.length > 0 && !(await send(row, handlers)))) counts.left += 1
    else if (handlers.length > 0) counts.replayed += 1
  }

  /** Replays rows in order, up to the first one that is not relayed yet. Returns the last row before that one. */
  const replayRows = async (images: readonly RowImage[]): Promise<RowImage | undefined> => {
    for (const [n, image] of images.entries()) {
      if (signal?.aborted) return images[n - 1]
      if (!isWanted(image, options)) continue
      if (follows && isWaiting(image)) return images[n - 1]
      await replayRow(relayedRow(image))
    }
    return images.at(-1)
  }
  /** Replays the newer events of a group too. The consumer has just got them before the older, replayed ones. */
  const finish = async (pk: string, sk: string): Promise<void> => {
    for (let after = sk; !signal?.aborted; ) {
      const range = { pk, from: `${after} `, limit: 25 }
      const { images } = await store.readGroup(range, new AbortController().signal)
      if (images.length === 0) return
      const last = await replayRows(images)
      if (last !== images.at(-1)) await system.clock.sleep(WAIT_MS)
      after = keyOf(last)?.sk ?? after
    }
  }

  let seen = 0
  /** The last row that was read. Its group may continue on the next page. */
  let open = record?.after
  for await (const items of scanItems(system, { index: 0, total: 1, after: record?.after })) {
    const groups = Map.groupBy(items, ({ pk }) => pk?.S ?? '')
    const last = keyOf(items.at(-1))
    if (follows && open !== undefined && isOrderedKey(open) && !groups.has(open.pk)) await finish(open.pk, open.sk)
    const before = open?.sk ?? ''
    const isGoingOn = (pk: string): boolean => pk === open?.pk
    await eachAtOnce(groups, GROUPS_AT_ONCE, async ([pk, images]) => {
      const end = await replayRows(images)
      const isWhole = end === images.at(-1)
      const { sk = isGoingOn(pk) ? before : '' } = keyOf(end) ?? {}
      if (follows && pk.startsWith('G#') && (pk !== last?.pk || !isWhole)) await finish(pk, sk)
    })
    if (signal?.aborted) return { ...counts, whole: false }
    seen += items.length
    onProgress?.(seen)
    open = last ?? open
    // Another run of the same replay has finished.
    if (record !== undefined && last !== undefined && !(await noteProgress(system, record, last))) break
  }
  if (follows && open !== undefined && isOrderedKey(open)) await finish(open.pk, open.sk)
  return { ...counts, whole: signal?.aborted !== true }
}

/** How long to wait for an event that is not relayed yet. */
const WAIT_MS = 1000

function isWaiting(image: RowImage): boolean {
  const state = rowState(textOf(image['shard']))
  return state !== 'relayed' && state !== 'dead'
}

function isWanted(image: RowImage, { source, type, from = 0, to = Number.POSITIVE_INFINITY }: ReplayOptions): boolean {
  const created = Number(image['created']?.N ?? 0)
  const [own = ''] = (keyOf(image)?.pk ?? '').slice(2).split('/')
  const isRow = image['body'] !== undefined || image['forgotten'] !== undefined
  return (
    isRow && own === source && (type === undefined || textOf(image['type']) === type) && created >= from && created < to
  )
}

/**
 * A relayed row in the form that it had when it was pending. Undefined for any other row, and if its data was
 * forgotten.
 */
function relayedRow(image: RowImage): PendingRow | undefined {
  const key = keyOf(image)
  if (key === undefined || rowState(textOf(image['shard']), image['canceled']) !== 'relayed') return undefined
  const reading = readRow({ ...image, shard: { S: pendingShard(key) } }, new Set([textOf(image['region']) ?? '']))
  return reading.kind === 'pending' && !reading.row.forgotten ? reading.row : undefined
}

/** Replays with the same selection have the same name. */
function nameOf({ source, type, from, to, handlers = [], consumer }: ReplayOptions): string {
  return sha256(JSON.stringify([source, type ?? '', from ?? 0, to ?? 0, handlers.toSorted(), consumer ?? '']))
}

/** Returns the consumer whose queue gets the events. Undefined if `handle` gets them. */
function checkReplay({ consumers, outboxTable }: CheckedSystem, options: ReplayOptions): ConsumerResources | undefined {
  checkOptions('replay', options, OPTIONS)
  if (outboxTable === undefined) throw invalidSetting('outboxTable', 'must be set: a replay reads events from it')
  const { source, type, from, to, handle } = options
  checkName('source', source, 'source')
  if (type !== undefined) checkName('type', type)
  for (const [path, time] of Object.entries({ from, to })) {
    if (time !== undefined && !(Number.isSafeInteger(time) && time >= 0))
      throw invalidSetting(path, 'must be a whole number of milliseconds since 1970')
  }
  if (handle !== undefined) {
    const { handlers, consumer, missing } = options
    if (typeof handle === 'function' && [handlers, consumer, missing].every((other) => other === undefined))
      return undefined
    throw invalidSetting('handle', 'must be a function, and cannot be combined with handlers, consumer or missing')
  }
  const { handlers = [] } = options
  const named = Array.isArray(handlers) && handlers.every((name) => typeof name === 'string' && HANDLER.test(name))
  if (!named || handlers.length === 0 || handlers.length > MAX_HANDLERS)
    throw invalidSetting('handlers', `must name 1–${MAX_HANDLERS} handlers, each as "consumer/handler"`)
  const names = new Set(handlers.map((name) => name.split('/', 1)[0]))
  if (names.size > 1)
    throw invalidSetting('handlers', 'must all belong to one consumer, because its queue gets the events')
  const { consumer = [...names][0] } = options
  const [found, ...others] = consumers.filter(({ name }) => name === consumer)
  if (others.some(({ queueUrl }) => queueUrl !== found?.queueUrl))
    throw invalidSetting('consumer', `must name one consumer, but several are called ${consumer}`)
  if (found !== undefined) return found
  const known = consumers.map(({ name }) => name).join(', ') || 'none'
  throw invalidSetting('consumer', `must be one of the system's consumers: ${known}`)
}
