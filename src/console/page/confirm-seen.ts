import type { Resolved } from '../views/api.ts'
import { fetchApi, postAction } from './api-client.ts'
import { runningAction } from './confirm-dialog.tsx'

const PROGRESS_MS = 250

/**
 * Runs what the dry run `plan` has shown, and lets the dialog show its progress and stop it. `request` must select the
 * same events, and `done` is a word such as "discarded". Rejects if it was asked to stop, or if any of the events has
 * changed since, or could not be processed.
 */
export async function confirmSeen(
  action: 'redrive' | 'discard',
  request: object,
  { seen, planned }: Pick<Resolved, 'seen' | 'planned'>,
  done: string,
): Promise<void> {
  const runId = crypto.randomUUID()
  let isRunning = true
  let isStopped = false

  // If these two requests fail, so does the action's own, which reports the error.
  const stop = (): void => {
    isStopped = true
    runningAction.value = { text: 'Stopping …' }
    postAction('stop', { runId }).catch(() => {})
  }
  const watch = async (): Promise<void> => {
    for (let count = 0; isRunning && !isStopped; count = (await fetchApi('progress', { runId })).done) {
      runningAction.value = { text: `${Math.min(count, planned)} of ${planned} ${done} …`, stop }
      await new Promise((resolve) => setTimeout(resolve, PROGRESS_MS))
    }
  }

  watch().catch(() => {})
  const result = await postAction<Resolved>(action, { ...request, seen, runId }).finally(() => {
    isRunning = false
  })

  const count = `${result.done} of ${planned}`
  if (isStopped && result.done >= planned) throw new Error(`It was too late to stop: ${count} ${done}.`)
  if (isStopped) {
    const unsure = result.unchecked?.map((part) => ` Not checked: ${part}.`).join('') ?? ''
    throw new Error(`Stopped: ${count} ${done}.${unsure} Close this to see what is left.`)
  }
  if (result.done === 0)
    throw new Error(
      `Nothing was ${done}, because these events have changed since this dialog opened. Close it, and look again.`,
    )
  if (result.done < planned) throw new Error(`Only ${count} could be ${done}. Close this, and look again.`)
}
