import type { EventLine } from '../views/api.ts'
import { postAction } from './api-client.ts'
import { ActionButton } from './parts.tsx'

type TimerButtonsProps = {
  readonly event: Pick<EventLine, 'id' | 'source' | 'key' | 'timer'>
  /** Called after either action. */
  readonly onDone: () => unknown
}

/** Fires or cancels a scheduled event. An event without a key is stored under its id. */
export function TimerButtons({ event: { id, source, key = id, timer }, onDone }: TimerButtonsProps) {
  const cancel = timer === undefined ? { source, key } : { source, timer }
  return (
    <div>
      <ActionButton run={() => postAction('send-now', { id }).then(onDone)}>Send now</ActionButton>{' '}
      <ActionButton run={() => postAction('cancel', cancel).then(onDone)}>Cancel</ActionButton>
    </div>
  )
}
