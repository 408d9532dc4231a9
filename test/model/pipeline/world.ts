import { fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import { DAY } from '../../support/durations.ts'
import { createRedriveRules } from '../redrive/redrive-rules.ts'
import type { Item } from '../simulator/dynamo.ts'
import type { Role } from '../simulator/faults.ts'
import { HINT_QUEUES } from '../simulator/hints.ts'
import type { Process } from '../simulator/process.ts'
import { openSimulator, type Simulator } from '../simulator/simulator.ts'
import { type Timeouts, watchTimeouts } from '../simulator/timeouts.ts'
import { watchLedger } from './ledger-rules.ts'
import { count, createObservations, type Observations, roundKey } from './observations.ts'
import { CONSUMERS, type Plan } from './plan.ts'
import { watchProgress } from './progress-rules.ts'
import { faultOfCopy, watchHandling, watchQueues } from './queue-rules.ts'
import { watchRequests } from './request-rules.ts'
import { watchRows } from './row-rules.ts'
import { watchSends } from './send-rules.ts'
import { watchTimers } from './timer-rules.ts'

/**
 * The most `SendMessageBatch` requests that a relay may make if all of them fail. Ten can be in flight at once, and a
 * few more can start before the third failure opens the circuit breaker.
 */
export const MAX_SILENT_REQUESTS = 13
/** A marker in an event's data. `q2.fifo` rejects such events during the first `refusesFor` seconds of a phase. */
export const REFUSED = 'refuse-me'

/** A world is the whole state of one run of a model: the simulator, with the plan, the queues and the observations. */
export type World = Simulator & {
  readonly plan: Plan
  readonly observations: Observations
  readonly queue: (name: string) => LocalQueue
  /** Turns fault injection on for the phase with this index. The times of its outages count from now. */
  readonly beginPhase: (phase: number) => void
  /** How often each handler has run for each event under faults, which is its position in its script. */
  readonly runs: Map<string, number>
  /** Per process, the ids of the events whose receipt handles SQS has rejected. The process must not work on them. */
  readonly lost: Map<Process, Set<string>>
  /**
   * Call this when a relay or sweeper returns. It checks that the process resent the valid entries of rejected batches.
   */
  readonly ended: (process: Process) => void
  /**
   * Allows one more attempt for each isolated claim (status `alone`) that this process leaves unfinished. When such a
   * lease expires, the ledger counts it as a crash of the handler.
   */
  readonly noteCrashes: (process: Process) => void
  readonly ownTime: Timeouts['ownTime']
}

export function createWorld(plan: Plan): World {
  let phaseBegun = 0
  const skew = (role: Role): number => (plan.skews[role] ?? 0) * 1000
  const refuses = (queue: string, { MessageBody }: { readonly MessageBody: string }) => {
    progress.offered(queue, MessageBody)
    const lasts = !simulator.faultsAreOff() && scheduler.now() < phaseBegun + plan.refusesFor * 1000
    return lasts && queue === 'q2.fifo' && MessageBody.includes(REFUSED)
      ? { code: 'InvalidMessageContents', message: 'not these characters', senderFault: true }
      : undefined
  }
  const simulator = openSimulator({
    ...plan,
    outages: [],
    /**
     * Only half of the producers get the skew, so a group's later event can have an earlier timestamp. A skew of a day
     * or more applies to all producers, because sequence numbers encode the day and do not tolerate such a difference.
     */
    skewOf: (role, name) => {
      const isOne = role === 'writer' && skew(role) < DAY && simulator.randomAt('skewed', name) < 0.5
      return isOne ? 0 : skew(role)
    },
    onRefused: (process, item) => {
      checkOwn(process, item)
      const isOwnEnd = item.status?.S === 'done' && process.owns(item.token?.S ?? '')
      if (isOwnEnd && wire.met(process).length === 0)
        violation(
          `${process.name} sent a needless ledger write for ${item.sk?.S}, whose row its own commit had already marked as done`,
        )
    },
    onLook: (process) => sends.looks(process),
    onRead: (process, keys, begun) => sends.readAt(process, keys, begun),
    refuses,
    onSend: (process, entries) =>
      sends.sending(
        process,
        entries.map(({ MessageBody }) => MessageBody),
      ),
    onSpoilt: (by, queue, entries) => requests.condemned(by, queue, entries),
    onTwice: (queue) =>
      violation(
        `two entries of one group are in one SendMessageBatch to ${queue}; a partial failure would reorder them`,
      ),
    onRefuse: (entry) => redrives.notTaken(entry),
    onAccept: (accepted) => {
      if (HINT_QUEUES.includes(accepted.queue)) return
      rules.accepted(accepted)
      sends.accepted(accepted)
      redrives.accepted(accepted)
      requests.accepted(accepted)
      const fault = accepted.queue.includes('-dead') ? faultOfCopy(accepted.entry, ledger) : undefined
      if (fault !== undefined) violation(fault)
    },
  })
  const { scheduler, transcript, wire, sqs, outbox, ledger, violation } = simulator
  const { nameOf } = transcript
  const { now } = scheduler
  const observations = createObservations(simulator)
  const lost = new Map<Process, Set<string>>()
  /** Checks that a process attempts no ledger write for an event after SQS has rejected its receipt handle. */
  const checkOwn = (process: Process | undefined, item: Item | undefined): void => {
    if (process !== undefined && lost.get(process)?.has(item?.pk?.S ?? ''))
      violation(
        `${process.name} sent a ledger write for ${nameOf(item?.pk?.S ?? '')} after SQS rejected the receipt handle; another process may have the message`,
      )
  }
  const queues = new Map<string, LocalQueue>()
  for (const { queue } of CONSUMERS)
    for (const name of [queue, queue.replace('.', '-dead.')])
      queues.set(name, sqs.create(name, { VisibilityTimeout: String(plan.visibility) }))
  const rules = watchQueues({ rows: outbox, ledger, observations, nameOf })
  const progress = watchProgress(simulator, plan)
  const requests = watchRequests({ wire, violation })
  const redrives = createRedriveRules(simulator, true)
  const sends = watchSends({ rows: outbox, plan, now, violation, nameOf })
  watchRows(outbox, observations, {
    has: rules.has,
    refuses: (queue, body) => queue === 'q2.fifo' && body.includes(REFUSED),
  })
  watchTimers(simulator)
  outbox.onChange(sends.changed)
  watchLedger(ledger, observations, { skew: Math.abs(skew('consumer')), nameOf })
  ledger.onChange(({ after, by }) => checkOwn(by, after))
  watchHandling({ rows: outbox, ledger, observations, nameOf })
  const noteCrashes = (process: Process): void => {
    for (const item of ledger.items()) {
      const entry = fromItem(item)
      if (entry?.status === 'alone' && process.owns(entry.token)) count(observations.spent, roundKey(entry))
    }
  }
  const timeouts = watchTimeouts(simulator)
  simulator.onStop((process, why) => {
    if (timeouts.mayCount(process, why)) noteCrashes(process)
  })
  return {
    ...simulator,
    plan,
    observations,
    queue: (name) => queues.get(name) as LocalQueue,
    beginPhase: (phase) => {
      phaseBegun = now()
      simulator.startFaults(plan.phases[phase]?.outages ?? [])
    },
    runs: new Map(),
    lost,
    noteCrashes,
    ownTime: timeouts.ownTime,
    ended: requests.ended,
  }
}
