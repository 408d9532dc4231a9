import type { Clock } from '../../../src/base/clock.ts'

/**
 * Sends a request as an AWS SDK client with `maxAttempts: 2` does if it is throttled: once more, after a random pause
 * of up to a second.
 */
export async function retryThrottled<Response>(clock: Clock, send: () => Promise<Response>): Promise<Response> {
  try {
    return await send()
  } catch (error) {
    if (!(error as Error).name.includes('Throttl')) throw error
    await clock.sleep(clock.random() * 1000)
    return send()
  }
}
