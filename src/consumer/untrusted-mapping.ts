import { OutboxError } from '../base/errors.ts'
import type { Logger } from '../base/telemetry.ts'
import { trustsMapping, VARIABLES } from '../deployment/settings.ts'
import type { Message } from './message.ts'
import type { ConsumerQueue } from './queue.ts'
import { deleteMessages } from './visibility.ts'

const WARNING = `each retry and wait fails this function, so that no event is lost. Turn on ReportBatchItemFailures for its mapping, then set ${VARIABLES.batchItemFailures}=true`

type Guard = (queue: ConsumerQueue, logger: Logger, all: readonly Message[], kept: readonly Message[]) => Promise<void>

/**
 * A mapping without `ReportBatchItemFailures` deletes the whole batch unless the function fails, and other tools leave
 * that setting off by default. So with `OUTBOX_CONSUMER`, the returned function deletes the finished messages and throws
 * `INVALID_SETTING` if any other must stay. A finished message that it cannot delete comes again, and runs no handler.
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
