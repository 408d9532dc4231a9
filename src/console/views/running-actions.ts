import type { ProgressOptions } from '../../ops/progress.ts'

/** Lets an action be stopped, and tell how many events it has taken. */
export type ActionControl = Pick<ProgressOptions, 'signal'> & { readonly onDone?: () => void }

type Running = { done: number; readonly stop: AbortController }

type RunningActions = {
  readonly run: <Result>(id: string | undefined, act: (control: ActionControl) => Promise<Result>) => Promise<Result>
  readonly progress: (id: string) => number
  readonly stop: (id: string) => void
}

/** Keeps track of the redrives and discards that a dialog has begun. The dialog chooses the `id`. */
export function createRunningActions(): RunningActions {
  const all = new Map<string, Running>()
  // The request that stops an action can overtake the one that begins it.
  const get = (id: string): Running => all.getOrInsert(id, { done: 0, stop: new AbortController() })

  return {
    run: async (id, act) => {
      if (id === undefined) return act({})

      const own = get(id)
      try {
        return await act({ signal: own.stop.signal, onDone: () => (own.done += 1) })
      } finally {
        all.delete(id)
      }
    },
    progress: (id) => all.get(id)?.done ?? 0,
    stop: (id) => get(id).stop.abort(),
  }
}
