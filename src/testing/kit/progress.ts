import { performance } from 'node:perf_hooks'
import type { Reporter } from '../../handler/task/local-report.ts'

/** When the kit's consumers last got something done. The times are values of `performance.now()`. */
export type Progress = {
  /** When a function last finished messages. */
  readonly finishedAt: () => number
  /** When a call of a handler last ended, with any result. It shows progress within a long batch. */
  readonly returnedAt: () => number
  readonly onFinished: () => void
  readonly watch: (report: Reporter) => Reporter
}

export function createProgress(): Progress {
  let finishedAt = Number.NEGATIVE_INFINITY
  let returnedAt = Number.NEGATIVE_INFINITY
  return {
    finishedAt: () => finishedAt,
    returnedAt: () => returnedAt,
    onFinished: () => {
      finishedAt = performance.now()
    },
    watch: (report) => (said) => {
      if ('ms' in said) returnedAt = performance.now()
      report(said)
    },
  }
}
