import { OutboxError } from '../../base/errors.ts'
import type { Cancel } from '../../event/event.ts'
import type { Outbox } from '../../outbox/create-outbox.ts'

/**
 * Cancels a scheduled event as the app would. By its `timer`, that also ends a recurring timer whose handler is running.
 * Throws `INVALID_USE` if no event was canceled.
 */
export async function cancelTimer(outbox: Outbox, cancel: Cancel): Promise<void> {
  const { cancels: [result] = [] } = await outbox.transact({ cancels: [cancel] })
  if (result?.status === 'canceled') return

  const cleared = 'timer' in cancel ? ' The timer is cleared, so its handler cannot set it again.' : ''
  throw new OutboxError('INVALID_USE', `This event is no longer scheduled.${cleared}`)
}
