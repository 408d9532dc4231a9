import { readHint } from '../../../../src/relay/hints/hint.ts'
import { createRelay, type Publisher, type Relay, type RelayOptions } from '../../../../src/relay/index.ts'
import { RETRIED } from '../plan.ts'
import type { ProcessContext } from './process-context.ts'

/**
 * Creates a relay that notes each event that a retry has sent.
 *
 * Random faults rarely lead to one. On the fast clock, errors often take over a second, and with a wrong clock, rows
 * look due. So the events that are named `RETRIED` fail at once outside a retry, and their batches get the true time.
 */
export function createRetryingRelay({ note, trueClock }: ProcessContext, options: RelayOptions): Relay {
  let isRetry = false
  const count = (metric: string): void => {
    if (isRetry && metric === 'sent') note({ kind: 'retried' })
  }
  const throttle = (publisher: Publisher): Publisher => ({
    ...publisher,
    publish: async (messages, signal) =>
      !isRetry && messages.some(({ body }) => body.includes(RETRIED))
        ? messages.map(() => ({ status: 'failed', reason: 'RequestThrottled' }))
        : publisher.publish(messages, signal),
  })
  const throttled = new Map(options.routes.flatMap(({ to }) => to).map((one) => [one, throttle(one)]))
  const routes = options.routes.map((route) => ({
    ...route,
    to: [route.to].flat().map((one) => throttled.get(one) ?? one),
  }))
  const usual = createRelay({ ...options, telemetry: { count } })
  const failing = createRelay({ ...options, telemetry: { count }, routes, clock: trueClock })
  return (event, context) => {
    isRetry = event.Records.every(({ body = '' }) => readHint(body)?.retry !== undefined)
    return (JSON.stringify(event).includes(RETRIED) ? failing : usual)(event, context)
  }
}
