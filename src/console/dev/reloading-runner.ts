import type { Reporter } from '../../handler/task/local-report.ts'
import type { Run, Runner } from '../../testing/lambda/function.ts'

export type ReloadingRunner<Event> = Runner<Event> & {
  /**
   * Runs new invocations with the current code. An invocation that has reached the consumer keeps the old code. One that
   * is still in the start-up code may never get further, so it ends with `REPLACED`.
   */
  readonly reload: () => void
}

export const REPLACED: Error = new Error('The code has changed before it reached its consumer.')

/** A runner whose module can be loaded again after its code has changed. */
export function reloadingRunner<Event>(create: () => Runner<Event>): ReloadingRunner<Event> {
  /** `running` has the ids of the invocations that have reached the consumer. */
  type Generation = { readonly runner: Runner<Event>; readonly running: Set<string> }
  let current: Generation = { runner: create(), running: new Set() }
  const alive = new Set([current])

  const leave = (generation: Generation): void => {
    if (generation === current || generation.running.size > 0) return
    alive.delete(generation)
    void generation.runner.stop()
  }

  const track =
    (generation: Generation, run: Run<Event>): Run<Event> =>
    async (invocation) => {
      const { running } = generation
      const { requestId } = invocation
      const report: Reporter = (said) => {
        if ('outline' in said) running.add(requestId)
        invocation.report?.(said)
      }

      try {
        return await run({ ...invocation, report })
      } catch (error) {
        throw generation === current || running.has(requestId) ? error : REPLACED
      } finally {
        running.delete(requestId)
        leave(generation)
      }
    }

  return {
    reload: () => {
      const old = current
      current = { runner: create(), running: new Set() }
      alive.add(current)
      leave(old)
    },
    prepare: () => {
      const generation = current
      return generation.runner.prepare().then(
        (run) => track(generation, run),
        (error: unknown) => Promise.reject(generation === current ? error : REPLACED),
      )
    },
    stop: async () => void (await Promise.all([...alive].map(({ runner }) => runner.stop()))),
  }
}
