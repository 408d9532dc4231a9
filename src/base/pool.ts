/** Runs tasks in the order in which they come, and only a limited number at the same time. */
export type Pool = {
  /** Runs a task when there is room for it, and returns its result. */
  readonly run: <T>(task: () => Promise<T>) => Promise<T>
  /**
   * Resolves when the task has begun, so that you do not add tasks faster than they are done. `idle` reports their
   * errors.
   */
  readonly start: (task: () => Promise<unknown>) => Promise<void>
  /** Resolves when no started task is running. Rejects with the first error of a started task. */
  readonly idle: () => Promise<void>
}

export function createPool(size: number): Pool {
  const waiting: (() => void)[] = []
  const running = new Set<Promise<unknown>>()
  const errors: unknown[] = []
  let free = size

  const enter = async (): Promise<void> => {
    if (free > 0) free -= 1
    else await new Promise<void>((resolve) => waiting.push(resolve))
  }
  // The free place goes directly to the next task in line, so that no later task can take it.
  const leave = (): void => {
    const next = waiting.shift()
    if (next === undefined) free += 1
    else next()
  }
  const run = async <T>(task: () => Promise<T>): Promise<T> => {
    await enter()
    try {
      return await task()
    } finally {
      leave()
    }
  }
  return {
    run,
    start: async (task) => {
      await enter()
      const ended = task()
        .catch((error: unknown) => errors.push(error))
        .finally(() => {
          running.delete(ended)
          leave()
        })
      running.add(ended)
    },
    idle: async () => {
      while (running.size > 0) await Promise.all(running)
      if (errors.length > 0) throw errors[0]
    },
  }
}

/**
 * Runs a function for each item, with at most `most` at the same time. They begin in order. Resolves when all have
 * ended, or then rejects with the first error.
 */
export async function forEachConcurrently<Item>(
  items: Iterable<Item>,
  most: number,
  run: (item: Item) => Promise<unknown>,
): Promise<void> {
  const errors: unknown[] = []
  const queue = items[Symbol.iterator]()
  let hasMore = true
  const work = async (): Promise<void> => {
    for (let next = queue.next(); !next.done; next = queue.next()) {
      await run(next.value).catch((error: unknown) => errors.push(error))
    }
    hasMore = false
  }
  // Most lists are short, and each idle worker would cost a promise.
  const workers: Promise<void>[] = []
  while (hasMore && workers.length < most) workers.push(work())
  await Promise.all(workers)
  if (errors.length > 0) throw errors[0]
}
