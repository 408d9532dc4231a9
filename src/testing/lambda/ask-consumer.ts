import type { Clock } from '../../base/clock.ts'
import type { LocalReport } from '../../handler/task/local-report.ts'
import type { SqsEvent } from '../lambda-events.ts'
import type { Subscription } from '../type-router.ts'
import { createFunction, type Runner } from './function.ts'

/**
 * Discovers which event types a consumer subscribes to, by invoking it with an empty SQS batch. Rejects if the function
 * throws an error.
 */
export async function askConsumer(runner: Runner<SqsEvent>, clock: Clock): Promise<Subscription> {
  let takes: Subscription = 'everything'
  const report = (said: LocalReport): void => {
    if ('outline' in said) takes = said.outline
  }
  const outcome = await createFunction({}, { clock, runner, report }).invoke({ Records: [] })
  if (outcome.status === 'error') throw outcome.error
  return takes
}
