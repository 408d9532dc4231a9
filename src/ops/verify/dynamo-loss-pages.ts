import { gzipSync } from 'node:zlib'
import { regionOf } from '../../aws/region.ts'
import { chunksOf } from '../../base/chunks.ts'
import { sha256 } from '../../event/event.ts'
import { VERIFIER_PK } from '../../table/definition.ts'
import { numberValue, updateItem } from '../store/dynamo-update.ts'
import { PAGE_PREFIX, readLossPages } from '../store/dynamo-verifier-items.ts'
import type { CheckedSystem } from '../system.ts'
import { MAX_EVENTS } from './findings.ts'
import {
  addCount,
  type CountedLosses,
  countOf,
  isSameKind,
  type RecordedLoss,
  type RecordedLosses,
} from './recorded-losses.ts'

/*
 * The verifier keeps its state in one DynamoDB item, which lists up to 1,000 lost events. Any further ones are listed
 * in immutable overflow items, called pages in the code. The state item still counts those events, so `status` gets the
 * correct total without reading the overflow items. If an overflow item is missing, its event ids are gone, but the
 * alarm still fires.
 */

/**
 * The lost events as the verifier's state item stores them. The item lists the first 1,000, and has only counts for the
 * rest. Their details are in overflow items, whose keys are in `pages`. In each count, `paged` says how many of the
 * events those overflow items list.
 */
type StoredLosses = RecordedLosses & {
  readonly counted: readonly (CountedLosses & { readonly paged?: number })[]
  readonly pages?: readonly string[]
}

/**
 * TTL of the overflow items, which list the lost events that do not fit into the verifier's state item. The verifier
 * has no permission to delete items, so TTL cleans them up, including any orphaned by a crash.
 */
const KEEP_SECONDS = 400 * 86_400
/**
 * When an overflow item with lost events is no longer needed, it is kept for this long, because another process may
 * still be reading it.
 */
const KEEP_REPLACED_SECONDS = 3600

/**
 * Reads the lost events that did not fit into the verifier's state item from the overflow items, and merges them back
 * into `listed`. Appends the sort keys of the overflow items to `keys`.
 */
export async function readPages(
  system: CheckedSystem,
  losses: RecordedLosses,
  keys: string[],
): Promise<RecordedLosses> {
  const { listed, counted, pages = [] } = losses as StoredLosses
  const further = pages.length === 0 ? undefined : await readLossPages<RecordedLoss>(system, pages)
  if (further) keys.push(...pages)

  const rest = counted.map(({ paged = 0, ...some }: StoredLosses['counted'][number]) => ({
    ...some,
    count: some.count - (further ? paged : 0),
  }))
  return { listed: listed.concat(further ?? []), counted: rest.filter(({ count }) => count > 0) }
}

type PageWriteOptions = {
  /**
   * The revision of the verifier state that is being replaced. `before` has the keys of its overflow items, which list
   * the lost events that do not fit into the state item.
   */
  readonly revision: number
  readonly before: readonly string[]
  /** An output parameter. The writer appends the keys of the overflow items that the new verifier state refers to. */
  readonly pages: string[]
}

/**
 * Returns a function that prepares the lost events for saving. The verifier's state item has room for 1,000, so the
 * function writes the rest to overflow items, and returns what remains for the state item. Unchanged overflow items are
 * not rewritten.
 */
export function createPageWriter(
  { dynamo, outboxTable: tableName, clock }: CheckedSystem,
  { revision, before, pages }: PageWriteOptions,
): (losses: RecordedLosses) => Promise<RecordedLosses> {
  const write = async (page: readonly RecordedLoss[]): Promise<string> => {
    const text = JSON.stringify(page)
    const name = `${PAGE_PREFIX}${await regionOf(dynamo)} ${sha256(text).slice(0, 32)} `
    const known = before.find((key) => key.startsWith(name))
    if (known !== undefined) return known

    // The key is a hash of the content plus the state's revision. Without the revision, a new item could get the key of
    // an obsolete item with the same content. Another process that is cleaning up the obsolete item would then make the
    // new one expire.
    const key = { pk: VERIFIER_PK, sk: `${name}${revision}` }
    const set = { losses: { B: gzipSync(text) }, expires: numberValue(Math.floor(clock.now() / 1000) + KEEP_SECONDS) }
    await updateItem(dynamo, { tableName, key, set })
    return key.sk
  }

  return async (losses) => {
    const further = losses.listed.slice(MAX_EVENTS)
    if (further.length === 0) return losses

    const own: string[] = []
    for (const page of chunksOf(further, MAX_EVENTS)) own.push(await write(page))
    pages.push(...own)

    const paged: CountedLosses[] = []
    for (const loss of further) addCount(paged, countOf(loss), 1)
    const all = paged.map((some) => ({ ...some }))
    for (const some of losses.counted) addCount(all, some, some.count)
    const counted = all.map((some) => ({ ...some, paged: paged.find((one) => isSameKind(one, some))?.count ?? 0 }))
    return { listed: losses.listed.slice(0, MAX_EVENTS), counted, pages: own } satisfies StoredLosses as RecordedLosses
  }
}

/**
 * Shortens the TTL of overflow items (extra lists of lost events) that the verifier's state item no longer refers to.
 */
export async function releasePages(system: CheckedSystem, keys: readonly string[]): Promise<void> {
  const { dynamo, outboxTable: tableName, clock } = system
  const set = { expires: numberValue(Math.floor(clock.now() / 1000) + KEEP_REPLACED_SECONDS) }
  for (const sk of keys) await updateItem(dynamo, { tableName, key: { pk: VERIFIER_PK, sk }, set })
}
