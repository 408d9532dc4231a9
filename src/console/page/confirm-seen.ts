import type { Resolved } from '../views/api.ts'
import { postAction } from './api-client.ts'

/**
 * Runs what the dry run `plan` has shown. `request` must select the same events, and `done` is a word such as
 * "discarded". Rejects if any of them has changed since, or could not be processed.
 */
export async function confirmSeen(
  action: 'redrive' | 'discard',
  request: object,
  { seen, planned }: Pick<Resolved, 'seen' | 'planned'>,
  done: string,
): Promise<void> {
  const result = await postAction<Resolved>(action, { ...request, seen })
  if (result.done === 0)
    throw new Error(
      `Nothing was ${done}, because these events have changed since this dialog opened. Close it, and look again.`,
    )
  if (result.done < planned)
    throw new Error(`Only ${result.done} of ${planned} could be ${done}. Close this, and look again.`)
}
