import type { BatchGetItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { createDynamoRowStore } from '../../../src/dispatch/dynamo-row-store.ts'
import { fireTimers } from '../../../src/relay/fire-timers.ts'
import { beginRun } from '../../../src/relay/run.ts'
import { awsError } from '../../support/faults/faults.ts'
import { keyOfRow, unorderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld, driven, numbered, records } from '../../support/setups/relay-world.ts'

const HOT = unorderedRow('hot', { due: 1 })
const HEALTHY = unorderedRow('healthy', { due: 1 })
const UnprocessedKeys = { outbox: { Keys: [{ pk: HOT['pk'], sk: HOT['sk'] }] } }

describe.each([
  ['stays unprocessed', () => Promise.resolve({ UnprocessedKeys })],
  ['is throttled', () => Promise.reject(awsError('ThrottlingException'))],
  ['gets no answer', () => new Promise(() => {})],
])('if the last key of a batch read %s', (_, answerRetry) => {
  function openWorld() {
    const world = createRelayWorld()
    const send = async ({ input }: BatchGetItemCommand) => {
      const keys = input.RequestItems?.['outbox']?.Keys?.filter(({ pk }) => pk?.S !== HOT['pk']?.S) ?? []
      if (keys.length === 0) return answerRetry()
      return { Responses: { outbox: keys.flatMap((key) => world.store.get(keyOfRow(key)) ?? []) }, UnprocessedKeys }
    }
    const { readRows } = createDynamoRowStore({ client: { send } as never, tableName: 'outbox', clock: world.clock })
    Object.assign(world.store, { readRows })
    for (const row of [HOT, HEALTHY]) world.store.put(row)
    return world
  }

  it('the sweeper sends the other row, logs the unread one, and fails', async () => {
    const world = openWorld()
    await expect(world.sweep()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    expect(world.queue.accepted).toHaveLength(1)
    expect(world.log).toMatchObject([{ message: 'rows could not be read', fields: { rows: 1 } }])
  })

  it('Lambda retries its old stream record', async () => {
    const old = records([HOT, HEALTHY]).map((record) => ({
      ...record,
      dynamodb: { ...record.dynamodb, ApproximateCreationDateTime: 1 },
    }))
    expect(await openWorld().relayRecords(old)).toContain(numbered(1))
  })

  it('another timer fires, and the unread one counts as overdue, but a deleted one does not', async () => {
    const { store, clock, deps, queue, log } = openWorld()
    store.put(unorderedRow('timer', { due: clock.now(), shard: 't#3' }))
    const keys = Object.entries({ timer: 0, hot: 20_000, deleted: 900_000 }).map(([name, lateMs]) => ({
      ...keyOfRow(unorderedRow(name)),
      due: clock.now() - lateMs,
    }))

    expect(await driven(clock, fireTimers(beginRun(deps, 60_000), keys))).toBe(20_000)
    expect(queue.accepted).toHaveLength(1)
    expect(log).toMatchObject([{ level: 'warn', fields: { rows: 1 } }])
  })
})

it('a sweep that only runs out of time on 4,500 timers still emits PendingRows', async () => {
  const { store, clock, queue, counts, sweep } = createRelayWorld()
  for (let n = 0; n < 4500; n++) store.put(unorderedRow(`t${n}`, { due: 1, shard: `t#${n % 8}` }))
  queue.before = () => clock.sleep(1000)

  expect(await sweep({ remainingMs: 4000 })).toMatchObject({ timeIsUp: true })
  expect(queue.accepted.length).toBeLessThan(4000)
  expect(counts.has('pendingRows')).toBe(true)
})
