import { extendSeries, type Series } from '../../ledger/format/series.ts'
import type { OutageBackoff } from '../define/retry-later.ts'
import type { AttemptDependencies, Task } from '../task/task.ts'

/*
 * While a handler keeps pausing itself with `retryLater({ all: true })`, its waits must grow. Behind a queue, they grow
 * with the receive count. A worker has no such count, and most of its events never run during the outage. So it uses
 * the length of the outage, as far as this process has seen it.
 */

/** A pause that comes this long after the previous one starts a new outage. */
const SAME_OUTAGE_MS = 300_000
const LONGEST: OutageBackoff = { pause: 20, wait: 150 }

function outageOf({ memory, clock }: AttemptDependencies, { job, arrival }: Task): Series | undefined {
  const outage = arrival.receiveCount === undefined ? memory.selfPauses.get(job.name) : undefined
  return outage !== undefined && clock.now() - outage.at <= SAME_OUTAGE_MS ? outage : undefined
}

export function noteSelfPause(dependencies: AttemptDependencies, task: Task): void {
  const { memory, clock } = dependencies
  memory.selfPauses.set(task.job.name, extendSeries(outageOf(dependencies, task), clock.now()))
}

/** Call this after the handler has succeeded. */
export function endSelfPauses({ memory }: AttemptDependencies, { job }: Task): void {
  memory.selfPauses.delete(job.name)
}

/**
 * Returns the lower bounds during an outage, in seconds. A new pause lasts half as long as the outage so far. An event
 * waits four times as long as the handler's calls have kept failing. Both are 0 at the first pause.
 */
export function outageBackoff(dependencies: AttemptDependencies, task: Task): OutageBackoff {
  const now = dependencies.clock.now()
  const { since = now, at = now } = outageOf(dependencies, task) ?? {}
  return {
    pause: Math.min(LONGEST.pause, (now - since) / 1000 / 2),
    wait: Math.min(LONGEST.wait, (4 * (at - since)) / 1000),
  }
}
