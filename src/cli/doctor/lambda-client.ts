import { LambdaClient } from '@aws-sdk/client-lambda'
import { systemClock } from '../../base/clock.ts'
import { withTimeout } from '../client-settings.ts'

/** Lambda's management calls share 15 requests a second in an account and Region. Ten leave some for a deployment. */
const GAP_MS = 100
/** If others use up the rate, the SDK waits longer after each refusal. */
const MAX_ATTEMPTS = 6

/** All clients of this process stand in one line, because the console reads a deployment for several requests at once. */
let line: Promise<void> = Promise.resolve()

/** The gap starts when a request has left. So requests do not bunch up after the process was busy. */
function awaitGap(): Promise<void> {
  const free = line
  line = free.then(() => systemClock.sleep(GAP_MS))
  return free
}

/** A client that stays under Lambda's rate, also with its retries. */
export function createLambdaClient(region: string): LambdaClient {
  const client = new LambdaClient({ ...withTimeout(), region, maxAttempts: MAX_ATTEMPTS })
  // This step comes after the SDK's loop of retries.
  client.middlewareStack.add(
    (next) => async (args) => {
      await awaitGap()
      return next(args)
    },
    { step: 'deserialize' },
  )
  return client
}
