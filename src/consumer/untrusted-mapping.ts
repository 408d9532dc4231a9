import { OutboxError } from '../base/errors.ts'
import type { Logger } from '../base/telemetry.ts'
import { trustsMapping, VARIABLES } from '../deployment/settings.ts'
import type { Message } from './message.ts'
import type { ConsumerQueue } from './queue.ts'
import { deleteMessages } from './visibility.ts'

const WARNING = `each retry and wait fails this function, so that no event is lost. Turn on ReportBatchItemFailures for its mapping, then set ${VARIABLES.batchItemFailures}=true`

type Guard = (queue: ConsumerQueue, logger: Logger, all: readonly Message[], kept: readonly Message[]) => Promise<void>

/**
 * Prevents message loss if the event source mapping lacks `ReportBatchItemFailures`. Without that setting, Lambda
 * deletes the whole batch unless the function throws.
 *
 * The guard is needed only if the user creates the mapping with a tool other than our CDK constructs (`OUTBOX_CONSUMER`
 * is then set). The user turns it off with `OUTBOX_BATCH_ITEM_FAILURES=true`.
 */
export function createMappingGuard(): Guard {
  let hasWarned = false
  return async (queue, logger, all, kept) => {
    if (trustsMapping(process.env)) return
    if (!hasWarned) logger.warn(WARNING, {})
    hasWarned = true
    await failUnlessFinished(queue, all, kept, WARNING)
  }
}

/**
 * If any message must stay in the queue, deletes the finished ones and throws `INVALID_SETTING`. If a delete fails, SQS
 * redelivers that message, and the consumer skips it as a duplicate.
 */
export async function failUnlessFinished(
  queue: ConsumerQueue,
  all: readonly Message[],
  kept: readonly Message[],
  reason: string,
): Promise<void> {
  if (kept.length === 0) return
  await deleteMessages(
    queue,
    all.filter((message) => !kept.includes(message)),
  )
  throw new OutboxError('INVALID_SETTING', `${kept.length} of ${all.length} messages must stay: ${reason}.`)
}
