import { gunzipSync } from 'node:zlib'
import { DeleteItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { describeStatus } from '../../../../src/cli/commands/status.ts'
import { render } from '../../../../src/cli/report.ts'
import { pause, showEvent } from '../../../../src/ops/index.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { readWholeState, writeVerifierState } from '../../../../src/ops/verify/dynamo-verifier-state.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { VERIFIER_PK } from '../../../../src/table/definition.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { type Around, deny, type Request, through } from '../../../support/faults/through.ts'
import { ANN, LATER, startSystemWithVerifier } from '../../../support/setups/lossy-system.ts'

type World = Awaited<ReturnType<typeof startSystemWithVerifier>>

async function loseSome(world: World, amount: number): Promise<string[]> {
  const ids = []
  for (let n = 0; n < amount; n++) ids.push(await world.lose({ key: `lost-${n}` }))
  world.skip(LATER)
  return ids.sort()
}

/** Returns a DynamoDB client whose Scan calls return two rows each and advance the clock by a minute. */
function slow(world: World, before: (request: Request) => void = () => {}) {
  const dynamo = through(world.system.dynamo, (request, send) => {
    before(request)
    if (request.name === 'Scan') world.skip(MINUTE + 1)
    return send(request.name === 'Scan' ? { Limit: 2 } : {})
  })
  return { dynamo }
}

function denying(world: World, table: string) {
  const dynamo = through(world.system.dynamo, ({ input }, send) =>
    JSON.stringify(input).includes(table) ? Promise.reject(awsError('AccessDeniedException')) : send(),
  )
  return { dynamo }
}

async function expectLost(world: World, ids: readonly string[]): Promise<void> {
  const { verified } = await world.status()
  expect(verified).toMatchObject({ checked: ids.length + 1, unaccounted: ids.length })
  expect(verified?.events.map(({ id }) => id).sort()).toEqual(ids)
}

describe('the scheduled `verify` Lambda', () => {
  it('can spread one table scan over several invocations', async () => {
    const world = await startSystemWithVerifier()
    const ids = await loseSome(world, 7)
    const reports = [await world.invoke(slow(world), MINUTE)]
    expect(await world.status()).toMatchObject({ verified: { checked: 0 }, concerns: [] })
    while (reports.at(-1)?.seen !== undefined) reports.push(await world.invoke(slow(world), MINUTE))
    expect(reports.slice(0, 4).map(({ seen }) => seen)).toEqual([2, 4, 6, 8])
    await expectLost(world, ids)

    const requests: string[] = []
    const watched = slow(world, ({ name }) => void requests.push(name))
    world.skip(DAY - 30 * MINUTE)
    await world.invoke(watched)
    expect([...new Set(requests)]).toEqual(['Query'])
    world.skip(30 * MINUTE)
    await world.invoke(watched)
    expect(requests).toContain('Scan')
    await expectLost(world, ids)
  })

  it('counts each event once despite repeated timeouts and crashes', async () => {
    const world = await startSystemWithVerifier()
    const ids = await loseSome(world, 4)
    const paged = slow(world).dynamo
    for (const isFatal of [false, true]) {
      let failures = 0
      for (let failing = 1, isWhole = false; !isWhole; failing++) {
        let sent = 0
        const fail: Around = async (_, send) => {
          const n = ++sent
          const answer = isFatal && n > failing ? undefined : await send()
          if (isFatal ? n >= failing : n === failing) throw awsError('TimeoutError')
          return answer
        }
        // The last invocation ends before its fault.
        const dynamo = through(paged, fail, { mayBeUnmet: true })
        isWhole = (await world.invoke({ dynamo }).catch(() => void failures++)) !== undefined
      }
      expect(failures).toBeGreaterThan(8)
      await expectLost(world, ids)
      world.skip(DAY)
    }
  })

  it('saves a checkpoint before it rethrows an error', async () => {
    const world = await startSystemWithVerifier()
    await loseSome(world, 5)
    let pages = 0
    const dynamo = through(world.system.dynamo, ({ name }, send) =>
      name !== 'Scan' ? send() : ++pages === 3 ? Promise.reject(awsError('TimeoutError')) : send({ Limit: 2 }),
    )
    await expect(world.invoke({ dynamo })).rejects.toMatchObject({ name: 'TimeoutError' })
    expect(await world.invoke({}, 0)).toMatchObject({ seen: 4 })
  })

  it('counts each event once if two invocations run at the same time', async () => {
    const world = await startSystemWithVerifier()
    const ids = await loseSome(world, 7)
    const paged = slow(world)
    const twice = () => Promise.all([1, 2].map(() => world.invoke(paged, 3 * MINUTE)))
    for (let isWhole = false; !isWhole;) isWhole = (await twice()).some(({ seen }) => seen === undefined)
    await expectLost(world, ids)
  })

  it('does not report lost events that an operator acknowledges during the scan', async () => {
    const world = await startSystemWithVerifier()
    await loseSome(world, 2)
    await world.invoke()
    world.skip(DAY)
    let accepted: unknown
    let isScanned = false
    const dynamo = through(world.system.dynamo, async ({ name }, send) => {
      if (name === 'UpdateItem' && isScanned) accepted ??= await world.check({ accept: ANN })
      isScanned ||= name === 'Scan'
      return send()
    })
    expect(await world.invoke({ dynamo })).toMatchObject({ unaccounted: 0 })
    expect(accepted).toMatchObject({ noted: { count: 2 } })
    expect((await world.status()).concerns).toEqual([])
  })

  it('reports that it is behind schedule if no scan has finished for two days', async () => {
    const world = await startSystemWithVerifier()
    expect(await world.invoke({}, 0)).toMatchObject({ isLate: false, seen: 0 })
    world.skip(2 * DAY)
    expect(await world.invoke({}, 0)).toMatchObject({ isLate: true })
    expect((await world.status()).unchecked).toEqual([expect.stringContaining('not finished a check since')])
    expect(await world.invoke()).toMatchObject({ isLate: false })
    expect(await world.status()).not.toHaveProperty('unchecked')
    world.skip(2 * DAY)
    expect(await world.invoke({}, 0)).toMatchObject({ isLate: true })
  })

  it("reports that it cannot read a consumer's ledger, until IAM grants it access", async () => {
    const world = await startSystemWithVerifier()
    const denied = denying(world, world.ledger.tableName)
    expect((await world.invoke(denied)).unchecked).toEqual([expect.stringContaining('the events of shop')])
    expect((await world.status()).concerns).toMatchObject([{ kind: 'unread' }])
    expect((await world.invoke()).unchecked).toEqual([])

    world.skip(DAY)
    const behindBus = { until: world.clock.now() + MINUTE, queueUrls: [] }
    expect((await runVerifier({ ...world.system, ...denied }, behindBus)).unchecked).toEqual([])
  })

  it('refuses to overwrite state that was saved in a newer format', async () => {
    const world = await startSystemWithVerifier()
    await world.invoke()
    const { dynamo, outboxTable: TableName } = world.system
    const Key = { pk: { S: VERIFIER_PK }, sk: { S: await dynamo.config.region() } }
    const change = { UpdateExpression: 'SET v = :v', ExpressionAttributeValues: { ':v': { N: '2' } } }
    await dynamo.send(new UpdateItemCommand({ TableName, Key, ...change }))
    await expect(world.invoke()).rejects.toMatchObject({ code: 'INVALID_USE' })
    expect((await world.status()).unchecked).toEqual([expect.stringContaining('the last result of the verifier')])
  })
})

describe('the record that the scheduled `verify` Lambda keeps of a lost event', () => {
  it('is never written by a manual `verify` run, even with --accept', async () => {
    const world = await startSystemWithVerifier()
    await loseSome(world, 1)
    await world.check({ accept: ANN })
    expect(await world.status()).not.toHaveProperty('verified')
  })

  it("outlives the event's outbox row, until an operator acknowledges it", async () => {
    const world = await startSystemWithVerifier()
    const sentAt = world.clock.now()
    const [id = ''] = await loseSome(world, 1)
    await world.invoke()
    expect(await world.check()).toMatchObject({ checked: 2, unaccounted: 1 })
    await world.expire(id)
    world.skip(22 * DAY)
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    const expired = { source: 'shop', type: 'order.placed', sentAt: expect.closeTo(sentAt, -4.5) }
    const events = [{ id, consumer: 'shop', handlers: ['shop/pay'], expired }]
    const view = await showEvent(world.system, { id })
    expect(view).toMatchObject({
      event: { type: 'order.placed' },
      owedBy: [{ name: 'shop/pay' }],
      lost: { sentAt: expired.sentAt },
    })
    const status = await world.status()
    expect(status).toMatchObject({ verified: { events }, concerns: [{ kind: 'unaccounted', command: 'verify' }] })
    expect(render(describeStatus({ ...status, notes: [] }, 'outbox'), { width: 200, systemFlags: '' })).toMatch(
      new RegExp(`verifier .*1 unaccounted[^]*such as ${id} in shop`),
    )
    const blind = { ...status, verified: { ...(status.verified ?? expect.fail()), unknown: 7 } }
    expect(render(describeStatus({ ...blind, notes: [] }, 'outbox'), { width: 200, systemFlags: '' })).toContain(
      '1 unaccounted, 7 cannot be followed',
    )
    expect(await world.check()).toMatchObject({ ok: false, unaccounted: 1, events })
    expect(await world.check({ repair: ANN })).toMatchObject({ repaired: 0, unrepaired: { gone: 1 } })

    expect(await world.check({ accept: ANN })).toMatchObject({ ok: true, noted: { count: 1, events } })
    expect((await world.status()).concerns).toEqual([])
    expect(JSON.stringify(await world.scan(world.ledger.tableName))).toContain(ANN.reason)
    world.skip(DAY)
    expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
  })

  it('gains the event type and send time if an older release omitted them', async () => {
    const world = await startSystemWithVerifier()
    const [id = ''] = await loseSome(world, 1)
    await world.invoke()
    const system = checkSystem('test', world.system)
    const stored = (await readWholeState(system)) ?? expect.fail()
    const listed = stored.state.losses.listed.map(({ type: _, sentAt: __, ...loss }) => loss)
    await writeVerifierState(system, stored, { ...stored.state, losses: { listed, counted: [] } })
    world.skip(DAY)
    await world.invoke()
    await world.expire(id)
    const lost = { sentAt: expect.any(Number) }
    expect(await showEvent(world.system, { id })).toMatchObject({ event: { type: 'order.placed' }, lost })
    const dynamo = deny(world.system.dynamo, (input) => input.includes(VERIFIER_PK))
    expect(await showEvent({ ...world.system, dynamo }, { id })).toBeUndefined()
  })

  it("does not contain the event's key, group or payload", async () => {
    const world = await startSystemWithVerifier()
    await world.lose({ key: 'ann@example.com', group: 'ann@example.com', data: 'ann@example.com' })
    await world.deliver({ group: 'ann@example.com' })
    world.skip(LATER)
    await world.invoke()
    const [item] = (await world.scan(world.system.outboxTable)).filter(({ pk }) => pk?.S === VERIFIER_PK)
    const stored = gunzipSync(item?.['state']?.B ?? '').toString()
    expect(stored.includes('order.placed')).toEqual(true)
    expect(stored.includes('ann@')).toEqual(false)
  })

  it.for([
    ['a pause has just ended', {}],
    ['the event is younger than the `afterSeconds` option', { afterSeconds: 86_400 }],
  ] as const)('makes `verify --repair` resend the event right away, even if %s', async ([, options]) => {
    const world = await startSystemWithVerifier()
    await loseSome(world, 1)
    await world.invoke()
    await pause(world.system, { name: 'shop/pay', by: 'ann', until: world.clock.now() + MINUTE })
    world.skip(2 * MINUTE)
    const repair = { ...options, repair: ANN }
    expect(await world.check({ ...repair, dryRun: true })).toMatchObject({ unaccounted: 1, planned: { repaired: 1 } })
    for (const dryRun of ['false', '--dry-run', 1] as never[])
      await expect(world.check({ ...repair, dryRun })).rejects.toThrow('dryRun must be true or false')
    await expect(world.check({ accept: ANN, dryRun: true })).rejects.toThrow('dryRun needs `repair`')
    expect(world.queue.depth().visible).toBe(0)
    expect(await world.check(repair)).toMatchObject({ unaccounted: 1, repaired: 1 })
    await world.run(MINUTE)
    expect(world.runs).toEqual(['pay first', 'pay lost-0'])
  })

  it('is still reported if `verify --repair` cannot tell which handlers need the event', async () => {
    const world = await startSystemWithVerifier()
    await loseSome(world, 1)
    await world.invoke()
    world.deploy({ decodeFirst: true, decode: () => undefined })
    await world.deliver({})
    expect(await world.check({ repair: ANN })).toMatchObject({
      unaccounted: 1,
      repaired: 0,
      unrepaired: { unknown: 1 },
    })
  })

  it('is cleared only after the resent event is handled', async () => {
    const world = await startSystemWithVerifier()
    await loseSome(world, 1)
    await world.invoke()
    await pause(world.system, { name: 'shop/pay', by: 'ann', until: world.clock.now() + DAY + 10 * MINUTE })
    world.skip(DAY)
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    world.skip(LATER + 10 * MINUTE)
    await world.check({ repair: ANN })
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    await world.run(MINUTE)
    expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
  })

  it("is not cleared by a `verify --accept` that excludes the event's consumer", async () => {
    const world = await startSystemWithVerifier()
    await loseSome(world, 1)
    await world.invoke()
    const without = { ...world.system, consumers: [] }
    expect(await world.check({ accept: ANN }, without)).toMatchObject({ noted: { count: 0 } })
    expect(await world.check({ accept: ANN, except: ['shop'] })).toMatchObject({ noted: { count: 0 } })
    world.skip(DAY)
    expect(await world.invoke(denying(world, world.ledger.tableName))).toMatchObject({ unaccounted: 1 })
    expect(await world.invoke(without)).toMatchObject({ unaccounted: 1 })
    expect(await world.check({ accept: ANN }, without)).toMatchObject({ noted: { count: 1 } })
    expect(await world.invoke(without)).toMatchObject({ unaccounted: 0 })
  })
})

describe('with over 1,000 lost events, the scheduled `verify` Lambda', () => {
  /** Simulates 1,002 lost events by copying one outbox row, which is faster than writing and relaying them. */
  async function loseMany(world: World) {
    const { dynamo, outboxTable } = world.system
    const id = await world.lose({ key: 'lost' })
    const row = (await world.scan(outboxTable)).find((one) => one['id']?.S === id)
    const ids = Array.from({ length: 1002 }, () => world.clock.id())
    const copyOf = (own: string) => JSON.parse(JSON.stringify(row).replaceAll(id, own).replaceAll('lost', own))
    const table = { copies: ids.map(copyOf), resolved: new Set<string>() }
    // Fake the tables for the copied events. The ledger returns no rows for an event, or an accepted-loss record once
    // its id is in `resolved`.
    const client = through(dynamo, async ({ name, input }, send) => {
      if (name === 'Scan') return { Items: table.copies.filter((copy) => !table.resolved.has(copy.id.S)) }
      const pk = Object(input['ExpressionAttributeValues'])[':pk']?.S ?? Object(input['Key']).pk?.S
      if (!ids.includes(pk)) return send()
      if (name === 'UpdateItem') return void table.resolved.add(pk)
      const note = { pk: { S: pk }, sk: { S: '! accepted shop.fifo' }, accepted: { M: { at: { N: '1' } } } }
      return { Items: table.resolved.has(pk) ? [note] : [] }
    })
    world.skip(LATER)
    const system = { ...world.system, dynamo: client }
    expect(await world.invoke(system)).toMatchObject({ unaccounted: 1002 })
    return { ids, table, system }
  }

  const pagesIn = async (world: World) =>
    (await world.scan(world.system.outboxTable)).filter(({ losses }) => losses !== undefined)

  /**
   * Deletes the overflow items that list the ids of losses beyond the first 1,000. Only their count remains, as in
   * older releases.
   */
  async function deletePages(world: World): Promise<void> {
    const { dynamo, outboxTable: TableName } = world.system
    for (const { pk, sk } of await pagesIn(world))
      await dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } as never }))
  }

  it('tracks each event individually, even after the outbox rows expire', async () => {
    const world = await startSystemWithVerifier()
    const { ids, table, system } = await loseMany(world)
    table.copies = []
    world.skip(22 * DAY)
    expect(await world.invoke(system)).toMatchObject({ unaccounted: 1002 })
    expect((await world.status()).verified).toMatchObject({ unaccounted: 1002, events: { length: 1000 } })
    expect(await showEvent(world.system, { id: ids.at(-1) ?? '' })).toHaveProperty('lost')
    table.resolved = new Set(ids.slice(0, -1))
    expect(await world.invoke(system)).toMatchObject({ unaccounted: 1 })
    expect((await world.status()).verified?.events).toMatchObject([{ id: ids.at(-1) }])
    table.resolved = new Set(ids)
    expect(await world.invoke(system)).toMatchObject({ unaccounted: 0 })
    const expiries = (await pagesIn(world)).map(({ expires }) => Number(expires?.N) * 1000)
    expect(expiries).toEqual([expect.closeTo(world.clock.now() + 60 * MINUTE, -5)])
  })

  it('keeps counting lost events whose ids it has not stored, until an operator acknowledges them', async () => {
    const world = await startSystemWithVerifier()
    const { table, system } = await loseMany(world)
    await deletePages(world)
    world.skip(DAY)
    expect(await world.invoke({ ...system, consumers: [] })).toMatchObject({ unaccounted: 1002 })
    world.skip(21 * DAY)
    expect(await world.invoke(system)).toMatchObject({ unaccounted: 1002 })
    expect(await world.check({}, system)).toMatchObject({ unaccounted: 1002 })
    table.copies = []
    world.skip(DAY)
    expect(await world.invoke(system)).toMatchObject({ unaccounted: 1002 })
    expect((await world.status()).verified?.events).toHaveLength(1000)
    expect(await world.check({ accept: ANN }, system)).toMatchObject({ ok: true, noted: { count: 1002 } })
    expect((await world.status()).concerns).toEqual([])
  })

  it('keeps counting events while IAM denies access to their ledger rows', async () => {
    const world = await startSystemWithVerifier()
    const { ids, system } = await loseMany(world)
    await deletePages(world)
    const dynamo = through(system.dynamo, ({ name, input }, send) =>
      name === 'Query' && ids.slice(-2).some((id) => JSON.stringify(input).includes(id))
        ? Promise.reject(awsError('AccessDeniedException'))
        : send(),
    )
    world.skip(DAY)
    expect(await world.invoke({ dynamo })).toMatchObject({ unaccounted: 1002, unchecked: [expect.any(String)] })
  })

  it('stops counting resolved events, even if it has not stored their ids', async () => {
    const world = await startSystemWithVerifier()
    const { ids, table, system } = await loseMany(world)
    await deletePages(world)
    table.resolved = new Set(ids.slice(0, -1))
    expect(await world.invoke(system)).toMatchObject({ unaccounted: 1 })
    expect((await world.status()).verified?.events).toMatchObject([{ id: ids.at(-1) }])
  })
})
