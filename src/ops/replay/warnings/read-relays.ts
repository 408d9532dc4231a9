import { regionOf } from '../../../aws/region.ts'
import type { RouteOutline } from '../../../table/stored-routes.ts'
import { readHeartbeats } from '../../store/dynamo-outbox-rows.ts'
import { readStoredRoutes } from '../../store/dynamo-routes.ts'
import type { CheckedSystem } from '../../system.ts'
import { ignoreUnlessRequired } from '../../unchecked.ts'

/** The settings of one Region's relay, as its sweeper last stored them. */
type RelaySettings = {
  readonly region: string
  readonly keepSeconds: number | undefined
  readonly routes: readonly RouteOutline[] | undefined
}

/** The relays of all Regions, and the Region in which the replay runs. */
export type Relays = { readonly region: string | undefined; readonly all: readonly RelaySettings[] }

/** Reads the relays' settings. A replay needs them only for warnings, so a passing fault does not stop it. */
export async function readRelays(system: CheckedSystem): Promise<Relays> {
  const beats = (await ifReadable(() => readHeartbeats(system))) ?? []
  const all = beats.map(async ({ region, keepSeconds, routesHash }): Promise<RelaySettings> => {
    const routes = routesHash === undefined ? undefined : await ifReadable(() => readStoredRoutes(system, routesHash))
    return { region, keepSeconds, routes }
  })
  return { region: await ifReadable(() => regionOf(system.dynamo)), all: await Promise.all(all) }
}

async function ifReadable<Value>(read: () => Promise<Value>): Promise<Value | undefined> {
  try {
    return await read()
  } catch (error) {
    return ignoreUnlessRequired(error)
  }
}
