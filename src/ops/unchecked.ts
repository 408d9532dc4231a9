import { errorName, isAccessDenied } from '../base/errors.ts'

/**
 * Collects the checks that an operation had to leave out, each as "what: why". They are returned in the result's
 * `unchecked` field.
 */
export type Unchecked = Set<string>

export type WithUnchecked = {
  /** What could not be checked, and why. Absent if nothing was left out. */
  readonly unchecked?: readonly string[]
}

export const NO_OUTBOX = 'the outbox table: none is known (--outbox-table)'

/** IAM has denied a read to an operation that changes data: see `requireReads`. It keeps the name of the SDK's error. */
export class DeniedRead extends Error {
  /** Undefined for a read of a queue. */
  readonly tableName: string | undefined

  constructor(permission: string, tableName: string | undefined, cause: unknown) {
    super(`Missing permission: ${permission}. Ask for it, or use another role (AWS_PROFILE).`, { cause })
    this.name = errorName(cause)
    this.tableName = tableName
  }
}

/** Whether IAM has denied a request that the operation may leave out. */
export function isDenied(error: unknown): boolean {
  return isAccessDenied(errorName(error)) && !(error instanceof DeniedRead)
}

/** Ignores the failure of a read, unless the operation must stop for it. */
export function ignoreUnlessRequired(error: unknown): undefined {
  if (error instanceof DeniedRead) throw error
}

/** Awaits a read. If IAM denies it, adds `what` to `unchecked` and returns undefined. An operation that changes data throws instead. */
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

/** Returns the items as an array, or undefined if there are none, so that results can omit empty lists. */
export function undefinedIfEmpty<Item>(items: Iterable<Item>): readonly Item[] | undefined {
  const list = [...items]
  return list.length === 0 ? undefined : list
}

/**
 * Merges messages that differ only in one name into a single message that lists all the names. Otherwise the same
 * sentence would be shown for each consumer, queue or table. Also used in the browser.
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
