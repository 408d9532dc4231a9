import { invalidSetting, omitUndefined } from '../base/options.ts'

export type PageOptions = {
  /** Most items to return. */
  readonly limit?: number
  /** `next` of the page before. Default: the first page. */
  readonly after?: string
}

/** One part of a listing. It yields each item with its position, and goes on behind a position that it is given. */
export type ListPart<Item> = (after: string | undefined) => AsyncIterable<readonly [item: Item, position: string]>

/** Reads one page of a listing whose parts follow each other. Throws `INVALID_SETTING` for a wrong limit or cursor. */
export async function readPage<Item>(
  parts: readonly ListPart<Item>[],
  limit: number,
  after?: string,
): Promise<{ readonly items: readonly Item[]; readonly next?: string }> {
  if (!Number.isInteger(limit) || limit < 1) throw invalidSetting('limit', 'must be a whole number, at least 1')
  const [, first = '0', start] = /^(\d+) (.+)$/s.exec(Buffer.from(String(after), 'base64url').toString()) ?? []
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
  return invalidSetting('after', 'must be `next` of an earlier page of the same listing')
}
