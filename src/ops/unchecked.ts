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
