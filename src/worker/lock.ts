type Task<Result> = () => Promise<Result>
export type Lock = Readonly<Record<'shared' | 'exclusive', <Result>(task: Task<Result>) => Promise<Result>>>

/**
 * A read-write lock. A worker uses `exclusive` to retry an event that was running during a crash, because that event
 * may crash the process again. Every task must finish in bounded time, because other tasks wait for it.
 */
export function createLock(): Lock {
  const running = new Set<Promise<unknown>>()
  let last: Promise<unknown> = Promise.resolve()
  let singles = 0

  return {
    shared: async <Result>(task: Task<Result>): Promise<Result> => {
      while (singles > 0) await last
      const run = task()
      running.add(run)
      return run.finally(() => running.delete(run))
    },
    exclusive: <Result>(task: Task<Result>): Promise<Result> => {
      singles += 1
      const run = last.then(async () => {
        await Promise.allSettled(running)
        return task()
      })
      const end = (): void => {
        singles -= 1
      }
      last = run.then(end, end)
      return run
    },
  }
}
