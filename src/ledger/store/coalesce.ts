import { nextImmediate } from '../../base/clock.ts'

type CoalesceOptions<Job, Answer> = {
  /** The maximum number of individual calls (jobs) to combine into one request. */
  readonly maxJobs: number
  /**
   * Returns a call's key. Two calls with the same key are never in the same request, and never in flight at the same
   * time.
   */
  readonly keyOf: (job: Job) => string
  /**
   * Sends a batch of calls (jobs) as one request, and returns one result for each, in the same order. If it rejects,
   * all calls in the batch reject.
   */
  readonly send: (jobs: readonly Job[]) => Promise<readonly Answer[]>
}

type QueuedJob<Job, Answer> = {
  readonly job: Job
  readonly resolve: (answer: Answer) => void
  readonly reject: (error: unknown) => void
}

/**
 * Batches individual calls into as few requests as possible, without a timer that would add latency.
 *
 * The first request contains all calls from one iteration of the event loop. Calls that arrive while requests are in
 * flight go into the next batch.
 */
export function coalesce<Job, Answer>(options: CoalesceOptions<Job, Answer>): (job: Job) => Promise<Answer> {
  let waiting: QueuedJob<Job, Answer>[] = []
  let busy = false

  const flush = async (): Promise<void> => {
    busy = true
    do {
      // Wait for the other calls of this iteration of the event loop.
      await nextImmediate()

      const next = new Map<string, QueuedJob<Job, Answer>>()
      const later: QueuedJob<Job, Answer>[] = []
      for (const call of waiting) {
        const key = options.keyOf(call.job)
        if (next.has(key)) later.push(call)
        else next.set(key, call)
      }
      waiting = later

      const calls = [...next.values()]
      const requests: Promise<void>[] = []
      while (calls.length > 0) requests.push(request(calls.splice(0, options.maxJobs)))
      await Promise.all(requests)
    } while (waiting.length > 0)
    busy = false
  }

  const request = async (calls: readonly QueuedJob<Job, Answer>[]): Promise<void> => {
    try {
      const answers = await options.send(calls.map(({ job }) => job))
      calls.forEach((call, n) => {
        const answer = answers[n]
        if (answer === undefined) call.reject(new Error('The request returned no answer for this job.'))
        else call.resolve(answer)
      })
    } catch (error) {
      for (const call of calls) call.reject(error)
    }
  }

  return (job) =>
    new Promise((resolve, reject) => {
      waiting.push({ job, resolve, reject })
      if (!busy) void flush()
    })
}
