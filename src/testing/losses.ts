import { OutboxError } from '../base/errors.ts'
import type { LocalReport, Reporter } from '../handler/task/local-report.ts'

/**
 * Says how a consumer's report shows a mistake that loses work on AWS, or returns undefined if it shows none. Such a
 * mistake fails a test, and `dev` puts it on its page.
 */
export function lossIn(report: LocalReport): string | undefined {
  if ('droppedResponse' in report)
    return `The function of ${report.consumer} does not return the consumer's response. Deployed, Lambda deletes each message that is not in the result's \`batchItemFailures\`, so events that fail or wait can be lost. Write \`return await consumer(event, context)\`, and let its errors pass.`
  if ('lostWork' in report)
    return `${report.handler} threw after \`ctx.commit\`, or called it twice or too late. Deployed, the event counts as handled, and nothing retries the rest. Commit once, as the last step, and await it. Pass all items to that call, and move later work to a follow-up event.`
  return undefined
}

/** Collects the losses of a test kit's consumers and workers. */
export type LossWatch = {
  readonly report: Reporter
  /** Throws `INVALID_USE` for the losses since the last call, so that each fails only one test. */
  readonly check: () => void
}

export function createLossWatch(): LossWatch {
  const losses = new Set<string>()
  return {
    report: (report) => {
      const loss = lossIn(report)
      if (loss !== undefined) losses.add(loss)
    },
    check: () => {
      const message = [...losses].join('\n')
      losses.clear()
      if (message !== '') throw new OutboxError('INVALID_USE', message)
    },
  }
}
