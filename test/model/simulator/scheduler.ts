/** A virtual clock with a queue of scheduled callbacks. Time jumps from one callback to the next. */
export type Scheduler = {
  /**
   * The virtual time in epoch milliseconds. Tables and queues use it directly, and each process adds its clock skew.
   */
  readonly now: () => number
  /** Schedules `happen`, after any callbacks that already have the same time. Returns a function that cancels it. */
  readonly at: (time: number, happen: () => void) => () => void
  readonly in: (ms: number, happen: () => void) => () => void
  /**
   * Runs the scheduled callbacks in order, and lets promise callbacks finish after each. Stops when `isOver` returns
   * true, or when no callback is left up to `until` (epoch milliseconds). In the second case, the clock advances to
   * `until`.
   */
  readonly run: (isOver: () => boolean, until?: number) => Promise<void>
  /** How many callbacks have run. Tests use this to detect a run that never ends. */
  readonly steps: () => number
}

type Planned = { readonly time: number; readonly order: number; happen: (() => void) | undefined }

const nextTurn = setImmediate

/**
 * Creates a deterministic scheduler. The code under test batches calls with `setImmediate`, so `run` replaces that
 * global function. The scheduler thus knows when all processes are waiting, and time can advance.
 */
export function createScheduler(start: number): Scheduler {
  const planned: Planned[] = []
  let now = start
  let order = 0
  let steps = 0

  const at: Scheduler['at'] = (time, happen) => {
    const event: Planned = { time: Math.max(time, now), order: order++, happen }
    planned.splice(placeOf(planned, event), 0, event)
    return () => {
      event.happen = undefined
    }
  }
  const next = (): Planned | undefined => {
    while (planned.length > 0 && planned.at(-1)?.happen === undefined) planned.pop()
    return planned.at(-1)
  }
  const run: Scheduler['run'] = async (isOver, until = Number.POSITIVE_INFINITY) => {
    const turns: (() => void)[] = []
    const real = globalThis.setImmediate
    globalThis.setImmediate = ((happen: () => void) => turns.push(happen)) as unknown as typeof setImmediate
    try {
      await settled(turns)
      for (let event = next(); event !== undefined && !isOver(); event = next()) {
        if (event.time > until) break
        planned.pop()
        now = event.time
        steps += 1
        event.happen?.()
        await settled(turns)
      }
      if (Number.isFinite(until) && !isOver()) now = Math.max(now, until)
    } finally {
      globalThis.setImmediate = real
    }
  }
  return { now: () => now, at, in: (ms, happen) => at(now + ms, happen), run, steps: () => steps }
}

/**
 * Returns the index at which to insert a callback. The list is sorted latest first, so that `pop` takes the next one.
 */
function placeOf(planned: readonly Planned[], { time }: Planned): number {
  let low = 0
  let high = planned.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((planned[middle]?.time ?? 0) > time) low = middle + 1
    else high = middle
  }
  return low
}

/** Runs the intercepted `setImmediate` callbacks and all promise callbacks, until they schedule no more. */
async function settled(turns: (() => void)[]): Promise<void> {
  do {
    for (const turn of turns.splice(0)) turn()
    await new Promise<void>((resolve) => nextTurn(resolve))
  } while (turns.length > 0)
}
