import type { Role } from '../faults.ts'
import type { Process } from '../process.ts'
import type { Stage } from '../stage.ts'

/** A call, a command or an invocation in a process of its own. `run` may reject only after a fault. */
export type Act = {
  readonly name: string
  readonly role: Role
  readonly run: (process: Process) => Promise<unknown>
}

/** A stage that is set for one run. Its rules call `stage.breach`. */
export type Setting = {
  readonly stage: Stage
  /** These run first, one after the other and without faults. An empty list lets the stage come to rest first. */
  readonly given?: readonly Act[] | undefined
  /** These begin in this order. Each begins when the stage is at rest, or before any earlier request. */
  readonly acts: readonly Act[]
  /** Whether a queue or a table still has work that a process will take by itself. */
  readonly hasWork: () => boolean
  /** Whether a process never returns, like a worker. */
  readonly isResident?: (process: Process) => boolean
  /** What the handlers and rules remember, as JSON. Two runs that differ in it are not in the same state. */
  readonly memory: () => unknown
  /** What an operator must do after the last fault, such as a redrive. */
  readonly repairs?: () => Iterable<Act>
  readonly checkEnd?: () => void
}

export type Scenario = {
  /** `protocol/case` */
  readonly name: string
  /** The most faults in one schedule, unless `--faults` is given. */
  readonly faults: number
  readonly open: () => Setting
}
