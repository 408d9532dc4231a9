import { isOutboxError, OutboxError } from '../../base/errors.ts'
import type { WaitOptions } from '../../testing/wait.ts'

/** How often the demo reports its progress, in real time. */
export const PROGRESS_MS = 5000
const STALLED_MINUTES = 10

type Progress = { readonly describe: () => Promise<string>; readonly say: (text: string) => void }

/** Repeats a wait of the test kit, and prints each change of the progress. Throws `TIMED_OUT` only if nothing moves. */
export async function waitWhileMoving<Value>(
  wait: (options: WaitOptions) => Promise<Value>,
  { describe, say }: Progress,
): Promise<Value> {
  let last = ''
  let stalledMs = 0
  for (;;) {
    try {
      return await wait({ timeoutMs: PROGRESS_MS })
    } catch (error) {
      if (!isOutboxError(error, 'TIMED_OUT')) throw error

      const progress = await describe()
      if (progress !== last) say(progress)
      stalledMs = progress === last ? stalledMs + PROGRESS_MS : 0
      last = progress

      if (stalledMs >= STALLED_MINUTES * 60_000)
        throw new OutboxError('TIMED_OUT', `No event was handled for ${STALLED_MINUTES} minutes. ${error.message}`)
    }
  }
}
