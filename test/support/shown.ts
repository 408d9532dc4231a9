import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import type { OutboxSystem } from '../../src/ops/system.ts'
import { heartbeatUpdate } from '../../src/table/heartbeat.ts'
import { itemKey, type RowNames, rowKey } from '../../src/table/row.ts'
import { type RouteOutline, routesHash, routesUpdate } from '../../src/table/stored-routes.ts'

/** Stores routes as a sweeper does. */
export async function storeRoutes(system: OutboxSystem, routes: readonly RouteOutline[]): Promise<void> {
  const { dynamo, outboxTable = '' } = system
  const beat = { at: system.clock?.now() ?? Date.now(), pending: 0, oldestPendingMs: 0, routesHash: routesHash(routes) }
  await dynamo.send(new UpdateItemCommand(routesUpdate(outboxTable, routes)))
  await dynamo.send(new UpdateItemCommand(heartbeatUpdate(outboxTable, await dynamo.config.region(), beat)))
}

/** Changes an outbox row, with an expression that has no values. */
export async function change(system: OutboxSystem, names: RowNames, UpdateExpression: string): Promise<void> {
  const Key = itemKey(rowKey(names))
  await system.dynamo.send(new UpdateItemCommand({ TableName: system.outboxTable, Key, UpdateExpression }))
}
