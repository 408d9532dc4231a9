import { OutboxError } from '../base/errors.ts'
import type { Logger } from '../base/telemetry.ts'
import { trustsMapping, VARIABLES } from '../deployment/settings.ts'
import type { Message } from './message.ts'
import type { ConsumerQueue } from './queue.ts'
import { deleteMessages } from './visibility.ts'

const WARNING = `each retry and wait fails this function, so that no event is lost. Turn on ReportBatchItemFailures for its mapping, then set ${VARIABLES.batchItemFailures}=true`

type Guard = (queue: ConsumerQueue, logger: Logger, all: readonly Message[], kept: readonly Message[]) => Promise<void>

/**
 * Guards against an event source mapping without `ReportBatchItemFailures`, which other deployment tools leave off by
 * default. Such a mapping deletes the whole batch unless the function fails.
 *
 * The guard applies if `OUTBOX_CONSUMER` is set without `OUTBOX_BATCH_ITEM_FAILURES`. If any message needs a retry, it
 * deletes the finished messages and throws `INVALID_SETTING`. A finished message that it fails to delete is redelivered
 * and skipped as a duplicate.
 */
export function createMappingGuard(): Guard {
  let hasWarned = false
  return async (queue, logger, all, kept) => {
    if (trustsMapping(process.env)) return
    if (!hasWarned) logger.warn(WARNING, {})
    hasWarned = true
    if (kept.length === 0) return
    await deleteMessages(
      queue,
      all.filter((message) => !kept.includes(message)),
    )
    throw new OutboxError('INVALID_SETTING', `${kept.length} of ${all.length} messages must stay: ${WARNING}.`)
  }
}
