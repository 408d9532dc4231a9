import { DeleteItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { permanentError } from '../../../../src/base/errors.ts'
import { on } from '../../../../src/handler/define/handler.ts'
import { discard } from '../../../../src/ops/dead-letters/redrive.ts'
import { type ReplayOptions, replay } from '../../../../src/ops/replay/replay.ts'
import { heartbeatUpdate } from '../../../../src/table/heartbeat.ts'
import { runCommand } from '../../../support/command-line.ts'
import { DAY } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { startSystemWithCli } from '../../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/**
 * Writes one event per key, all in one group. The handlers `shop/view` and `shop/mail` record each event that they
 * finish. `shop/view` throws for the keys in `failing`.
 */
async function openShop(...keys: readonly string[]) {
  const ran = { view: [] as string[], mail: [] as string[] }
  const failing = new Set<string>()
  const handlers = (['view', 'mail'] as const).map((name) =>
    on(
      'order.placed',
      name,
      ({ key = '' }) => {
        if (name === 'view' && failing.has(key)) throw permanentError('refused')
        ran[name].push(key)
      },
      CONTINUE,
    ),
  )
  const world = await startSystemWithCli(engine.client, { shop: { handlers } })
  const { system } = world
  const ids: Record<string, string> = {}
  for (const key of keys) ids[key] = await world.write({ key, group: 'g' })
  const rowKey = async (key: string) => {
    const rows = await world.scan(system.outboxTable)
    const { pk, sk } = rows.find((row) => row['id']?.S === ids[key] && row['body']) ?? expect.fail()
    return { TableName: system.outboxTable, Key: { pk, sk } as never }
  }
  const request = {
    force: true,
    source: 'shop',
    handlers: ['shop/view'],
    by: 'ann',
    again: true,
    onEstimate: () => true,
  }
  const start = (options: Partial<ReplayOptions> = {}, dynamo = system.dynamo) => {
    world.skip(1000)
    return replay({ ...system, dynamo, clock: world.clock }, { ...request, ...options })
  }
  /** Delivers all messages, and returns the keys of the events that each handler has finished since the last call. */
  const run = async () => {
    await world.run()
    return { view: ran.view.splice(0), mail: ran.mail.splice(0) }
  }
  return {
    ...world,
    ids,
    failing,
    start,
    run,
    /** Discards the dead letter, and makes the handler succeed from now on. */
    giveUp: async () => {
      world.skip(1000)
      expect(await discard(system, { select: { all: true }, by: 'ann', reason: 'test' })).toMatchObject({ done: 1 })
      failing.clear()
    },
    /** Deletes the event's outbox row, to simulate TTL expiry. */
    deleteRow: async (key: string) => system.dynamo.send(new DeleteItemCommand(await rowKey(key))),
    changeRow: async (key: string, UpdateExpression: string, ExpressionAttributeValues: object) =>
      system.dynamo.send(
        new UpdateItemCommand({
          ...(await rowKey(key)),
          UpdateExpression,
          ExpressionAttributeValues,
          ...(UpdateExpression.includes('#') && { ExpressionAttributeNames: { '#shard': 'shard' } }),
        } as never),
      ),
    /** A client whose batch reads of the ledger fail. */
    refusing: (error: string) => {
      const send = (command: { input: { RequestItems?: object } }) =>
        world.ledger.tableName in (command.input.RequestItems ?? {})
          ? Promise.reject(awsError(error))
          : system.dynamo.send(command as never)
      return { ...system.dynamo, send } as never
    },
  }
}

async function withDiscardedSecond() {
  const shop = await openShop('1', '2', '3')
  shop.failing.add('2')
  await shop.run()
  await shop.giveUp()
  return shop
}

it('a `replay` dry run counts an event as already handled if its ledger rows may have expired', async () => {
  const { start, relayPending, queue, skip } = await openShop('1')
  await relayPending()
  queue.purge()
  expect(await start({ dryRun: true })).not.toHaveProperty('repeated')
  skip(2 * DAY)
  expect(await start({ dryRun: true })).toMatchObject({ repeated: 1 })
})

describe('replaying a discarded event', () => {
  it('skips the handler for which the event was discarded', async () => {
    const { start, run } = await withDiscardedSecond()
    const counts = {
      replayed: 2,
      left: 1,
      leftBecause: { discarded: 1 },
      discarded: { 'shop/view': 1 },
      whole: true,
    }
    expect(await start({ dryRun: true })).toEqual({ ...counts, repeated: 2 })
    expect(await start()).toMatchObject(counts)
    expect(await run()).toEqual({ view: ['1', '3'], mail: [] })
    expect(await start({ missing: true })).toMatchObject({ ...counts, replayed: 0 })
  })

  it('still sends the event to the other handlers', async () => {
    const { start, run } = await withDiscardedSecond()
    const summary = await start({ handlers: ['shop/view', 'shop/mail'], group: 'g' })
    expect(summary).toMatchObject({ replayed: 3, left: 0, discarded: { 'shop/view': 1 } })
    expect(await run()).toEqual({ view: ['1', '3'], mail: ['1', '2', '3'] })
  })

  it('sends the event if `withDiscarded` is set', async () => {
    const { start, run } = await withDiscardedSecond()
    await start()
    await run()
    expect(await start({ withDiscarded: true, again: false })).toMatchObject({ replayed: 3, left: 0 })
    expect((await run()).view).toEqual(['1', '2', '3'])
    expect(await start({ withDiscarded: true, missing: true })).toMatchObject({ replayed: 0, left: 0 })
  })

  it('sends the event if it was handled originally and discarded only during an earlier replay', async () => {
    const { start, run, failing, giveUp } = await openShop('1', '2')
    await run()
    failing.add('2')
    await start()
    expect((await run()).view).toEqual(['1'])
    await giveUp()
    expect(await start()).toMatchObject({ replayed: 2, left: 0 })
    expect((await run()).view).toEqual(['1', '2'])
  })

  it('does not run the event even if the replay was queued before the discard', async () => {
    const { start, run, failing, giveUp } = await openShop('1', '2', '3')
    failing.add('2')
    await run()
    expect(await start()).toMatchObject({ replayed: 3 })
    await giveUp()
    expect((await run()).view).toEqual(['1', '3'])
  })

  it('skips an event that was discarded from the DLQ before any handler had run', async () => {
    const { start, run, write, relayPending, queue, deadLetters, giveUp } = await openShop('1')
    await run()
    await write({ key: '2', group: 'g' })
    await relayPending()
    const { body, handle = '' } = queue.receive(1)[0] ?? expect.fail()
    queue.delete(handle)
    deadLetters.accept({ MessageBody: body, MessageGroupId: 'g', MessageDeduplicationId: 'moved' })
    await giveUp()
    expect(await start({ missing: true })).toMatchObject({ replayed: 0, discarded: { 'shop/view': 1 } })
    expect(await start()).toMatchObject({ replayed: 1, discarded: { 'shop/view': 1 } })
    expect((await run()).view).toEqual(['1'])
  })

  it('sends a discarded outbox row if `withDiscarded` is set, until that row expires', async () => {
    const { start, run, changeRow, giveUp, skip } = await openShop('1')
    await run()
    await changeRow('1', 'SET #shard = :dead REMOVE expires', { ':dead': { S: 'd#0' } })
    skip(20 * DAY)
    await giveUp()
    expect(await start()).toMatchObject({ replayed: 0, leftBecause: { discarded: 1 } })
    expect(await start({ withDiscarded: true })).toMatchObject({ replayed: 1, left: 0 })
    skip(2 * DAY)
    expect(await start({ withDiscarded: true })).toMatchObject({ replayed: 0, leftBecause: { expired: 1 } })
  })

  it('throws without sending anything if the ledger lookup for discarded events fails', async () => {
    const { start, run, refusing } = await withDiscardedSecond()
    await expect(start({}, refusing('InternalServerError'))).rejects.toThrow()
    expect((await run()).view).toEqual([])
    expect(await start()).toMatchObject({ whole: true })
    expect((await run()).view).toEqual(['1', '3'])
  })

  it('refuses if IAM denies the ledger lookup for discarded events', async () => {
    const { start, run, refusing } = await withDiscardedSecond()
    await expect(start({}, refusing('AccessDeniedException'))).rejects.toThrow(
      'Missing permission: dynamodb:BatchGetItem',
    )
    expect((await run()).view).toEqual([])
  })

  it('reports the skipped event in the CLI output, with counts for each handler', async () => {
    const { where } = await withDiscardedSecond()
    const line = 'replay --force --source shop --group g --handler shop/view shop/mail shop/new'.split(' ')
    const { out } = await runCommand([...line, ...where])
    expect(out).toMatch(/shop\/view does not get 1 discarded event.\n.*--with-discarded/)
    expect(out).toContain('  shop/mail: 3 handled\n  shop/new: 3 not started\n  shop/view: 2 handled\n')
    const all = JSON.parse((await runCommand([...line, '--with-discarded', '--yes', '--json', ...where])).out)
    expect(all.target.counts['shop/view']).toEqual({ handled: 2, discarded: 1 })
  })
})

describe.each([
  ['all groups', {}],
  ['one group', { group: 'g' }],
])('a replay of %s', (_, selection) => {
  const EXPIRED = { replayed: 0, left: 1, leftBecause: { expired: 1 }, whole: true }

  it("skips a group's expired event even if DynamoDB has not deleted its outbox row yet", async () => {
    // The event is skipped because the rows of the group's later events may already be gone.
    const { start, run, skip, deleteRow } = await openShop('1', '2')
    await run()
    skip(22 * DAY)
    await deleteRow('2')
    expect(await start({ ...selection, dryRun: true })).toEqual(EXPIRED)
    expect(await start(selection)).toMatchObject(EXPIRED)
    expect((await run()).view).toEqual([])
  })

  it("starts at a group's first event that has not expired", async () => {
    const { start, run, skip, write } = await openShop('1', '2')
    await run()
    skip(22 * DAY)
    await write({ key: '3', group: 'g' })
    await run()
    expect(await start(selection)).toMatchObject({ replayed: 1, leftBecause: { expired: 2 } })
    expect((await run()).view).toEqual(['3'])
  })

  it.each([
    ['redriven', 'SET redrives = :one, expires = :late', { ':one': { N: '1' }, ':late': { N: '4000000000' } }],
    ['dead', 'SET #shard = :dead, accepted = :one REMOVE expires', { ':dead': { S: 'd#0' }, ':one': { SS: ['q'] } }],
  ])('skips an old %s event once the later events of its group have expired', async (_, change, values) => {
    const { start, run, skip, deleteRow, changeRow } = await openShop('1', '2')
    await run()
    await changeRow('1', change, values)
    skip(20 * DAY)
    expect(await start({ ...selection, dryRun: true })).toMatchObject({ replayed: 2 })
    skip(2 * DAY)
    await deleteRow('2')
    expect(await start(selection)).toMatchObject(EXPIRED)
  })

  it('finishes a half-replayed group even if its outbox rows expire during an interruption', async () => {
    const { start, run, skip } = await openShop('1', '2', '3')
    await run()
    const stop = new AbortController()
    const first = await start({ ...selection, signal: stop.signal, onSent: () => stop.abort() })
    expect(first).toMatchObject({ replayed: 1, whole: false })
    expect((await run()).view).toEqual(['1'])
    skip(22 * DAY)
    expect(await start(selection)).toMatchObject({ replayed: 2, left: 0, whole: true })
    expect((await run()).view).toEqual(['2', '3'])
  })
})

it('a resumed replay skips events that had expired before the original run began', async () => {
  const { start, run, skip, deleteRow } = await openShop('1', '2', '3')
  await run()
  await deleteRow('3')
  skip(22 * DAY)
  const stop = new AbortController()
  const first = await start({ group: 'g', signal: stop.signal, onProgress: () => stop.abort() })
  expect(first).toMatchObject({ left: 1, whole: false })
  expect(await start({ group: 'g' })).toMatchObject({ replayed: 0, left: 1, whole: true })
})

it("a replay skips a redriven event that is older than the outbox's retention period", async () => {
  const { start, run, skip, changeRow, system } = await openShop('1')
  await run()
  await changeRow('1', 'SET redrives = :one, expires = :late', { ':one': { N: '1' }, ':late': { N: '4000000000' } })
  const beat = { at: 1, pending: 0, oldestPendingMs: 0, keepSeconds: (30 * DAY) / 1000 }
  await system.dynamo.send(new UpdateItemCommand(heartbeatUpdate(system.outboxTable, 'eu-west-1', beat)))
  skip(29 * DAY)
  expect(await start({ dryRun: true })).toMatchObject({ replayed: 1 })
  skip(2 * DAY)
  expect(await start({ dryRun: true })).toMatchObject({ replayed: 0, leftBecause: { expired: 1 } })
})

it('a replay sends events without a group even if their outbox rows are past their TTL', async () => {
  const { start, run, skip, write, ids, changeRow, clock } = await openShop()
  ids['timer'] = await write({ key: 'timer' })
  await write({ key: 'expired' })
  await run()
  skip(90 * DAY)
  await changeRow('timer', 'SET expires = :late', {
    ':late': { N: String(Math.floor((clock.now() + 21 * DAY) / 1000)) },
  })
  await start()
  expect((await run()).view.sort()).toEqual(['expired', 'timer'])
})

it('`replay --missing` sends a lost event even if its outbox row is past its TTL', async () => {
  const { start, run, skip, write, relayPending, queue } = await openShop('1')
  await run()
  await write({ key: '2', group: 'lost' })
  await relayPending()
  for (const { handle = '' } of queue.receive(10)) queue.delete(handle)
  skip(22 * DAY)
  expect(await start({ missing: true })).toMatchObject({ replayed: 1, left: 0 })
  expect((await run()).view).toEqual(['2'])
})
