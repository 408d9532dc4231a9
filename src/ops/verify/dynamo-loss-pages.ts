import { gzipSync } from 'node:zlib'
import { chunksOf } from '../../base/chunks.ts'
import { sha256 } from '../../event/event.ts'
import { VERIFIER_PK } from '../../table/definition.ts'
import { numberValue, updateItem } from '../store/dynamo-update.ts'
import { PAGE_PREFIX, readLossPages } from '../store/dynamo-verifier-items.ts'
import type { CheckedSystem } from '../system.ts'
import { MAX_EVENTS } from './findings.ts'
import { addCount, type CountedLosses, isSameKind, type KeptLoss, type KeptLosses } from './kept-losses.ts'

/*
 * The verifier's item lists 1,000 losses. Further ones are in pages beside it, which never change, and the item also counts
 * them. So `status` and older versions have the right number without the pages. A lost page loses ids, but no alarm.
 */

/** `paged`: so many of a count are listed in `pages`. */
type StoredLosses = KeptLosses & {
  readonly counted: readonly (CountedLosses & { readonly paged?: number })[]
  readonly pages?: readonly string[]
}

/** The verifier may not delete items. So each page expires, also one that a crash has left behind. */
const KEEP_SECONDS = 400 * 86_400
/** Another process may still be reading a page that was replaced. */
const KEEP_REPLACED_SECONDS = 3600

/** Lists the losses of the pages again, and adds their keys to `keys`. */
export async function readPages(system: CheckedSystem, losses: KeptLosses, keys: string[]): Promise<KeptLosses> {
  const { listed, counted, pages = [] } = losses as StoredLosses
  const further = pages.length === 0 ? undefined : await readLossPages<KeptLoss>(system, pages)
  if (further) keys.push(...pages)
  const rest = counted.map(({ paged = 0, ...some }: StoredLosses['counted'][number]) => ({
    ...some,
    count: some.count - (further ? paged : 0),
  }))
  return { listed: listed.concat(further ?? []), counted: rest.filter(({ count }) => count > 0) }
}

type Writing = {
  /** That of the state which is being replaced, and the keys of its pages. */
  readonly revision: number
  readonly before: readonly string[]
  /** Gets the keys of the new state. */
  readonly pages: string[]
}

/** Writes the pages that are new, and returns the losses as the verifier's item has them. */
export function createPageWriter(
  { dynamo, outboxTable: tableName, clock }: CheckedSystem,
  { revision, before, pages }: Writing,
): (losses: KeptLosses) => Promise<KeptLosses> {
  const write = async (page: readonly KeptLoss[]): Promise<string> => {
    const text = JSON.stringify(page)
    const name = `${PAGE_PREFIX}${await dynamo.config.region()} ${sha256(text).slice(0, 32)} `
    const known = before.find((key) => key.startsWith(name))
    if (known !== undefined) return known
    // With the revision in its key, it is never a page that an earlier write is about to release.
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
    for (const loss of further) addCount(paged, loss, 1)
    const all = paged.map((some) => ({ ...some }))
    for (const some of losses.counted) addCount(all, some, some.count)
    const counted = all.map((some) => ({ ...some, paged: paged.find((one) => isSameKind(one, some))?.count ?? 0 }))
    return { listed: losses.listed.slice(0, MAX_EVENTS), counted, pages: own } satisfies StoredLosses as KeptLosses
  }
}

/** Lets pages expire that the stored state no longer names. */
export async function releasePages(system: CheckedSystem, keys: readonly string[]): Promise<void> {
  const { dynamo, outboxTable: tableName, clock } = system
  const set = { expires: numberValue(Math.floor(clock.now() / 1000) + KEEP_REPLACED_SECONDS) }
  for (const sk of keys) await updateItem(dynamo, { tableName, key: { pk: VERIFIER_PK, sk }, set })
}
