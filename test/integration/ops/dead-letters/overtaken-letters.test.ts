import { describe, expect, it } from 'vitest'
import { discard, type RedriveOutcome, redrive } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { CONTINUE, openGroupedShop, type Spec } from '../../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'
import { upTo } from '../../../support/up-to.ts'

const ADDRESS: Spec = ['moved', 'address', CONTINUE]
const HOLDING: Spec = ['moved', 'address']

type Shop = ReturnType<typeof openGroupedShop>

function expireRows({ outboxRows }: Shop): void {
  for (const { pk, sk } of outboxRows.items()) outboxRows.delete(pk?.S ?? '', sk?.S)
}

describe('a dead letter that its handler has gone past', () => {
  it.each<[string, (shop: Shop) => object]>([
    ['all', () => ({ all: true })],
    ['its handler', () => ({ handler: 'c/address' })],
    ['its group', () => ({ group: 'g' })],
    ['its id', (shop) => ({ ids: [shop.id(1)] })],
  ])('is kept if you select %s, until you set `outOfOrder`', async (_, selectionOf) => {
    const shop = openGroupedShop([ADDRESS], ['address 1'])
    await shop.play('moved', 'moved')
    shop.failing.clear()
    const select = selectionOf(shop)

    for (const dryRun of [true, false]) {
      const result = await shop.redrive({ select, dryRun })
      expect(result).toMatchObject({ done: 0, planned: 0, kept: 1, outcomes: ['address 1 kept yes'] })
      expect(result.missing).toBeUndefined()
    }
    expect(shop.done).toEqual(['address 2'])
    expect(await shop.listed()).toEqual(['1 dead'])
    expect(shop.deadLetters.depth().visible).toBe(1)

    expect((await shop.redrive({ select, outOfOrder: true })).outcomes).toEqual(['address 1 done yes'])
    expect(shop.done).toEqual(['address 2', 'address 1'])
    expect(await shop.listed()).toEqual([])
  })

  it("keeps the handler's later dead letters of the group with it, and sends the others", async () => {
    const later = upTo(14).map((n) => `address ${n + 2}`)
    const shop = openGroupedShop(
      [ADDRESS, ['moved', 'mail', CONTINUE]],
      ['address 1', ...later, 'mail 16', 'address 17'],
    )
    await shop.play(...upTo(16).map(() => 'moved'))
    await shop.write('moved', 'other')
    await shop.run()
    shop.failing.clear()
    shop.done.length = 0

    expect(await shop.redrive({ dryRun: true })).toMatchObject({ planned: 2, kept: 15 })
    expect(await shop.redrive()).toMatchObject({ done: 2, kept: 15 })
    expect(shop.done.splice(0).sort()).toEqual(['address 17', 'mail 16'])

    await shop.redrive({ outOfOrder: true })
    expect(shop.done).toEqual(['address 1', ...later])
  })

  it('is kept if the later event is only queued, or has been redriven', async () => {
    const shop = openGroupedShop([ADDRESS], ['address 1', 'address 2'])
    await shop.play('moved')
    await shop.write('moved')
    const first = { select: { ids: [shop.id(1)] }, dryRun: true }
    expect((await shop.redrive(first)).outcomes).toEqual(['address 1 kept yes'])
    expect((await shop.redrive(first)).outcomes).toEqual(['address 1 planned'])

    await redrive(shop.system, { ...ANN, select: { ids: [shop.id(2)] }, outOfOrder: true })
    expect((await shop.redrive(first)).outcomes).toEqual(['address 1 kept yes'])
  })

  it('is kept if you select all after a later one was redriven, but not if it was redriven first', async () => {
    for (const [key, outcome] of [
      [2, 'address 1 kept yes'],
      [1, 'address 1 done'],
    ] as const) {
      const shop = openGroupedShop([ADDRESS], ['address 1', 'address 2'])
      await shop.play('moved', 'moved')
      shop.failing.clear()
      await redrive(shop.system, { ...ANN, select: { ids: [shop.id(key)] }, outOfOrder: true })
      expect((await shop.redrive()).outcomes).toContain(outcome)
      expect(shop.done.at(-1)).toBe('address 2')
    }
  })

  it('is not kept if you repeat a redrive before its events have run', async () => {
    const shop = openGroupedShop([ADDRESS], ['address 1', 'address 2'])
    await shop.play('moved', 'moved')
    shop.failing.clear()
    await redrive(shop.system, { ...ANN, select: { all: true } })
    expect(await shop.redrive()).toMatchObject({ kept: 0 })
    expect(shop.done).toEqual(['address 1', 'address 2'])
  })

  it('is kept if the outbox rows have expired, unless it holds its group', async () => {
    const shop = openGroupedShop([ADDRESS, ['paid', 'bill']], ['address 1', 'bill 2'])
    await shop.play('moved', 'paid')
    expireRows(shop)
    expect((await shop.redrive()).outcomes).toEqual(['address 1 kept unknown', 'bill 2 done'])
  })

  it('is sent with a warning if it has no `group`, but a `MessageGroupId` from another producer', async () => {
    const shop = openWiredShop()
    shop.failOnly('pay undefined')
    shop.send(JSON.stringify({ specversion: '1.0', source: '/billing', id: '17', type: 'order.placed' }), 'all')
    await shop.run()
    const outcomes: RedriveOutcome[] = []
    await redrive(shop.system, { ...ANN, select: { all: true }, onOutcome: (one) => outcomes.push(one) })
    expect(outcomes).toMatchObject([{ outcome: 'done', overtaken: 'unknown' }])
  })

  it('is kept if only the DLQ has it', async () => {
    const shop = openWiredShop({ withoutLetters: true, handler: CONTINUE })
    shop.failOnly('pay 1')
    await shop.order([1, 2], 'g')
    shop.fix()
    expect(await redrive(shop.system, { ...ANN, select: { all: true } })).toMatchObject({ done: 0, kept: 1 })
    await shop.run(5 * MINUTE)
    expect(shop.done).toEqual(['pay 2'])

    expect(await redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })).toMatchObject({ done: 1 })
    await shop.run()
    expect(shop.done).toEqual(['pay 2', 'pay 1'])
  })

  it('is not kept while it is already being tried again', async () => {
    const shop = openWiredShop({ handler: { ...CONTINUE, maxAttempts: 2, backoff: { firstSeconds: 600 } } })
    const all = { ...ANN, select: { all: true as const } }
    shop.failOnly('pay 1')
    await shop.order([1, 2], 'g')
    await shop.run(HOUR)
    await redrive(shop.system, { ...all, outOfOrder: true })
    await shop.run()
    expect(await shop.listed()).toEqual(['1 retrying'])
    expect(await redrive(shop.system, { ...all, dryRun: true })).toMatchObject({ planned: 1, kept: 0 })
  })

  it('is kept under a new name that has gone on', async () => {
    const shop = openGroupedShop([ADDRESS], ['address 1'])
    await shop.play('moved')
    shop.redeploy([['moved', 'street', CONTINUE]])
    await shop.play('moved')
    const rename = { select: { handler: 'c/address' }, as: 'c/street' }
    expect((await shop.redrive(rename)).outcomes).toEqual(['address 1 kept yes'])

    await shop.redrive({ ...rename, outOfOrder: true })
    expect(shop.done).toEqual(['street 2', 'street 1'])
  })

  it("is kept if it is a worker's, with the later dead rows of its group", async () => {
    const world = openWiredWorkers()
    let failing = ['a', 'c', 'other']
    const handle = ({ data }: { readonly data: unknown }) =>
      failing.includes(String(data)) && Promise.reject(new Error('no'))
    const worker = world.start([world.handler('pay', handle, { maxAttempts: 1, ...CONTINUE })])
    await world.write(...['a', 'b', 'c'].map((data) => ({ data, group: 'g' })), { data: 'other', group: 'h' })
    await world.drain()
    failing = []
    world.runs.length = 0

    const outcomes: RedriveOutcome[] = []
    const request = { ...ANN, select: { handler: 'worker' }, onOutcome: (one: RedriveOutcome) => outcomes.push(one) }
    expect(await redrive(world.system, { ...request, dryRun: true })).toMatchObject({ planned: 1, kept: 2 })
    expect(outcomes.filter(({ group }) => group === 'g').map(({ note }) => note)).toEqual([
      expect.stringContaining('has overtaken it'),
      expect.stringContaining('an earlier dead letter of its group was kept'),
    ])
    expect(await world.answered(redrive(world.system, request))).toMatchObject({ done: 1, kept: 2 })
    await world.drain()
    expect(world.runs.splice(0)).toEqual(['pay other'])

    await world.answered(redrive(world.system, { ...request, outOfOrder: true }))
    await world.drain()
    expect(world.runs).toEqual(['pay a', 'pay c'])
    await worker.stop()
  })

  it.each([
    ["says 'continue'", CONTINUE, 'kept unknown'],
    ['holds the group', {}, 'planned undefined'],
  ])('may be overtaken by expired rows if it is an old dead row of a worker that %s', async (_, options, expected) => {
    const world = openWiredWorkers()
    const handle = ({ data }: { readonly data: unknown }) => data === 'old' && Promise.reject(new Error('no'))
    const worker = world.start([world.handler('pay', handle, { maxAttempts: 1, ...options })])
    await world.write({ data: 'old', group: 'g' }, { data: 'new', group: 'g' })
    await world.pass(MINUTE)
    await worker.stop()
    await world.clock.advance(30 * DAY)
    for (const { pk, sk, expires } of world.rows.items())
      if (Number(expires?.N) * 1000 < world.clock.now()) world.rows.delete(pk?.S ?? '', sk?.S)

    const outcomes: string[] = []
    const onOutcome = ({ outcome, overtaken }: RedriveOutcome) => outcomes.push(`${outcome} ${overtaken}`)
    await redrive(world.system, { ...ANN, select: { handler: 'worker' }, dryRun: true, onOutcome })
    expect(outcomes).toEqual([expected])
  })

  it('rejects an `outOfOrder` that is not a boolean, and one for `discard`', async () => {
    const { system } = openWiredShop()
    const request = { ...WHY, select: { all: true as const } }
    const refused = { code: 'INVALID_SETTING' }
    await expect(redrive(system, { ...request, outOfOrder: 'false' as never })).rejects.toMatchObject(refused)
    await expect(discard(system, { ...request, outOfOrder: true } as never)).rejects.toMatchObject(refused)
  })
})

describe('a dead letter that holds nothing, before one that holds the group', () => {
  /** The first events fail while the handler says 'continue'. Event 3 holds the group, 4 and 5 are parked, 6 is queued. */
  async function openMixed(...failing: string[]) {
    const shop = openGroupedShop([ADDRESS], [...failing, 'address 3'])
    await shop.play('moved', 'moved')
    shop.redeploy([HOLDING])
    await shop.play('moved', 'moved', 'moved')
    await shop.write('moved')
    await shop.relayPending()
    shop.failing.clear()
    return shop
  }
  const runsOf = (...keys: number[]) => keys.map((key) => `address ${key}`)

  it('runs in order with it', async () => {
    const shop = await openMixed('address 1', 'address 2')
    expect(await shop.redrive()).toMatchObject({ kept: 0 })
    expect(shop.done).toEqual(runsOf(1, 2, 3, 4, 5, 6))
  })

  it('runs in order if you redrive one id after the other', async () => {
    const shop = await openMixed('address 1', 'address 2')
    for (const key of [1, 2, 3])
      expect((await shop.redrive({ select: { ids: [shop.id(key)] } })).outcomes).toEqual([`address ${key} done`])
    expect(shop.done).toEqual(runsOf(1, 2, 3, 4, 5, 6))
  })

  it.each([true, false])('is kept once the hold is being released (by id: %s)', async (byId) => {
    const shop = await openMixed('address 1', 'address 2')
    await redrive(shop.system, { ...ANN, select: { ids: [shop.id(3)] }, outOfOrder: true })
    const { outcomes } = await shop.redrive(byId ? { select: { ids: [shop.id(1)] } } : {})
    expect(outcomes).toContain('address 1 kept yes')
    expect(shop.done).not.toContain('address 1')
  })

  it('keeps the whole group if it is overtaken, and promises no parked event', async () => {
    const shop = await openMixed('address 1')
    const result = await shop.redrive()
    expect(result.outcomes).toEqual(['address 1 kept yes', 'address 3 kept', 'address 4 kept', 'address 5 kept'])
    expect(result.notes).toBeUndefined()
    expect(shop.done).toEqual(runsOf(2))

    const select = { ids: [shop.id(3)] }
    expect((await shop.redrive({ select })).outcomes).toEqual(['address 3 kept'])
    await shop.redrive({ select, outOfOrder: true })
    expect(shop.done).toEqual(runsOf(2, 3, 4, 5, 6))
  })
})
