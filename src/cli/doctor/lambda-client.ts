import { LambdaClient } from '@aws-sdk/client-lambda'
import { systemClock } from '../../base/clock.ts'
import { cliClientConfig } from '../client-settings.ts'

/**
 * The minimum interval between requests, which allows 10 per second. Lambda's control plane allows 15 per second per
 * account and Region, so this leaves room for deployments.
 */
const GAP_MS = 100
/** Allows extra SDK retries with backoff, in case other callers use up Lambda's request quota. */
const MAX_ATTEMPTS = 6

/**
 * A request queue shared by all Lambda clients in the process, because the console may use several clients
 * concurrently.
 */
let line: Promise<void> = Promise.resolve()

/**
 * Waits until the next request may be sent. The interval starts when the previous request actually left the queue. With
 * send times planned in advance, a blocked event loop would release several requests at once.
 */
function awaitGap(): Promise<void> {
  const free = line
  line = free.then(() => systemClock.sleep(GAP_MS))
  return free
}

/** Creates a Lambda client that paces its requests, including retries, to stay under the control plane's rate limit. */
export function createLambdaClient(region: string): LambdaClient {
  const client = new LambdaClient({ ...cliClientConfig(), region, maxAttempts: MAX_ATTEMPTS })
  // The `deserialize` step runs inside the SDK's retry loop, so retries are paced too.
  client.middlewareStack.add(
    (next) => async (args) => {
      await awaitGap()
      return next(args)
    },
    { step: 'deserialize' },
  )
  return client
}
