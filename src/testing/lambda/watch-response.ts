import type { Report } from '../../handler/task/local-report.ts'
import type { SqsEvent } from '../lambda-events.ts'
import type { Run } from './function.ts'
import { failureItems } from './stream-batches.ts'

/**
 * Reports a function whose result lets Lambda delete a message without the consumer's consent: the consumer has kept
 * the message, has thrown or is still running, or its response was never read. The result is passed on unchanged.
 */
export function watchResponse<Event>(run: Run<Event>): Run<Event> {
  return async (invocation) => {
    const { event, report } = invocation
    const { Records }: Partial<SqsEvent> = Object(event)
    if (report === undefined || !Array.isArray(Records)) return run(invocation)
    const batch = new Set(Records.map((record) => record?.messageId))
    let unfinished: { readonly consumer: string; readonly id: string }[] = []
    const listen = (said: Report): void => {
      if ('received' in said) unfinished.push(...said.received.map((id) => ({ consumer: said.consumer, id })))
      else if ('deletable' in said)
        unfinished = unfinished.filter(({ consumer, id }) => consumer !== said.consumer || !said.deletable.includes(id))
      else report(said)
    }
    const result = await run({ ...invocation, report: listen })
    const listed = failureItems(result) ?? []
    for (const { consumer, id } of unfinished)
      if (batch.has(id) && !listed.includes(id)) report({ consumer, droppedResponse: true })
    return result
  }
}
