import type { Memory } from '../task/memory.ts'

/**
 * Call this when a handler starts. Call the returned function when the handler finishes, to learn whether any other
 * handler ran concurrently.
 */
export function trackConcurrentHandlers({ handlerCalls }: Memory): () => boolean {
  const hadOthers = handlerCalls.running > 0
  handlerCalls.running += 1
  handlerCalls.started += 1
  const { started } = handlerCalls

  return () => {
    handlerCalls.running -= 1
    return hadOthers || handlerCalls.started > started
  }
}
