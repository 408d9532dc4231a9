import type { Runner } from '../../testing/lambda/function.ts'

export type ReloadingRunner<Event> = Runner<Event> & {
  /** Runs new invocations with the current code. Invocations that are running keep the old code. */
  readonly reload: () => void
}

/** A runner whose module can be loaded again after its code has changed. */
export function reloadingRunner<Event>(create: () => Runner<Event>): ReloadingRunner<Event> {
  type Generation = { readonly runner: Runner<Event>; running: number }
  let current: Generation = { runner: create(), running: 0 }
  const alive = new Set([current])

  const leave = (generation: Generation): void => {
    if (generation === current || generation.running > 0) return
    alive.delete(generation)
    void generation.runner.stop()
  }

  return {
    reload: () => {
      const old = current
      current = { runner: create(), running: 0 }
      alive.add(current)
      leave(old)
    },
    prepare: async () => {
      const generation = current
      generation.running += 1
      const end = (): void => {
        generation.running -= 1
        leave(generation)
      }

      const run = await generation.runner.prepare().catch((error: unknown) => {
        end()
        throw error
      })
      return (invocation) => run(invocation).finally(end)
    },
    stop: async () => void (await Promise.all([...alive].map(({ runner }) => runner.stop()))),
  }
}
