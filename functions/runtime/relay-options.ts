import { readFileSync } from 'node:fs'
import middy from '@middy/core'
import type { Context } from 'aws-lambda'
import { createDynamoClient } from '../../src/aws/dynamo-client.ts'
import { type Instruments, OUTBOX_SERVICE } from '../../src/base/telemetry.ts'
import { readRelaySettings, VARIABLES } from '../../src/deployment/settings.ts'
import { withCurrentAddresses } from '../../src/deprecated/route-settings.ts'
import { createSqsHints, type RelayOptions } from '../../src/relay/index.ts'
import { connectRoutes, type Destinations, sqs } from './destinations.ts'
import { createPowertools } from './powertools.ts'

type LambdaHandler<Event, Result> = (event: Event, context: Context) => Promise<Result>

/**
 * Reads the options of relay and sweeper from the environment. `onMiddy` adds logs and metrics to a handler that has
 * these options. Throws `INVALID_SETTING` at the start of the function if a variable is missing or wrong.
 */
export function relayFromEnvironment(own?: Destinations): {
  readonly options: RelayOptions & Instruments
  readonly onMiddy: <Event, Result>(handler: LambdaHandler<Event, Result>) => LambdaHandler<Event, Result>
} {
  const { routes, ...settings } = readRelaySettings(process.env, (path) => readFileSync(path, 'utf8'))
  const { logger, telemetry, middleware } = createPowertools(OUTBOX_SERVICE, settings.tableName)
  return {
    options: {
      ...settings,
      client: createDynamoClient(),
      routes: connectRoutes(routes.map(withCurrentAddresses), own),
      hints: createSqsHints({
        client: sqs,
        handOverQueueUrl: process.env[VARIABLES.handOverQueueUrl] || undefined,
        wakeUpQueueUrl: process.env[VARIABLES.wakeUpQueueUrl] || undefined,
      }),
      logger,
      telemetry,
    },
    // An early timeout would answer Lambda while events are being sent. They would continue in a later invocation.
    onMiddy: (handler) => middy(handler, { timeoutEarlyInMillis: 0 }).use(middleware),
  }
}
