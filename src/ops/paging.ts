import { omitUndefined } from '../base/members.ts'
import { invalidSetting } from '../base/options.ts'

export type PageOptions = {
  /** The maximum number of items to return. */
  readonly limit?: number
  /** The `next` cursor from the previous page. Default: the first page. */
  readonly after?: string
}

/**
 * One data source of a paginated listing. It yields each item with its cursor position, and resumes after the position
 * `after`.
 */
export type ListPart<Item> = (after: string | undefined) => AsyncIterable<readonly [item: Item, position: string]>

/** Reads one page from the concatenation of `parts`. Throws `INVALID_SETTING` for an invalid limit or cursor. */
export async function readPage<Item>(
  parts: readonly ListPart<Item>[],
  limit: number,
  after?: string,
): Promise<{ readonly items: readonly Item[]; readonly next?: string }> {
  if (!Number.isInteger(limit) || limit < 1) throw invalidSetting('limit', 'must be a whole number, at least 1')
  const cursor = Buffer.from(String(after), 'base64url').toString()
  const [, first = '0', start] = /^(\d+) (.+)$/s.exec(cursor) ?? []
  if (after !== undefined && (start === undefined || Number(first) >= parts.length)) throw wrongCursor()

  const items: Item[] = []
  let next: string | undefined
  for (const [n, part] of [...parts.entries()].slice(Number(first))) {
    for await (const [item, position] of part(n === Number(first) ? start : undefined)) {
      if (items.length === limit) return { items, ...omitUndefined({ next }) }
      items.push(item)
      next = Buffer.from(`${n} ${position}`).toString('base64url')
    }
  }
  return { items }
}

export function wrongCursor(): Error {
  return invalidSetting('after', 'must be the cursor of an earlier page of the same listing')
}
