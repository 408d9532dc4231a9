import type { LocalReport } from '../../handler/task/local-report.ts'
import type { SqsEvent } from '../lambda-events.ts'
import type { Run } from './function.ts'
import { failureItems } from './stream-batches.ts'

/**
 * Reports a function whose result lets Lambda delete a message without the consumer's consent: the consumer has kept
 * the message, has thrown or is still running, or its response was never read or is nested in the result. The result is
 * passed on unchanged.
 */
export function watchResponse<Event>(run: Run<Event>): Run<Event> {
  return async (invocation) => {
    const { event, report } = invocation
    const { Records }: Partial<SqsEvent> = Object(event)
    if (report === undefined || !Array.isArray(Records)) return run(invocation)

    const batch = new Set(Records.map((record) => record?.messageId))
    const consumers = new Set<string>()
    let unfinished: { readonly consumer: string; readonly id: string }[] = []
    const listen = (said: LocalReport): void => {
      if ('received' in said) {
        for (const id of said.received.filter((one) => batch.has(one))) {
          consumers.add(said.consumer)
          unfinished.push({ consumer: said.consumer, id })
        }
      } else if ('deletable' in said)
        unfinished = unfinished.filter(({ consumer, id }) => consumer !== said.consumer || !said.deletable.includes(id))
      else report(said)
    }

    const result = await run({ ...invocation, report: listen })
    const listed = failureItems(result) ?? []
    for (const { consumer, id } of unfinished) if (!listed.includes(id)) report({ consumer, droppedResponse: true })
    for (const consumer of consumers) if (nestsResponse(result)) report({ consumer, droppedResponse: true })
    return result
  }
}

/** Whether the result has the list only where Lambda does not look, such as in an HTTP `body`. */
function nestsResponse(result: unknown): boolean {
  return Object(result).batchItemFailures === undefined && JSON.stringify(result ?? null).includes('batchItemFailures')
}
