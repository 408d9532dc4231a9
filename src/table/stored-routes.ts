import { gunzipSync, gzipSync } from 'node:zlib'
import type { UpdateItemCommandInput } from '@aws-sdk/client-dynamodb'
import { asUpdate } from '../aws/update.ts'
import { isText } from '../base/members.ts'
import { sha256 } from '../event/event.ts'
import type { RowImage } from './read-row.ts'
import { itemKey, type RowKey } from './row.ts'

/*
 * Stores the sweeper's routes in a separate item. DynamoDB bills each update by the size of the whole item, so the
 * frequently updated heartbeat item contains only a hash of the routes. That hash is also the sort key of the routes
 * item, so two sweepers with different routes never overwrite each other's routes.
 */

/** A route as plain data. If `source` or `type` is missing, the route matches all sources or all types. */
export type RouteOutline = {
  readonly source?: readonly string[]
  readonly type?: readonly string[]
  /**
   * The route's destinations. `queueUrl` is set for an SQS queue. `forwardsTo` is set only for the local router of the
   * `dev` command and the test kit, and lists the URLs of the queues that it forwards to.
   */
  readonly to: readonly { readonly name: string; readonly queueUrl?: string; readonly forwardsTo?: readonly string[] }[]
}

export function routesHash(routes: readonly RouteOutline[]): string {
  return sha256(JSON.stringify(routes)).slice(0, 16)
}

export function routesKey(hash: string): RowKey {
  return { pk: 'H#routes', sk: hash }
}

export function routesUpdate(tableName: string, routes: readonly RouteOutline[]): UpdateItemCommandInput {
  const set = { routes: { B: gzipSync(JSON.stringify(routes)) } }
  return asUpdate(tableName, itemKey(routesKey(routesHash(routes))), { set })
}

/** Parses the item that stores the gzipped routes. Returns undefined if the item is missing or malformed. */
export function parseRoutes(item: RowImage | undefined): readonly RouteOutline[] | undefined {
  try {
    const { B: packed } = (item?.['routes'] ?? {}) as { readonly B: Uint8Array }
    const routes: readonly RouteOutline[] = JSON.parse(gunzipSync(packed).toString())
    return routes.every(isRoute) ? routes : undefined
  } catch {
    return undefined
  }
}

function isRoute({ source = [], type = [], to }: RouteOutline): boolean {
  const isDestination = ({ name, queueUrl, forwardsTo = [] }: RouteOutline['to'][number]): boolean =>
    isText(name) && (queueUrl === undefined || URL.canParse(queueUrl)) && forwardsTo.every((url) => URL.canParse(url))
  return source.every(isText) && type.every(isText) && to.every(isDestination)
}
