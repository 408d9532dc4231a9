import { isOutboxError } from '../../base/errors.ts'
import { oneAtATime } from '../../base/one-at-a-time.ts'
import { isFailedStart } from '../../testing/lambda/failed-start.ts'
import type { Run, Runner } from '../../testing/lambda/function.ts'
import type { SqsEvent } from '../../testing/lambda-events.ts'
import { REPLACED } from './reloading-runner.ts'

/**
 * How many concurrent invocations share one child process. On Lambda, a process handles a batch of up to 10 messages at
 * once. `dev` invokes the consumer with only one message, so that it can show each event's output and duration. Running
 * 10 invocations per process imitates Lambda's batch.
 */
export const PER_PROCESS = 10
export const CONCURRENCY = 5 * PER_PROCESS

/** Makes a message visible now. It never rejects: SQS refuses only the handle of a message that has moved on. */
export type Wake = (receiptHandle: string) => Promise<void>

/*
 * The consumer sets a message's visibility timeout. If an invocation ends before that, the queue's own timeout applies,
 * which is many minutes. So `dev` wakes such a message:
 *
 *   the invocation                                                the message returns
 *   was in the start-up code when a file was saved                at once, to the new code
 *   timed out before a process was ready for it                   when one is ready
 *   died with a process that it shared                            at once, to a process of its own
 *   ran older code, and crashed or was ended by the save          when the new code has loaded
 *   failed in another way, such as by code that does not load     when the code has loaded again
 */

/** Returns the message of an invocation that could not start to the queue. That does not count as a failure. */
export function returnUnstarted(run: Run<SqsEvent>, wake: Wake): Run<SqsEvent> {
  return async (invocation) => {
    try {
      return await run(invocation)
    } catch (error) {
      const { event, ended } = invocation
      if (error !== REPLACED && error !== ended.reason) throw error

      await Promise.all(event.Records.map(({ receiptHandle }) => wake(receiptHandle)))
      return { batchItemFailures: event.Records.map(({ messageId }) => ({ itemIdentifier: messageId })) }
    }
  }
}

/**
 * A crash kills all invocations that share a process, so it is unclear which event caused it. This wrapper retries the
 * affected messages (the suspects) one at a time, in a separate process (`alone`). Otherwise the faulty event would
 * keep crashing the others, and they would use up their attempts too.
 */
export function isolateSuspects(shared: Runner<SqsEvent>, alone: Runner<SqsEvent>, wake: Wake): Runner<SqsEvent> {
  const suspects = new Set<string | undefined>()
  const inTurn = oneAtATime()

  return {
    prepare: async () => async (invocation) => {
      const { messageId: id, receiptHandle = '' } = invocation.event.Records[0] ?? {}
      const runOn = async (runner: Runner<SqsEvent>): Promise<unknown> => (await runner.prepare())(invocation)

      if (suspects.has(id)) return inTurn(() => runOn(alone))

      return runOn(shared).catch(async (error: unknown) => {
        if (isOutboxError(error, 'UNAVAILABLE') && !isFailedStart(error)) {
          suspects.add(id)
          await wake(receiptHandle)
        }
        throw error
      })
    },
    stop: async () => void (await Promise.all([shared.stop(), alone.stop()])),
  }
}
