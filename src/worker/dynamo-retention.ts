import { type DynamoDBClient, GetItemCommand } from '@aws-sdk/client-dynamodb'
import type { Clock } from '../base/clock.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import { MANIFEST_EVERY_MS } from '../ledger/manifests/dynamo-manifests.ts'
import { heartbeatKey, readHeartbeat } from '../table/heartbeat.ts'
import { itemKey, KEEP_RELAYED_SECONDS } from '../table/row.ts'

/** The outbox's `keepRelayed`, which a worker learns from the heartbeat of its Region's sweeper. */
export type Retention = {
  /** How long to keep a finished row, in seconds. It is the default until a heartbeat says otherwise. */
  readonly seconds: () => number
  /** Reads the heartbeat, at most once an hour. Never rejects: after a failure, the last value stays. */
  readonly refresh: () => Promise<void>
}

type Dependencies = {
  readonly client: DynamoDBClient
  readonly tableName: string
  readonly clock: Clock
  readonly budget: TimeBudget
  readonly ownRegion: () => Promise<string>
}

const RETRY_MS = 60_000

export function createRetention({ client, tableName, clock, budget, ownRegion }: Dependencies): Retention {
  let seconds = KEEP_RELAYED_SECONDS
  let dueAt = 0
  let reading = Promise.resolve()

  const read = async (): Promise<void> => {
    const command = new GetItemCommand({ TableName: tableName, Key: itemKey(heartbeatKey(await ownRegion())) })
    const { Item } = await budget.call((abortSignal) => client.send(command, { abortSignal }))
    seconds = readHeartbeat(Item)?.keepSeconds ?? KEEP_RELAYED_SECONDS
    dueAt = clock.now() + MANIFEST_EVERY_MS
  }

  return {
    seconds: () => seconds,
    refresh: () => {
      if (clock.now() < dueAt) return reading

      dueAt = clock.now() + RETRY_MS
      reading = read().catch(() => {})
      return reading
    },
  }
}
