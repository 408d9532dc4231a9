import type { Reporter } from '../../handler/task/local-report.ts'
import type { Run, Runner } from '../../testing/lambda/function.ts'

export type ReloadingRunner<Event> = Runner<Event> & {
  /**
   * Runs new invocations with the current code. An invocation that has reached the consumer keeps the old code. One that
   * is still in the start-up code may never get further, so it ends with `REPLACED`.
   */
  readonly reload: () => void
  /** Kills the processes of older code. An invocation that has reached the consumer ends with `OUTDATED`. */
  readonly stopOld: () => void
}

export const REPLACED: Error = new Error('The code has changed before it reached its consumer.')
export const OUTDATED: Error = new Error('dev has ended this run, to repeat it with the code that you have saved.')

/** A runner whose module can be loaded again after its code has changed. */
export function reloadingRunner<Event>(create: () => Runner<Event>): ReloadingRunner<Event> {
  /** `running` has the ids of the invocations that have reached the consumer. */
  type Generation = { readonly runner: Runner<Event>; readonly running: Set<string> }
  let current: Generation = { runner: create(), running: new Set() }
  const alive = new Set([current])

  const end = (generation: Generation): void => {
    alive.delete(generation)
    void generation.runner.stop()
  }

  const leave = (generation: Generation): void => {
    if (generation !== current && generation.running.size === 0) end(generation)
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
        if (generation === current) throw error
        if (!running.has(requestId)) throw REPLACED
        throw alive.has(generation) ? error : OUTDATED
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
    stopOld: () => {
      for (const generation of alive) if (generation !== current) end(generation)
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
