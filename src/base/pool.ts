/** Runs tasks in FIFO order, with limited concurrency. */
export type Pool = {
  /** Runs a task as soon as a concurrency slot is free, and returns its result. */
  readonly run: <T>(task: () => Promise<T>) => Promise<T>
  /**
   * Runs a task in the background. Resolves as soon as the task has started, which gives the caller backpressure. If
   * the task fails, `idle` reports the error.
   */
  readonly start: (task: () => Promise<unknown>) => Promise<void>
  /** Waits for all tasks that were passed to `start`. If any of them failed, it rejects with the first error. */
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

  // Pass the freed slot directly to the next waiting task, so that a newer task cannot take it first.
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
 * Calls `run` for each item in order, with a maximum concurrency of `most`. Waits for all calls to finish, even if some
 * fail, and then rejects with the first error if there was one.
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

  // Start only as many workers as needed. Most lists are short, and each idle worker would allocate a promise.
  const workers: Promise<void>[] = []
  while (hasMore && workers.length < most) workers.push(work())
  await Promise.all(workers)
  if (errors.length > 0) throw errors[0]
}
