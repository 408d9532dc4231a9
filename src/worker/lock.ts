/** After `unlock`, the task goes on without the lock. */
type Task<Result> = (unlock: () => void) => Promise<Result>
export type Lock = Readonly<Record<'shared' | 'exclusive', <Result>(task: Task<Result>) => Promise<Result>>>

/**
 * A read-write lock. A worker uses `exclusive` to retry an event that was running during a crash, because that event
 * may crash the process again. Every task must finish or unlock in bounded time, because other tasks wait for it.
 */
export function createLock(): Lock {
  const running = new Set<Promise<unknown>>()
  let last: Promise<unknown> = Promise.resolve()
  let singles = 0

  return {
    shared: async <Result>(task: Task<Result>): Promise<Result> => {
      while (singles > 0) await last
      const { result, unlocked } = start(task)
      running.add(unlocked)
      void unlocked.then(() => running.delete(unlocked))
      return result
    },
    exclusive: async <Result>(task: Task<Result>): Promise<Result> => {
      singles += 1
      const started = last.then(async () => {
        await Promise.all(running)
        return start(task)
      })
      const end = (): void => {
        singles -= 1
      }
      last = started.then(({ unlocked }) => unlocked).then(end, end)
      return (await started).result
    },
  }
}

function start<Result>(task: Task<Result>): { readonly result: Promise<Result>; readonly unlocked: Promise<void> } {
  const { promise: unlocked, resolve } = Promise.withResolvers<void>()
  const unlock = (): void => resolve()
  const result = task(unlock)
  result.then(unlock, unlock)
  return { result, unlocked }
}
