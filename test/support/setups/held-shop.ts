import { createHash } from 'node:crypto'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { upTo } from '../up-to.ts'
import type { WiredShop } from './wired-shop.ts'

/** Writes events of the group `g` with about this many bytes of data that does not compress. Returns their ids. */
export async function writeLarge(shop: WiredShop, keys: readonly number[], bytes = 2000): Promise<string[]> {
  const ids: string[] = []
  for (const key of keys) {
    const noise = createHash('shake256', { outputLength: bytes }).update(String(key)).digest('base64')
    ids.push(await shop.write({ key: String(key), group: 'g', data: `secret-${key}! ${noise}` }))
  }
  return ids
}

/** The sort keys of the ledger items that would stay forever. */
export function lastingItems({ rows }: WiredShop): string[] {
  return rows.items().flatMap(({ sk, expires }) => (Number(expires?.N) === NEVER_EXPIRES ? (sk?.S ?? '') : []))
}

export const sharedBodies = (shop: WiredShop): string[] => lastingItems(shop).filter((sk) => sk.startsWith('! body'))

/** The runs of the events `from` to `to` in these handlers, in order, as `handler key`. */
export function runsOf(names: readonly string[], from: number, to: number): string[] {
  return upTo(to).flatMap((key) => (key < from ? [] : names.map((name) => `${name} ${key}`)))
}
