import { isOutboxError } from '../../base/errors.ts'
import type { Runner } from '../../testing/lambda/function.ts'
import type { SqsEvent } from '../../testing/lambda-events.ts'

/**
 * Lambda starts with 5 batches of 10 messages. `dev` gives each message its own invocation, so that it can show the
 * output and time of each event. So a process runs 10 of them at once.
 */
export const PER_PROCESS = 10
export const CONCURRENCY = 5 * PER_PROCESS

/**
 * A message whose process has crashed runs on `alone` from then on, one at a time. The consumer counts on that when it
 * looks for the cause. Otherwise other events would lose attempts.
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
