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

    if (kept.length === 0) return
    // If a delete fails, SQS redelivers that message, and the consumer drops it as a duplicate.
    await deleteMessages(
      queue,
      all.filter((message) => !kept.includes(message)),
    )
    throw mustStayError(all, kept, WARNING)
  }
}

/** The error that fails an invocation, so that Lambda deletes none of its messages. */
export function mustStayError(all: readonly Message[], kept: readonly Message[], reason: string): OutboxError {
  return new OutboxError('INVALID_SETTING', `${kept.length} of ${all.length} messages must stay: ${reason}.`)
}
