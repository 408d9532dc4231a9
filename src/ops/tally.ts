/** Counts events by handler and state. */
export type Tally = {
  readonly add: (handler: string, state: string, events?: number) => void
  readonly counts: () => Readonly<Record<string, Readonly<Record<string, number>>>>
}

export function createTally(): Tally {
  const handlers = new Map<string, Map<string, number>>()
  const sorted = <Value>(map: ReadonlyMap<string, Value>): [string, Value][] =>
    [...map].sort(([a], [b]) => (a < b ? -1 : 1))

  return {
    add: (handler, state, events = 1) => {
      if (events === 0) return
      const states = handlers.get(handler) ?? new Map<string, number>()
      handlers.set(handler, states.set(state, (states.get(state) ?? 0) + events))
    },
    counts: () =>
      Object.fromEntries(sorted(handlers).map(([handler, states]) => [handler, Object.fromEntries(sorted(states))])),
  }
}

/** Increments the count for `name`. */
export function addOne(counts: Map<string, number>, name: string): void {
  counts.set(name, (counts.get(name) ?? 0) + 1)
}
