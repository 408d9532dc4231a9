import { QueryCommand } from '@aws-sdk/client-dynamodb'
import { parseRoutes, type RouteOutline, routesKey } from '../../table/stored-routes.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { readHeartbeats } from './dynamo-outbox-rows.ts'

/**
 * A global table keeps the sweeper heartbeat of a retired Region. So a heartbeat is ignored if it is this much older
 * than the newest one.
 */
const STOPPED_MS = 3_600_000

/**
 * Reads the routes that the sweepers of all Regions stored on their last run. Returns undefined if any running sweeper
 * has not stored its routes, or if IAM denies the query.
 */
export async function readRoutes(system: CheckedSystem): Promise<readonly RouteOutline[] | undefined> {
  const read = async (): Promise<readonly RouteOutline[] | undefined> => {
    const beats = await readHeartbeats(system)
    const newest = Math.max(...beats.map(({ at }) => at))
    const hashes = new Set(beats.filter(({ at }) => at > newest - STOPPED_MS).map(({ routesHash }) => routesHash))
    const all = await Promise.all(Array.from(hashes, (hash) => (hash ? readStoredRoutes(system, hash) : undefined)))
    return all.length > 0 && all.every((routes) => routes !== undefined) ? all.flat() : undefined
  }
  return ifAllowed(read(), 'routes', new Set())
}

export async function readStoredRoutes(
  { dynamo, outboxTable }: CheckedSystem,
  hash: string,
): Promise<readonly RouteOutline[] | undefined> {
  const { pk, sk } = routesKey(hash)
  const { Items = [] } = await dynamo.send(
    new QueryCommand({
      TableName: outboxTable,
      ConsistentRead: true,
      KeyConditionExpression: 'pk = :pk AND sk = :sk',
      ExpressionAttributeValues: { ':pk': { S: pk }, ':sk': { S: sk } },
    }),
  )
  return parseRoutes(Items[0])
}
