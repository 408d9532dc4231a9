import { OutboxError } from '../base/errors.ts'
import type { Logger } from '../base/telemetry.ts'
import { trustsMapping, VARIABLES } from '../deployment/settings.ts'
import type { Message } from './message.ts'
import type { ConsumerQueue } from './queue.ts'
import { deleteMessages } from './visibility.ts'

const ADVICE = `Turn on ReportBatchItemFailures for its mapping, and then set ${VARIABLES.batchItemFailures}=true`

type Batch = { readonly messages: readonly Message[]; readonly kept: readonly Message[] }

/**
 * A mapping without `ReportBatchItemFailures` deletes the whole batch unless the function fails, and other tools leave
 * that setting off by default. So with `OUTBOX_CONSUMER`, the returned function deletes the finished messages and throws
 * `INVALID_SETTING` if any other must stay. A finished message that it cannot delete comes again, and runs no handler.
 */
export function createMappingGuard(): (queue: ConsumerQueue, logger: Logger, batch: Batch) => Promise<void> {
  let hasWarned = false
  return async (queue, logger, { messages, kept }) => {
    if (trustsMapping(process.env)) return
    if (!hasWarned) logger.warn(`each retry and each wait fails this function. ${ADVICE}`, {})
    hasWarned = true
    if (kept.length === 0) return
    const staying = new Set(kept)
    await deleteMessages(
      queue,
      messages.filter((message) => !staying.has(message)),
    )
    throw new OutboxError(
      'INVALID_SETTING',
      `${kept.length} of ${messages.length} messages must stay in the queue, so this function fails. No event is lost. ${ADVICE}.`,
    )
  }
}
