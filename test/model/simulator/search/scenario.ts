import type { Role } from '../faults.ts'
import type { Process } from '../process.ts'
import type { Simulator } from '../simulator.ts'

/**
 * One action of a scenario, such as a `transact` call, a command or an invocation. It runs in its own process, and
 * `run` may reject only if a fault was injected into that process.
 */
export type Act = {
  readonly name: string
  readonly role: Role
  readonly run: (process: Process) => Promise<unknown>
}

/** The simulator and the acts for one run of a scenario. Its invariants report through `simulator.violation`. */
export type Setting = {
  readonly simulator: Simulator
  /** Setup acts, which run one at a time without faults. An empty list only waits until the simulator is idle. */
  readonly given?: readonly Act[] | undefined
  /**
   * The acts under test, in the order in which they start. By default, each starts when the simulator is idle. The
   * search also tries starting it earlier, between the requests of other processes.
   */
  readonly acts: readonly Act[]
  /** Whether a queue or table still has work that a consumer, worker or relay will pick up without another act. */
  readonly hasWork: () => boolean
  /** Whether a process runs forever, like a worker. The search does not wait for such a process to end. */
  readonly isResident?: (process: Process) => boolean
  /**
   * Returns the in-memory state of the test's handlers and invariants. The search includes it when it compares states.
   */
  readonly memory: () => unknown
  /** The acts that an operator performs to recover after faults have stopped, such as a redrive. */
  readonly repairs?: () => Iterable<Act>
  readonly checkEnd?: () => void
}

export type Scenario = {
  /** The name on the command line, in the form `protocol/case`. */
  readonly name: string
  /** The maximum number of faults in one schedule. `--faults` overrides it. */
  readonly faults: number
  readonly open: () => Setting
}
