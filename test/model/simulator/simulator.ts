import type { Clock } from '../../../src/base/clock.ts'
import { rowNames } from '../../../src/table/row.ts'
import { shortName } from '../pipeline/observations.ts'
import { chance } from './chance.ts'
import { describeDynamo, describeSqs } from './describe.ts'
import { createModelDynamo, type ModelDynamo, type ModelDynamoOptions, type Table } from './dynamo.ts'
import { watchEdges } from './edges.ts'
import type { Fault, Outage, Role } from './faults.ts'
import { createProcess, type Process } from './process.ts'
import { createScheduler, type Scheduler } from './scheduler.ts'
import { createModelSqs, type ModelSqs, type ModelSqsOptions } from './sqs.ts'
import { createTranscript, type Transcript } from './transcript.ts'
import { createWire, type Wire } from './wire.ts'

export const REGION = 'eu-west-1'
/**
 * Runs start one minute before midnight. Sequence numbers encode the day, so this tests the change of day while the
 * producers' clocks disagree.
 */
export const START = Date.UTC(2026, 5, 1, 23, 59)

export const silent = { info: () => {}, warn: () => {}, error: () => {} }

/** The seed, faults and outages of one run. A model's plan usually includes these. */
export type FaultPlan = {
  /** Determines all random values, such as latencies, transaction durations and read lag. 0 turns randomness off. */
  readonly seed: number
  readonly faults: readonly Fault[]
  /** The times of these outages count from the start of the run. */
  readonly outages: readonly Outage[]
}

export type SimulatorOptions = FaultPlan &
  Pick<ModelDynamoOptions, 'onRead' | 'onLook' | 'onRefused' | 'partitions'> &
  Pick<ModelSqsOptions, 'refuses' | 'onAccept' | 'onSend' | 'onSpoilt' | 'onTwice' | 'onRefuse'> & {
    /** Returns the clock skew of a new process, in milliseconds. Default: 0. */
    readonly skewOf?: (role: Role, name: string) => number
  }

/** Simulated DynamoDB, SQS, processes and time, with fault injection. The package's real code runs on it. */
export type Simulator = {
  readonly scheduler: Scheduler
  readonly transcript: Transcript
  readonly wire: Wire
  readonly sqs: ModelSqs
  readonly dynamo: ModelDynamo
  readonly outbox: Table
  readonly ledger: Table
  readonly data: Table
  readonly spawn: (role: Role) => Process
  /** The processes that have not crashed. `consume` and the exhaustive search also remove those that have returned. */
  readonly running: Set<Process>
  /** Calls `listener` just before any process crashes or freezes. `why` is the argument of `kill`. */
  readonly onStop: (listener: (process: Process, why?: string) => void) => void
  /** Returns a random number in [0, 1) that is determined by the seed and these labels. */
  readonly randomAt: (...parts: readonly (string | number)[]) => number
  readonly violations: readonly string[]
  /** Reports a broken invariant, which fails the run. It does not throw, so the code under test cannot catch it. */
  readonly violation: (text: string) => void
  readonly faultsAreOff: () => boolean
  /** Turns fault injection on, and replaces the outages. Their times count from now. */
  readonly startFaults: (outages: readonly Outage[]) => void
  /** Turns off all faults and outages, so that the system can recover. */
  readonly stopFaults: () => void
}

export function openSimulator(options: SimulatorOptions): Simulator {
  const { seed, faults, skewOf = () => 0 } = options
  const scheduler = createScheduler(START)
  const transcript = createTranscript(scheduler.now)
  const violations: string[] = []
  const stops: ((process: Process, why?: string) => void)[] = []
  let { outages } = options
  let begun: number | undefined = START
  let processes = 0
  const randomAt: Simulator['randomAt'] = (...parts) => chance(seed, ...parts)
  const wire = createWire({ scheduler, seed, faults, outages: () => outages, transcript, phaseStart: () => begun })
  const clock: Clock = {
    now: scheduler.now,
    sleep: (ms) => new Promise((resolve) => void scheduler.in(ms, resolve)),
    random: () => 0.5,
    id: () => 'none',
  }
  const faultsAreOff = (): boolean => begun === undefined
  const randomDuringFaults: Simulator['randomAt'] = (...parts) => (faultsAreOff() ? 0.5 : randomAt(...parts))
  const violation = (text: string): void => {
    transcript.tell('VIOLATION', text)
    violations.push(text)
  }
  const shared = { ...options, clock, wire, region: REGION }
  const dynamo = createModelDynamo({ ...shared, randomAt: randomDuringFaults, describe: describeDynamo(transcript) })
  const sqs = createModelSqs({ ...shared, randomAt, violation, describe: describeSqs(transcript) })
  const [outbox, ledger, data] = ['outbox', 'ledger', 'data'].map(dynamo.table) as [Table, Table, Table]
  outbox.onChange(({ after }) => {
    const identity = rowNames({ pk: after?.pk?.S ?? '', sk: after?.sk?.S ?? '' })
    if (identity !== undefined && after?.body !== undefined) transcript.name(after.id?.S ?? '', shortName(identity))
  })
  watchEdges(ledger, violation)
  const running = new Set<Process>()
  const spawn = (role: Role): Process => {
    processes += 1
    const name = `${role} ${processes}`
    let draws = 0
    const spawned = createProcess({
      scheduler,
      role,
      name,
      skew: skewOf(role, name),
      random: () => randomAt('random', name, ++draws),
      tell: transcript.tell,
      stops: (process, why) => {
        for (const stop of stops) stop(process, why)
      },
    })
    running.add(spawned)
    spawned.onEnd(() => running.delete(spawned))
    return spawned
  }
  return {
    scheduler,
    transcript,
    wire,
    dynamo,
    sqs,
    outbox,
    ledger,
    data,
    spawn,
    running,
    onStop: (listener) => void stops.push(listener),
    randomAt,
    violations,
    violation,
    faultsAreOff,
    startFaults: (given) => {
      outages = given
      begun = scheduler.now()
    },
    stopFaults: () => {
      transcript.tell('—', 'faults stop')
      begun = undefined
    },
  }
}
