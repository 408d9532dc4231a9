import { type DynamoDBClient, GetItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { queryFirstPage } from '../../aws/first-page.ts'
import { type Heartbeat, heartbeatKey, heartbeatUpdate, readHeartbeat } from '../../table/heartbeat.ts'
import { countQuery } from '../../table/queries.ts'
import { itemKey } from '../../table/row.ts'
import { type RouteOutline, routesUpdate } from '../../table/stored-routes.ts'

/**
 * The DynamoDB requests with which the sweeper maintains its heartbeat item, from which the CLI learns when the sweeper
 * last ran. Each method rejects if its request fails.
 */
export type HeartbeatStore = {
  /**
   * Counts the rows in one shard of the GSI `pending`. It makes a single query, so the count stops at DynamoDB's 1 MB
   * page limit.
   */
  readonly countShard: (shard: string, signal: AbortSignal) => Promise<number>
  readonly readHeartbeat: (region: string, signal: AbortSignal) => Promise<Heartbeat | undefined>
  readonly writeHeartbeat: (region: string, beat: Heartbeat, signal: AbortSignal) => Promise<void>
  /**
   * Stores the routes in a separate item that is keyed by their hash. The heartbeat item refers to them by that hash.
   */
  readonly writeRoutes: (routes: readonly RouteOutline[], signal: AbortSignal) => Promise<void>
}

export function createHeartbeatStore(client: DynamoDBClient, tableName: string): HeartbeatStore {
  return {
    countShard: async (shard, signal) => {
      const { Count } = await queryFirstPage(client, countQuery(tableName, shard), signal)
      return Count ?? 0
    },
    readHeartbeat: async (region, signal) => {
      const command = new GetItemCommand({ TableName: tableName, Key: itemKey(heartbeatKey(region)) })
      return readHeartbeat((await client.send(command, { abortSignal: signal })).Item)
    },
    writeHeartbeat: async (region, beat, signal) => {
      await client.send(new UpdateItemCommand(heartbeatUpdate(tableName, region, beat)), { abortSignal: signal })
    },
    writeRoutes: async (routes, signal) => {
      await client.send(new UpdateItemCommand(routesUpdate(tableName, routes)), { abortSignal: signal })
    },
  }
}
