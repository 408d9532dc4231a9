import { describe, expect, it, onTestFinished } from 'vitest'
import { stopListed } from '../../../src/ops/dead-letters/discard-listed.ts'
import { actOnSelection } from '../../../src/ops/dead-letters/redrive.ts'
import { createResumption } from '../../../src/ops/holds/resumption.ts'
import { type OutboxSystem, type RedriveOutcome, readStatus, redrive, replay } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import {
  asks,
  atEachRequest,
  createWire,
  type Match,
  nth,
  precededBy,
  readsIndex,
  refused,
  unanswered,
  type Wire,
  type WireFault,
} from '../../support/faults/wire.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

/* `notify` has dead letters, and is split into `mail` and `sms`. */

const KEYS = ['1', '2', '3', '4', '5', '6', '7', '8']
const inBoth = (keys: readonly string[]): string[] =>
  ['mail', 'sms'].flatMap((part) => keys.map((key) => `${part} ${key}`))

const isRead: Match = (request) => ['Query', 'Get', 'BatchGet'].some((action) => asks(action)(request))

/** With the requests to leave out. A kill at a read is the same as one after the previous write. */
const FAULTS = [
  ['fails', readsIndex],
  ['gets no response', isRead],
  ['is killed', isRead],
] as const

/** Runs the steps of an operator, whose requests go through `wire`, until the fault ends one of them. */
async function untilFault(
  { wire, system, steps }: { wire: Wire; system: OutboxSystem; steps: readonly Step[] },
  match: Match,
  fault: (typeof FAULTS)[number][0],
): Promise<void> {
  const killed = Promise.withResolvers<'ended'>()
  let isAlive = true
  const kill: WireFault = async (send) => {
    await send().catch(() => {})
    isAlive = false
    killed.resolve('ended')
  }
  wire.once(match, { fails: refused(), 'gets no response': unanswered, 'is killed': kill }[fault])

  const tapped = { ...system, dynamo: wire.tap(system.dynamo, () => isAlive), sqs: wire.tap(system.sqs, () => isAlive) }
  for (const step of steps)
    if ((await Promise.race([killed.promise, step(tapped).catch(() => 'ended')])) === 'ended') return
}

type Step = (system: OutboxSystem) => Promise<unknown>

async function follow(steps: readonly Step[], system: OutboxSystem): Promise<void> {
  for (const step of steps) await step(system)
}

describe('in a consumer', () => {
  const MOVE = { ...ANN, select: { handler: 'c/notify' }, as: 'c/mail' }

  async function split({
    keys = KEYS,
    group = undefined as string | undefined,
    days = 0,
    into = ['mail', 'sms'],
  } = {}) {
    const shop = openWiredShop({ names: ['notify'], handler: { replayable: false } })
    const ids = await shop.order(keys, group)
    shop.skip(days * DAY)
    for (const { pk, sk, expires } of shop.outboxRows.items())
      if (Number(expires?.N) * 1000 <= shop.clock.now()) shop.outboxRows.delete(pk?.S ?? '', sk?.S)

    shop.deploy({ names: into })
    shop.fix()
    await shop.order(['new'])
    await shop.run(MINUTE)
    shop.done.length = 0
    return { shop, ids }
  }

  /** The ids in the replays that a redrive has printed. */
  const idsToReplay = ({ warnings = [] }: { readonly warnings?: readonly string[] }): string[] =>
    warnings.flatMap(
      (text) => /dynamodb-outbox replay (.*) --handler c\/sms --missing/.exec(text)?.[1]?.split(' ') ?? [],
    )

  /** Step 4 of the guide. */
  const stepsIn = (shop: WiredShop): readonly Step[] => [
    async (system) => {
      const events = idsToReplay(await redrive(system, MOVE)).map((id) => ({ id }))
      if (events.length > 0) await replay(system, { ...ANN, events, handlers: ['c/sms'], missing: true })
    },
    () => shop.run(MINUTE),
    (system) => redrive(system, MOVE),
    // If a kill has moved only a part of a hold, the message of its group is waiting for a handler.
    () => shop.run(6 * MINUTE),
  ]
  const move = (shop: WiredShop): Promise<void> => follow(stepsIn(shop), shop.direct)

  it('the dead letters stay, and are reported, until the other part has the events', async () => {
    const { shop, ids } = await split()
    for (let tries = 0; tries < 2; tries++) {
      const kept = await redrive(shop.direct, MOVE)
      expect(kept).toMatchObject({ done: 0, kept: 8 })
      expect(idsToReplay(kept).sort()).toEqual(ids.toSorted())
      await shop.run(10 * MINUTE)
    }
    expect((await readStatus(shop.direct)).concerns[0]?.text).toContain('c/notify is no longer deployed, and has 8')

    await move(shop)
    expect(shop.done.sort()).toEqual(inBoth(KEYS))
    expect((await readStatus(shop.direct)).handlers).toEqual([])
  })

  it("the replay names a group's events in their order, even if the first one is read last", async () => {
    const { shop, ids } = await split({ group: 'g' })
    shop.operator.always(
      asks('Query', ids[0]),
      precededBy(() => new Promise((resolve) => setImmediate(resolve))),
    )
    expect(idsToReplay(await redrive(shop.system, MOVE))).toEqual(ids)
  })

  it('a replay of some events moves only those', async () => {
    const { shop, ids } = await split()
    await replay(shop.direct, { ...ANN, events: [{ id: ids[0] }], handlers: ['c/sms'], missing: true })
    await shop.run(MINUTE)
    const rest = await redrive(shop.direct, MOVE)
    expect(rest).toMatchObject({ done: 1, kept: 7 })
    expect(idsToReplay(rest).sort()).toEqual(ids.slice(1).sort())
  })

  async function moveTwice(shop: WiredShop, match: Match, fault: (typeof FAULTS)[number][0]): Promise<void> {
    await untilFault({ wire: shop.operator, system: shop.direct, steps: stepsIn(shop) }, match, fault)
    await shop.run(MINUTE)
    await move(shop)
  }

  it.each(FAULTS)('each part gets all eight events if the command %s after moving three', async (fault) => {
    const { shop } = await split()
    await moveTwice(shop, nth(4, asks('TransactWrite', 'moved')), fault)
    expect(shop.done.sort()).toEqual(inBoth(KEYS))
  })

  describe.each([
    ['a dead letter', { keys: ['1'] }, undefined],
    ['a held group', { keys: ['1', '2'], group: 'g' }, isRead],
  ])('with %s', (_, options, alsoSkipped) => {
    it.each(FAULTS)('each part gets each event once if a command %s at any request', async (fault, skipped) => {
      await atEachRequest(
        async () => (await split(options)).shop,
        ({ operator }) => operator,
        (shop) => follow(stepsIn(shop), shop.system),
        async (shop, match, where) => {
          await moveTwice(shop, match, fault)
          expect(shop.done.sort(), where).toEqual(inBoth(options.keys))
          expect(await shop.listed(), where).toEqual([])
        },
        alsoSkipped ?? skipped,
      )
    })
  })

  it('a forced move that fails still names all events for the replay', async () => {
    const { shop, ids } = await split()
    shop.operator.once(asks('SendMessageBatch'), unanswered)
    const named: string[] = []
    const onReplay = ({ command = '' }) => void named.push(...command.split(' '))
    await actOnSelection('redrive', shop.system, { ...MOVE, force: true }, { onReplay }).catch(() => {})
    await shop.run(MINUTE)
    expect(shop.done.length).toBeGreaterThan(0)
    for (const run of shop.done) expect(named).toContain(ids[KEYS.indexOf(run.slice('mail '.length))])
  })

  describe.each([
    ['all', false],
    ['by id', true],
  ])('a forced move of %s', (_, isById) => {
    it.each([
      ['fails', 4],
      ['is killed', 4],
      ['is killed', 8],
    ] as const)('that %s at move %i names all eight events for the replay when it is repeated', async (fault, n) => {
      const { shop, ids } = await split()
      const request = { ...MOVE, select: { ...MOVE.select, ...(isById && { ids }) }, force: true }
      const steps = [(system: OutboxSystem) => redrive(system, request)]
      const site = { wire: shop.operator, system: shop.direct, steps }
      await untilFault(site, nth(n, asks('TransactWrite', 'moved')), fault)
      await shop.run(MINUTE)

      const events = idsToReplay(await redrive(shop.direct, request)).map((id) => ({ id }))
      await shop.run(MINUTE)
      await replay(shop.direct, { ...ANN, events, handlers: ['c/sms'], missing: true })
      await shop.run(MINUTE)
      expect(shop.done.sort()).toEqual(inBoth(KEYS))
      expect(idsToReplay(await redrive(shop.direct, request))).toEqual([])
    })
  })

  it('`force` with an id does not move the events that are parked behind it', async () => {
    const { shop, ids } = await split({ keys: ['1', '2'], group: 'g' })
    const forced = await redrive(shop.direct, { ...MOVE, select: { ...MOVE.select, ids: [ids[0]] }, force: true })
    expect(forced).toMatchObject({ done: 0, kept: 2 })
    expect(idsToReplay(forced)).toContain(ids[1])
  })

  it('an event that the first part has discarded still reaches the other one', async () => {
    const { shop, ids } = await split({ keys: ['1'] })
    const request = { ...WHY, handler: 'c/mail', onEstimate: () => true }
    await stopListed(shop.direct, { ids }, request, createResumption(), 'unfinished')
    // The advice to discard it under the former name must wait until then.
    expect(await redrive(shop.direct, MOVE)).toMatchObject({ kept: 1, warnings: [expect.stringContaining('lacks')] })
    await move(shop)
    expect(shop.done).toEqual(['sms 1'])
    expect(await redrive(shop.direct, MOVE)).toMatchObject({
      kept: 0,
      warnings: [expect.stringContaining('has discarded')],
    })
  })

  describe('dead letters that are 22 days old', () => {
    it.each([
      ['have no outbox row', false],
      ['have lost their keys to newer events', true],
    ])('and %s stay even with `force`, until it has their ids', async (_, isKeyReused) => {
      const { shop, ids } = await split({ keys: ['1', '2'], days: 22 })
      if (isKeyReused) await shop.order(['1', '2'])
      shop.done.length = 0

      for (const force of [false, true]) {
        const outcomes: RedriveOutcome[] = []
        const kept = await redrive(shop.direct, { ...MOVE, force, onOutcome: (one) => outcomes.push(one) })
        expect(kept).toMatchObject({ done: 0, kept: 2 })
        expect(idsToReplay(kept)).toEqual([])
        expect(outcomes[0]?.note).toContain('the outbox table does not have the event')
      }

      await redrive(shop.direct, { ...MOVE, select: { ...MOVE.select, ids: [ids[0]] }, force: true })
      await shop.run(MINUTE)
      expect([shop.done, await shop.listed()]).toEqual([['mail 1'], ['2 dead']])
      expect(idsToReplay(await redrive(shop.direct, { ...MOVE, force: true }))).toEqual([])
    })

    it('move without a flag after a plain rename', async () => {
      const { shop } = await split({ days: 22, into: ['mail'] })
      expect(await redrive(shop.direct, MOVE)).toMatchObject({ done: 8, kept: 0 })
    })
  })

  it('`force` needs the ids if it is unknown whether the outbox table has the events', async () => {
    const { shop, ids } = await split()
    const { outboxTable: _, ...system } = shop.direct
    const kept = await redrive(system, { ...MOVE, force: true })
    expect(kept).toMatchObject({ done: 0, kept: 8 })
    expect(idsToReplay(kept)).toHaveLength(8)
    expect(await redrive(system, { ...MOVE, select: { ...MOVE.select, ids }, force: true })).toMatchObject({ done: 8 })
  })

  it('a denied read of the outbox table ends a forced move before it moves anything', async () => {
    const { shop } = await split()
    shop.operator.always(asks('GetItem', `"${shop.direct.outboxTable}"`), refused('AccessDeniedException'))
    await expect(redrive(shop.system, { ...MOVE, force: true })).rejects.toThrow('Missing permission: dynamodb:GetItem')
    await shop.run(MINUTE)
    expect(shop.done).toEqual([])
  })

  it('a held group stays as a whole while the other part lacks one of its events', async () => {
    const { shop, ids } = await split({ keys: ['1', '2'], group: 'g' })
    await replay(shop.direct, { ...ANN, events: [{ id: ids[0] }], handlers: ['c/sms'], missing: true })
    await shop.run(MINUTE)
    expect(await redrive(shop.direct, MOVE)).toMatchObject({ done: 0, kept: 2 })
  })

  it('dead letters that are 20 days old reach both parts', async () => {
    const { shop } = await split({ days: 20 })
    await move(shop)
    expect(shop.done.sort()).toEqual(inBoth(KEYS))
  })
})

describe('in a worker', () => {
  const MOVE = { ...ANN, select: { handler: 'shop/notify' }, as: 'shop/mail' }

  async function split({ keys = KEYS, group = undefined as string | undefined, days = 0 } = {}) {
    const world = openWiredWorkers()
    const old = world.start([world.handler('notify', () => Promise.reject(new Error('down')), { maxAttempts: 1 })])
    await world.answered(world.write(...keys.map((data) => ({ data, group }))))
    await world.pass(5000)
    await old.stop()
    await world.clock.advance(days * DAY)

    world.runs.length = 0
    const worker = world.start([world.handler('mail'), world.handler('sms')])
    await world.pass(15_000)
    onTestFinished(worker.kill)
    /** Steps 4 and 5 of the guide. */
    const steps = [MOVE, { ...ANN, select: { handler: ['shop/mail', 'shop/sms'] } }].flatMap((request): Step[] => [
      (system) => redrive(system, request),
      () => world.pass(8000),
    ])
    return { world, steps, system: world.system, wire: createWire() }
  }
  const move = ({ steps, system }: Awaited<ReturnType<typeof split>>): Promise<void> => follow(steps, system)

  it.each([0, 22])('the other part gets dead letters of its own after %i days', async (days) => {
    const site = await split({ days })
    await redrive(site.world.system, MOVE)
    await site.world.pass(8000)
    expect((await readStatus(site.world.system)).handlers).toMatchObject([{ name: 'shop/sms', dead: 8 }])

    await move(site)
    expect(site.world.runs.sort()).toEqual(inBoth(KEYS))
  })

  it('a held group that gets a new event stays in order for both parts', async () => {
    const site = await split({ keys: ['1', '2'], group: 'g' })
    await site.world.answered(site.world.write({ data: '3', group: 'g' }))
    await move(site)
    expect(site.world.runs).toEqual(['mail 1', 'sms 1', 'mail 2', 'sms 2', 'mail 3', 'sms 3'])
  })

  it.each(FAULTS)('each part gets each event once if a command %s at any request', async (fault, skipped) => {
    const keys = ['1', '2']
    await atEachRequest(
      () => split({ keys }),
      ({ wire }) => wire,
      ({ steps, system, wire }) => follow(steps, { ...system, dynamo: wire.tap(system.dynamo) }),
      async (site, match, where) => {
        await untilFault(site, match, fault)
        await site.world.pass(8000)
        await move(site)
        expect(site.world.runs.sort(), where).toEqual(inBoth(keys))
      },
      skipped,
    )
  })
})
