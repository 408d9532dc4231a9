import { LAMBDA_TIMEOUT } from './consume.ts'
import type { Process } from './process.ts'
import type { Simulator } from './simulator.ts'

/** An invocation's deadline is this long before its timeout. */
const RESERVE_MS = 1000

export type Timeouts = {
  /** Marks work on which a handler spends its own time, such as a call to an external service. */
  readonly ownTime: <Result>(process: Process, work: Promise<Result>) => Promise<Result>
  /** Whether the process, which stops now for this reason, may use up an attempt of an event that it runs alone. */
  readonly mayCount: (process: Process, why: string | undefined) => boolean
}

/**
 * The guarantees blame a handler for a timeout in two cases: it was still at its own work at the deadline, or the ledger
 * did not take its claim or result in time. Waiting for any other request to AWS is no excuse.
 */
export function watchTimeouts({ scheduler, wire }: Simulator): Timeouts {
  const works = new Map<Process, { end: number }[]>()
  return {
    ownTime: (process, work) => {
      const period = { end: Number.POSITIVE_INFINITY }
      works.set(process, [...(works.get(process) ?? []), period])
      return work.finally(() => {
        period.end = scheduler.now()
      })
    },
    mayCount: (process, why) =>
      why !== LAMBDA_TIMEOUT ||
      (works.get(process) ?? []).some(({ end }) => end >= scheduler.now() - RESERVE_MS) ||
      wire.met(process).some((met) => met.endsWith(' BatchExecuteStatement')),
  }
}
