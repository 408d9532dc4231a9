import { QueryCommand } from '@aws-sdk/client-dynamodb'
import { parseRoutes, type RouteOutline, routesKey } from '../../table/stored-routes.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { readHeartbeats } from './dynamo-outbox-rows.ts'

/** A sweeper that is so far behind the newest one has stopped, as in a Region that was given up. ms */
const STOPPED_MS = 3_600_000

/**
 * The routes with which the sweepers last ran, in all Regions. Undefined if one of them has not stored its routes, or
 * if the outbox table may not be queried.
 */
export async function readRoutes(system: CheckedSystem): Promise<readonly RouteOutline[] | undefined> {
  const read = async (): Promise<readonly RouteOutline[] | undefined> => {
    const beats = await readHeartbeats(system)
    const newest = Math.max(...beats.map(({ at }) => at))
    const hashes = new Set(beats.filter(({ at }) => at > newest - STOPPED_MS).map(({ routesHash }) => routesHash))
    const all = await Promise.all(Array.from(hashes, (hash) => (hash ? readStored(system, hash) : undefined)))
    return all.length > 0 && all.every((routes) => routes !== undefined) ? all.flat() : undefined
  }
  return ifAllowed(read(), 'routes', new Set())
}

async function readStored(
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
