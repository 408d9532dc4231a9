import type { Clock } from '../../base/clock.ts'
import type { LocalReport, Reporter } from '../../handler/task/local-report.ts'
import type { SqsEvent } from '../lambda-events.ts'
import type { Subscription } from '../type-router.ts'
import { asFailedStart, isFailedStart } from './failed-start.ts'
import { createFunction, describeFailure, type Runner } from './function.ts'
import { isProcessEnd } from './process-end.ts'

/**
 * Discovers which event types a consumer subscribes to, by invoking it with an empty SQS batch. Rejects if the function
 * does not start, or with an explanation of this call if it throws an error. If it times out before it reaches a
 * consumer, `onTimeout` decides.
 */
export async function askConsumer(
  runner: Runner<SqsEvent>,
  clock: Clock,
  onTimeout: 'everything' | 'reject' = 'everything',
  onReport?: Reporter,
): Promise<Subscription> {
  let takes: Subscription = 'everything'
  const report = (said: LocalReport): void => {
    if ('outline' in said) takes = said.outline
    onReport?.(said)
  }

  const outcome = await createFunction({}, { clock, runner, report }).invoke({ Records: [] })
  if (outcome.status === 'timeout' && takes === 'everything' && onTimeout === 'reject')
    throw new Error(`${EMPTY_BATCH}, and that call timed out. Check whether its start-up code waits for something.`)
  if (outcome.status !== 'error') return takes
  // Start-up code that is not awaited can end the process after the module has loaded.
  if (isProcessEnd(outcome.error)) throw asFailedStart(outcome.error)
  throw isFailedStart(outcome.error)
    ? outcome.error
    : new Error(describeFailedCall(describeFailure(outcome)), { cause: outcome.error })
}

const EMPTY_BATCH = "To learn a consumer's event types, dynamodb-outbox calls its function with an empty batch"

export const describeFailedCall = (error: string): string =>
  `${EMPTY_BATCH}, and that call failed: ${error}\nIf a wrapper reads \`event.Records[0]\`, let it accept \`undefined\` there, and still call the consumer.`

/** The warning for a function that has called its consumer for an event, but not for the empty batch. */
export const BATCH_NOT_PASSED_ON = `${EMPTY_BATCH}. This function did not pass it on, so it gets events of every type. Let your wrapper call the consumer even if \`event.Records\` is empty.`
