import { isOutboxError } from '../../base/errors.ts'
import type { Runner } from '../../testing/lambda/function.ts'
import type { SqsEvent } from '../../testing/lambda-events.ts'

/**
 * How many invocations share one child process. On Lambda, a process gets a batch of up to 10 messages. `dev` invokes
 * the consumer once per message, to show each event's output and duration, so it simulates a batch with 10 concurrent
 * invocations.
 */
export const PER_PROCESS = 10
export const CONCURRENCY = 5 * PER_PROCESS

/**
 * After a process crash, retries the affected messages one at a time on the runner `alone`. The consumer relies on this
 * isolation to find the event that caused the crash. Otherwise innocent events would use up attempts.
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
