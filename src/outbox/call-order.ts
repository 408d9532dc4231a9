import type { Clock } from '../base/clock.ts'

/**
 * Runs `work` when all earlier work with one of the same names has ended. At `deadline` (ms of the clock), it
 * stops waiting.
 *
 * After a conflict, `work` calls `rejoin`. If it was started together with all that waited, it then waits in line again.
 * That happens only once, so that a call still ends soon during an outage.
 */
export type CallOrder = <Result>(
  names: readonly string[],
  deadline: number | undefined,
  work: (rejoin?: () => Promise<void>) => Promise<Result>,
) => Promise<Result>

/** How long a call that hangs can keep the next one waiting. Milliseconds. */
const HANG_MS = 1000
/** If so many calls in a row hang, DynamoDB is the cause, and all that wait start at once. */
const MAX_HUNG = 3

type QueuedCall = {
  /** Resolves when the call begins, with the number of calls that hung just before it. */
  readonly begun: Promise<number>
  readonly ended: Promise<void>
}

/** `isCrowded`: all calls that waited have started at once. */
type Begun = { readonly isCrowded: boolean; readonly end: () => void }

const shared = new WeakMap<Clock, CallOrder>()

/** The order of the calls of all outbox objects with this clock. Outside tests, a process has only one clock. */
export function callOrderOf(clock: Clock): CallOrder {
  const order = shared.get(clock) ?? createCallOrder(clock)
  shared.set(clock, order)
  return order
}

/**
 * Runs calls for one group or timer one at a time, in the order in which they came. Side by side, they would all read
 * the same number, and all but one would fail. This only saves requests: conditions in the table keep the rows right.
 */
export function createCallOrder(clock: Clock): CallOrder {
  const last = new Map<string, QueuedCall>()

  const isInTime = async (promise: Promise<unknown>, ms: number): Promise<boolean> => {
    const timer = new AbortController()
    const timeUp = clock.sleep(Math.max(0, ms), timer.signal).then(() => false)
    return Promise.race([promise.then(() => true), timeUp]).finally(() => timer.abort())
  }

  const waitFor = async ({ begun, ended }: QueuedCall): Promise<number> => {
    const hung = await begun
    if (hung >= MAX_HUNG) return hung
    return (await isInTime(ended, HANG_MS)) ? 0 : hung + 1
  }

  const begin = async (names: readonly string[], deadline: number | undefined): Promise<Begun> => {
    // A call joins all its lines in one step, so two calls never wait for each other.
    const before = names.flatMap((name) => last.get(name) ?? [])
    const { promise: ended, resolve: end } = Promise.withResolvers<void>()
    const call = { ended, begun: Promise.all(before.map(waitFor)).then((counts) => Math.max(0, ...counts)) }
    for (const name of names) last.set(name, call)
    const leave = (): void => {
      for (const name of names) if (last.get(name) === call) last.delete(name)
    }
    const isLate = before.length > 0 && deadline !== undefined && !(await isInTime(call.begun, deadline - clock.now()))
    const isCrowded = !isLate && (await call.begun) >= MAX_HUNG
    // Later calls form a new line.
    if (isCrowded) leave()
    return {
      isCrowded,
      end: () => {
        end()
        leave()
      },
    }
  }

  return async (names, deadline, work) => {
    if (names.length === 0) return work()
    const first = await begin(names, deadline)
    let second: Begun | undefined
    try {
      return await work(async () => {
        if (first.isCrowded) second ??= await begin(names, deadline)
      })
    } finally {
      first.end()
      second?.end()
    }
  }
}
