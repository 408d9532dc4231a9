import { createDynamoClient } from '../../src/aws/dynamo-client.ts'
import type { RelayOptions } from '../../src/relay/index.ts'
import { readRelaySettings } from '../../src/settings.ts'
import { OUTBOX_SERVICE } from '../../src/telemetry.ts'
import { connectRoutes, type Destinations } from './destinations.ts'
import { createInstruments, type Instruments } from './instruments.ts'

/**
 * Reads the options of relay and sweeper from the environment. Throws `INVALID_SETTING` at the start of the function if
 * a variable is missing or wrong.
 */
export function relayFromEnvironment(own?: Destinations): {
  readonly options: RelayOptions
  readonly instrument: Instruments['instrument']
} {
  const { routes, ...settings } = readRelaySettings(process.env)
  const { logger, telemetry, instrument } = createInstruments(OUTBOX_SERVICE, settings.tableName)
  const options = { ...settings, client: createDynamoClient(), routes: connectRoutes(routes, own), logger, telemetry }
  return { options, instrument }
}
