import { isOutboxError } from '../../base/errors.ts'
import type { Runner } from '../../testing/lambda/function.ts'
import type { SqsEvent } from '../../testing/lambda-events.ts'

/**
 * How many concurrent invocations share one child process. On Lambda, a process handles a batch of up to 10 messages at
 * once. `dev` invokes the consumer with only one message, so that it can show each event's output and duration. Running
 * 10 invocations per process imitates Lambda's batch.
 */
export const PER_PROCESS = 10
export const CONCURRENCY = 5 * PER_PROCESS

/**
 * A crash kills all invocations that share a process, so it is unclear which event caused it. This wrapper retries the
 * affected messages (the suspects) one at a time, in a separate process (`alone`). Otherwise the faulty event would
 * keep crashing the others, and they would use up their attempts too.
 */
export function isolateSuspects(shared: Runner<SqsEvent>, alone: Runner<SqsEvent>): Runner<SqsEvent> {
  const suspects = new Set<string | undefined>()
  let line: Promise<unknown> = Promise.resolve()

  return {
    prepare: async () => async (invocation) => {
      const id = invocation.event.Records[0]?.messageId
      const runOn = async (runner: Runner<SqsEvent>): Promise<unknown> => {
        invocation.ended.throwIfAborted()
        return (await runner.prepare())(invocation)
      }

      if (suspects.has(id)) {
        const result = line.then(() => runOn(alone))
        line = result.catch(() => {})
        return result
      }

      return runOn(shared).catch((error: unknown) => {
        if (isOutboxError(error, 'UNAVAILABLE')) suspects.add(id)
        throw error
      })
    },
    stop: async () => void (await Promise.all([shared.stop(), alone.stop()])),
  }
}
