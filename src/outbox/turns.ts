import type { Clock } from '../clock.ts'

/**
 * Runs `work` when all earlier work with one of the same names has had its turn. At `deadline` (ms of the clock), it
 * stops waiting.
 */
export type Turns = <Result>(
  names: readonly string[],
  deadline: number | undefined,
  work: () => Promise<Result>,
) => Promise<Result>

/** How long a call that hangs can keep the next one waiting. Milliseconds. */
const TURN_MS = 1000
/** If so many calls in a row hang, DynamoDB is the cause, and all that wait start at once. */
const MAX_HUNG = 3

type Turn = {
  /** Resolves when the turn begins, with the number of calls that hung just before it. */
  readonly begun: Promise<number>
  readonly ended: Promise<void>
}

/**
 * Lets calls for one group or timer take turns, in the order in which they came. Side by side, they would all read the
 * same number, and all but one would fail. Turns only save requests: conditions in the table keep the rows right.
 */
export function createTurns(clock: Clock): Turns {
  const last = new Map<string, Turn>()

  const isInTime = async (promise: Promise<unknown>, ms: number): Promise<boolean> => {
    const timer = new AbortController()
    const timeUp = clock.sleep(Math.max(0, ms), timer.signal).then(() => false)
    return Promise.race([promise.then(() => true), timeUp]).finally(() => timer.abort())
  }

  const waitFor = async ({ begun, ended }: Turn): Promise<number> => {
    const hung = await begun
    if (hung >= MAX_HUNG) return hung
    return (await isInTime(ended, TURN_MS)) ? 0 : hung + 1
  }

  return async (names, deadline, work) => {
    if (names.length === 0) return work()
    // A call joins all its lines in one step, so two calls never wait for each other.
    const before = names.flatMap((name) => last.get(name) ?? [])
    const { promise: ended, resolve: end } = Promise.withResolvers<void>()
    const turn = { ended, begun: Promise.all(before.map(waitFor)).then((counts) => Math.max(0, ...counts)) }
    for (const name of names) last.set(name, turn)
    const leave = (): void => {
      for (const name of names) if (last.get(name) === turn) last.delete(name)
    }
    try {
      if (before.length > 0 && deadline !== undefined) await isInTime(turn.begun, deadline - clock.now())
      // Later calls form a new line.
      else if ((await turn.begun) >= MAX_HUNG) leave()
      return await work()
    } finally {
      end()
      leave()
    }
  }
}
