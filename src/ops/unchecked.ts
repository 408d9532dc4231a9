import { errorName } from '../base/errors.ts'

/** Collects what a call could not look at, each as "what: why". Its result then says so. */
export type Unchecked = Set<string>

export type MaybeUnchecked = {
  /** What could not be looked at, and why. Absent if everything was. */
  readonly unchecked?: readonly string[]
}

export function isDenied(error: unknown): boolean {
  return errorName(error).startsWith('AccessDenied')
}

/** Awaits a read that the role may not allow. Then it returns undefined, and adds `what` to `unchecked`. */
export async function ifAllowed<Result>(
  read: Promise<Result>,
  what: string,
  unchecked: Unchecked,
): Promise<Result | undefined> {
  try {
    return await read
  } catch (error) {
    if (!isDenied(error)) throw error
    unchecked.add(what)
    return undefined
  }
}

/** For optional lists in a result: undefined instead of an empty one. */
export function ifAny<Item>(items: Iterable<Item>): readonly Item[] | undefined {
  const list = [...items]
  return list.length === 0 ? undefined : list
}

/**
 * For people: entries that differ only in one name become one entry with all these names. Otherwise each consumer, queue
 * or table would repeat the same sentence. This also runs in the browser.
 */
export function mergeAlike(unchecked: readonly string[]): readonly string[] {
  const merged: { readonly words: readonly string[]; at?: number; readonly names: string[] }[] = []
  for (const entry of new Set(unchecked)) {
    const words = entry.split(/(:? )/)
    const differences = (other: readonly string[]): number[] => words.flatMap((word, n) => (word === other[n] ? [] : n))
    const alike = merged.find((one) => {
      const [at = 0, ...more] = differences(one.words)
      const isName = !/^[\d,]+$|[,.]$/.test(words[at] ?? '')
      return one.words.length === words.length && more.length === 0 && isName && (one.at ?? at) === at
    })
    if (alike === undefined) {
      merged.push({ words, names: [] })
      continue
    }
    const [at = 0] = differences(alike.words)
    alike.at = at
    alike.names.push(words[at] ?? '')
  }
  return merged.map(({ words, at, names }) =>
    words.map((word, n) => (n === at ? [word, ...names].join(', ') : word)).join(''),
  )
}
