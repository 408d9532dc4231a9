import { batchRead } from '../../aws/batch-read.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { createDynamoRowStore } from '../../engine/dynamo-row-store.ts'
import { formatSequence, SEQUENCE_DIGITS } from '../../event/event.ts'
import { keyOf, numberOf, type PendingRow, type RowImage } from '../../table/read-row.ts'
import { groupKey, isOrderedKey, itemKey, keyText, type RowKey } from '../../table/row.ts'
import { scanItems } from '../store/dynamo-outbox-rows.ts'
import { deliveredRow, type LeftReason } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import { groupsOf, type ReplayOptions } from './replay-options.ts'
import { fitsReplay } from './select-row.ts'
import { createStaleCheck } from './stale-start.ts'

/** How far a replay has come. A lane is a group, or one row without a group. */
export type Position = {
  /** All lanes up to this row of the scan have begun. */
  readonly after?: RowKey | undefined
  /** The next row of each lane that has begun and not ended. */
  readonly open: readonly Next[]
}

/** `leading`: no row of this group was visited yet. Once one was, all later ones must follow, even if they have expired. */
type Next = RowKey & { readonly leading?: true }

export type Walk = {
  readonly start?: Position | undefined
  /** Aborted by the first error. `visit` must check it after each wait. */
  readonly stop: AbortController
  /** Returns false if it was stopped before it did anything. */
  readonly visit: (row: PendingRow) => Promise<boolean>
  readonly leave?: (reason: LeftReason) => void
  /** Gets each selected row, in any state. */
  readonly notice?: (image: RowImage) => void
  readonly save?: (position: Position) => Promise<void>
}

/** `readAt`: in ms. `more`: the lane may have rows after these. */
type Rows = { readonly images: readonly RowImage[]; readonly readAt: number; readonly more: boolean }

const CONCURRENT_LANES = 8
const GROUP_PAGE = 25
const END_OF_GROUP = '9'.repeat(SEQUENCE_DIGITS)
/** The position is stored this often, so a killed replay repeats at most the events of this time. */
const SAVE_MS = 5000
/** A row that was read longer ago is read again before it is sent, because it may have been forgotten. */
const FRESH_MS = 5000
/** How many seconds to wait for a pending row. After one wait in vain, no other row is waited for. */
const WAIT_SECONDS = 5
/** A group that gets new events faster than they are replayed is left open when it has fallen behind by this much. */
const BEHIND_MS = 60_000
/** The replay stops when the keys of open lanes have this many bytes, because they must fit into one item. */
const MAX_OPEN_BYTES = 100_000

/**
 * Visits the selected rows, those of a group in order. A lane stays open at a pending row, and the next walk continues
 * there. Returns whether nothing is left to do. After an error, it starts nothing more, stores its position, and throws.
 */
export async function walkTable(system: CheckedSystem, options: ReplayOptions, walk: Walk): Promise<boolean> {
  const { dynamo: client, outboxTable: tableName = '', clock } = system
  const { group, dryRun = false, missing = false, to, signal, onProgress } = options
  const { stop, visit, leave, notice, save } = walk
  const first = groupsOf(options).map((one): Next => ({ pk: groupKey(one), sk: formatSequence(0), leading: true }))
  const store = createDynamoRowStore({ client, tableName, clock })
  const isStale = createStaleCheck(system)
  const open = new Map((walk.start?.open ?? first).map((key) => [laneOf(key), key]))
  // The consumer may just have got newer events of a group. They are replayed too, so that the newest comes last.
  const follows = !dryRun && !missing && to === undefined
  let after = walk.start?.after
  let isPatient = !dryRun && !missing
  let savedAt = clock.now()
  let openBytes = 0
  let seen = 0

  const isStopped = (): boolean => stop.signal.aborted || signal?.aborted === true
  const savePosition = async (): Promise<void> => {
    savedAt = clock.now()
    await save?.({ after, open: [...open.values()] })
  }
  const readOne = (key: RowKey): Promise<readonly RowImage[]> =>
    batchRead({ client, tableName, clock }, [itemKey(key)], { ConsistentRead: true })
  const readFrom = async (key: RowKey): Promise<Rows> => {
    const readAt = clock.now()
    if (!isOrderedKey(key)) return { images: await readOne(key), readAt, more: false }
    const page = await store.readGroup({ pk: key.pk, from: key.sk, limit: GROUP_PAGE }, new AbortController().signal)
    return { ...page, images: page.images.filter((image) => isOrderedKey(keyIn(image))), readAt }
  }

  const currentRow = async (read: RowImage, readAt: number): Promise<PendingRow | LeftReason> => {
    // If DynamoDB has deleted the expired row meanwhile, the replay still has it.
    const readAgain = async () => deliveredRow((await readOne(keyIn(read)))[0] ?? read, options)
    let row = !dryRun && clock.now() - readAt > FRESH_MS ? await readAgain() : deliveredRow(read, options)
    for (let waits = 1; row === 'pending' && isPatient && !isStopped(); waits += 1) {
      await clock.sleep(1000)
      row = await readAgain()
      if (row === 'pending' && waits === WAIT_SECONDS) isPatient = false
    }
    return row
  }

  /** Yields the selected rows of a lane. The next ones are read after these were visited. */
  async function* rowsOf(key: RowKey, scanned?: Rows): AsyncGenerator<readonly [RowImage, number]> {
    for (let rows = scanned ?? (await readFrom(key)); !isStopped(); ) {
      const selected = rows.images.filter((image) => fitsReplay(image, options))
      for (const image of selected) yield [image, rows.readAt]
      const last = rows.images.at(-1)
      if (last === undefined || !isOrderedKey(key) || !(rows.more || (follows && selected.length > 0))) return
      rows = await readFrom(nextKey(keyIn(last)))
    }
  }

  /** Returns false if the lane stays open. */
  const walkLane = async (key: Next, scanned?: Rows): Promise<boolean> => {
    const isBehind = watchLag(system)
    let isBlocked = false
    // With `missing`, the handlers have not had the event, so it is never an old state.
    let leading = key.leading === true && !missing
    for await (const [image, readAt] of rowsOf(key, scanned)) {
      notice?.(image)
      let row: PendingRow | LeftReason = isBlocked ? 'pending' : await currentRow(image, readAt)
      if (leading && typeof row !== 'string' && (await isStale(image))) row = 'expired'
      if (isStopped() || isBehind(image)) return false
      if (typeof row === 'string') leave?.(row)
      else if (await visit(row)) leading = false
      else return false
      // With `missing`, nothing is left to do for a pending event: it is still on its way.
      isBlocked = row === 'pending' && !missing
      if (isBlocked) continue
      if (isOrderedKey(key)) open.set(laneOf(key), { ...nextKey(keyIn(image)), ...(leading && { leading }) })
      else open.delete(laneOf(key))
      if (group !== undefined) onProgress?.(++seen)
      if (clock.now() - savedAt >= SAVE_MS) await savePosition()
    }
    return !isBlocked && !isStopped()
  }

  const runLane = async (key: Next, scanned?: Rows): Promise<void> => {
    if (isStopped()) return
    open.set(laneOf(key), key)
    if (scanned !== undefined) after = isOrderedKey(key) ? { pk: key.pk, sk: END_OF_GROUP } : key
    try {
      if ((await walkLane(key, scanned)) || dryRun) open.delete(laneOf(key))
      else openBytes += Buffer.byteLength(JSON.stringify(key))
      if (openBytes > MAX_OPEN_BYTES) stop.abort()
    } catch (error) {
      stop.abort()
      throw error
    }
  }

  const scan = async (): Promise<void> => {
    // A group that has begun reads its other rows itself.
    const hasBegun = (key: RowKey): boolean => isOrderedKey(key) && key.pk === after?.pk && key.sk <= after.sk
    for await (const items of scanItems(system, { index: 0, total: 1, after })) {
      const readAt = clock.now()
      const last = keyOf(items.at(-1))
      const selected = items.filter((item) => !hasBegun(keyIn(item)) && fitsReplay(item, options))
      const lanes = Map.groupBy(selected, (item) => laneOf(keyIn(item)))
      await forEachConcurrently(lanes.values(), CONCURRENT_LANES, (images) => {
        const key = keyIn(images[0])
        return runLane(isOrderedKey(key) ? { ...key, leading: true } : key, {
          images,
          readAt,
          more: key.pk === last?.pk,
        })
      })
      if (isStopped()) return
      if (last !== undefined && !hasBegun(last)) after = last
      seen += items.length
      onProgress?.(seen)
      await savePosition()
    }
  }

  try {
    await forEachConcurrently([...open.values()], CONCURRENT_LANES, runLane)
    if (group === undefined && !isStopped()) await scan()
  } catch (error) {
    // The first error says more. Without this position, the next run continues at the one before.
    await savePosition().catch(() => {})
    throw error
  }
  await savePosition()
  return open.size === 0 && !isStopped()
}

/** Returns a function that tells whether a lane falls further and further behind its writer. */
function watchLag({ clock }: CheckedSystem): (image: RowImage) => boolean {
  const begun = clock.now()
  let least = Number.POSITIVE_INFINITY
  return (image) => {
    const created = numberOf(image['created']) ?? 0
    if (created <= begun) return false
    const lag = clock.now() - created
    least = Math.min(least, lag)
    return lag > least + BEHIND_MS
  }
}

const keyIn = (image: RowImage | undefined): RowKey => keyOf(image) ?? { pk: '', sk: '' }
const laneOf = (key: RowKey): string => (isOrderedKey(key) ? key.pk : keyText(key))
const nextKey = ({ pk, sk }: RowKey): RowKey => ({ pk, sk: formatSequence(Number(sk) + 1) })
