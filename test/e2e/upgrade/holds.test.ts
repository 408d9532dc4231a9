import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import * as ops from '../../../src/ops/index.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { seeds } from '../../model/runs.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, load, type Untyped } from '../../support/project/released.ts'
import { lastingItems, runsOf, sharedBodies, writeLarge } from '../../support/setups/held-shop.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const api: Untyped = await load(LAST_RELEASE, 'src/index.ts', 'src/consumer/index.ts')
const oldOps: typeof ops = await load(LAST_RELEASE, 'src/ops/index.ts')

const ALL = { ...ANN, select: { all: true } } as const
const names = ['mail', 'ship']
/** An event of this many bytes is parked with a shared body. */
const LARGE = 2000

const doneBy = ({ done }: WiredShop, name: string): number[] =>
  done.filter((run) => run.startsWith(`${name} `)).map((run) => Number(run.split(' ')[1]))

async function heldGroups({ system, clock, queue }: WiredShop): Promise<number> {
  return (await runVerifier(system, { until: clock.now() + MINUTE, queueUrls: [queue.url] })).heldGroups
}

/** The events 1 to 5 of one group, of which the first has died in `mail`. The handler is fixed. */
async function openHeld(deployment: Parameters<WiredShop['deploy']>[0] = {}, bytes = 0) {
  const shop = openWiredShop({ names })
  shop.deploy(deployment)
  shop.failOnly('mail 1')
  const ids = (await writeLarge(shop, upTo(5), bytes)) as [string, string, string]
  await shop.run()
  shop.fix()
  return { shop, ids, head: { ...WHY, select: { ids: [ids[0]] } } }
}

describe('a hold of the last release', () => {
  it.each([0, LARGE])('is released whole and in order, with events of %i bytes', async (bytes) => {
    const { shop, head } = await openHeld({ api }, bytes)
    shop.deploy()
    await shop.order([6], 'g')
    expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([[], [1]])
    expect(await heldGroups(shop)).toBe(1)

    await ops.redrive(shop.system, head)
    await shop.order([7], 'g')
    expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([upTo(7), upTo(7)])
    expect(shop.rows.items().filter(({ expires }) => Number(expires?.N) === NEVER_EXPIRES)).toEqual([])

    shop.failOnly('mail 8')
    await shop.order([8, 9], 'g')
    expect(doneBy(shop, 'ship')).toEqual(upTo(8))
  })

  it('is released by a discard', async () => {
    const { shop, head } = await openHeld({ api })
    shop.deploy()
    await ops.discard(shop.system, head)
    await shop.run()
    expect(doneBy(shop, 'mail')).toEqual([2, 3, 4, 5])
  })

  it('moves to a new name with `redrive --as`, and leaves nothing', async () => {
    const { shop } = await openHeld({ api })
    shop.deploy({ names: ['post', 'ship'] })
    await ops.redrive(shop.system, { ...ANN, as: 'c/post', select: { handler: 'c/mail' } })
    await shop.order([6], 'g')
    expect(doneBy(shop, 'post')).toEqual(upTo(6))
    expect(shop.rows.items().filter(({ expires }) => Number(expires?.N) === NEVER_EXPIRES)).toEqual([])
  })
})

describe.each([0, LARGE])(
  'a command of the last release does not damage a new hold with events of %i bytes:',
  (bytes) => {
    type Held = Awaited<ReturnType<typeof openHeld>>
    const replay = { ...ANN, source: 'shop', group: 'g', handlers: ['c/ship'], force: true, onEstimate: () => true }
    const erase = { ...ANN, undelivered: true, onEstimate: () => true }
    const withoutFirst = [2, 3, 4, 5]

    it.each<[string, (held: Held, use: typeof ops) => Promise<unknown>, number[], number[]]>([
      ['redrive --all', ({ shop }, use) => use.redrive(shop.system, ALL), upTo(5), upTo(5)],
      ['redrive by id', ({ shop, head }, use) => use.redrive(shop.system, head), upTo(5), upTo(5)],
      ['discard', ({ shop, head }, use) => use.discard(shop.system, head), withoutFirst, upTo(5)],
      [
        'discard --parked',
        ({ shop }, use) => use.discard(shop.system, { ...WHY, parked: true, select: { handler: 'c/mail' } }),
        [],
        upTo(5),
      ],
      [
        'discard --related',
        ({ shop, ids }, use) => use.discardRelated(shop.system, { id: ids[2] }, WHY),
        [1, 2, 4, 5],
        [1, 2, 4, 5],
      ],
      ['forget', ({ shop, ids }, use) => use.forget(shop.system, { id: ids[0] }, erase), withoutFirst, upTo(5)],
      ['replay --missing', ({ shop }, use) => use.replay(shop.system, { ...replay, missing: true }), upTo(5), upTo(5)],
      [
        'verify --repair',
        ({ shop }, use) => use.verify(shop.system, { afterSeconds: 0, repair: ANN, onEstimate: () => true }),
        upTo(5),
        upTo(5),
      ],
    ])('%s', async (_, command, mail, ship) => {
      const held = await openHeld({}, bytes)
      const { shop } = held
      shop.skip(MINUTE)
      await command(held, oldOps)
      await shop.run(HOUR)
      expect(await heldGroups(shop)).toBe((await shop.listed()).length === 0 ? 0 : 1)

      await ops.redrive(shop.system, ALL)
      await shop.run(HOUR)
      expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([mail, ship])
      expect(await shop.listed()).toEqual([])
      expect(lastingItems(shop)).toEqual([])
    })

    it('replay, which it refuses', async () => {
      const { shop } = await openHeld()
      shop.skip(MINUTE)
      await expect(oldOps.replay(shop.system, replay)).rejects.toThrow('1 group is held')
      await shop.run(HOUR)
      await ops.redrive(shop.system, ALL)
      await shop.run(HOUR)
      expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([upTo(5), upTo(5)])
    })

    it.each(['all events', 'one id'])('redrive --as for %s', async (how) => {
      const { shop, ids } = await openHeld({}, bytes)
      shop.deploy({ names: ['post', 'ship'] })
      const rename = { ...ANN, as: 'c/post', select: { handler: 'c/mail' } }
      await oldOps.redrive(shop.system, {
        ...rename,
        select: { ...rename.select, ...(how === 'one id' && { ids: [ids[0]] }) },
      })
      await shop.run(HOUR)

      await ops.redrive(shop.system, rename)
      await shop.run(HOUR)
      expect([doneBy(shop, 'post'), doneBy(shop, 'ship')]).toEqual([upTo(5), upTo(5)])
      expect(await shop.listed()).toEqual([])
    })
  },
)

it('`forget` of the last release erases a shared body', async () => {
  const { shop, ids } = await openHeld({}, LARGE)
  await oldOps.forget(shop.system, { id: ids[1] }, { ...ANN, undelivered: true })
  expect(shop.inTables('secret-2')).toEqual([])
})

describe('a consumer of the last release', () => {
  it('releases events with shared bodies', async () => {
    const { shop, head } = await openHeld({}, LARGE)
    expect(sharedBodies(shop)).toHaveLength(4)
    shop.deploy({ api })
    await ops.redrive(shop.system, head)
    await shop.order([6], 'g')
    await shop.run(HOUR)
    expect(shop.done).toEqual(['ship 1', 'mail 1', ...runsOf(names, 2, 6)])
    expect(lastingItems(shop)).toEqual([])
  })

  it('takes over in the middle of a release', async () => {
    const { shop, head } = await openHeld()
    shop.handle = async ({ event, handler, ctx }) => {
      await ctx.commit([])
      if (`${handler} ${event.key}` !== 'mail 4') return
      shop.done.push('mail 4')
      void shop.crash()
      shop.deploy({ api })
    }
    await ops.redrive(shop.system, head)
    await shop.run(HOUR)
    expect(shop.done).toEqual(['ship 1', 'mail 1', ...runsOf(names, 2, 5)])
    expect(lastingItems(shop)).toEqual([])
  })

  it('releases a hold of this version after a redrive by id', async () => {
    const { shop, head } = await openHeld()
    shop.deploy({ api })
    await ops.redrive(shop.system, head)
    await shop.run(HOUR)
    expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([upTo(5), upTo(5)])
    expect(await heldGroups(shop)).toBe(0)
  })

  it('runs all parked events after a rollback and `redrive --all`', async () => {
    const { shop } = await openHeld()
    shop.deploy({ api })
    await oldOps.redrive(shop.system, ALL)
    await shop.run(HOUR)
    expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([upTo(5), upTo(5)])
    expect(await shop.listed()).toEqual([])
  })

  it.each(seeds(20))(
    'loses and doubles nothing beside a current one, with commands of both (seed %i)',
    async (seed) => {
      const random = seededRandom(seed)
      const shop = openWiredShop({ names })
      shop.handle = (run) => random() < 0.25 && fail(run)
      for (const key of upTo(30)) {
        if (random() < 0.3) await writeLarge(shop, [key], LARGE)
        else await shop.write({ key: String(key), group: random() < 0.6 ? 'g' : 'h' })
        await shop.relayPending()
        const select = random() < 0.5 ? ALL.select : { handler: random() < 0.5 ? 'c/mail' : 'c/ship' }
        if (random() < 0.3) await (random() < 0.5 ? oldOps : ops).redrive(shop.system, { ...ANN, select })
        shop.deploy(random() < 0.5 ? { api } : {})
        await shop.deliver(3)
        shop.skip(2000)
      }

      shop.deploy()
      shop.fix()
      await shop.run(HOUR)
      await ops.redrive(shop.system, { ...ALL, outOfOrder: true })
      await shop.run(HOUR)
      for (const name of names) expect(doneBy(shop, name).sort((a, b) => a - b)).toEqual(upTo(30))
      expect(await shop.listed()).toEqual([])
    },
  )
})

describe('beside the last release', () => {
  const LATENCY_MS = 5

  /** Measures one batch of ten healthy events. Each read and write here is of one small item, and costs one unit. */
  async function measure(deployment: Parameters<WiredShop['deploy']>[0], groups: number) {
    const shop = openWiredShop(deployment)
    shop.fix()
    await shop.order(['warm'], 'warm')
    for (const key of upTo(10)) await shop.write({ key: String(key), group: `g${key % groups}` })
    await shop.relayPending()
    shop.consumer.requests.length = 0
    shop.consumer.always(
      () => true,
      async (send) => {
        const end = shop.clock.now() + LATENCY_MS
        await nextTurn()
        shop.skip(Math.max(0, end - shop.clock.now()))
        return send()
      },
    )

    const begun = shop.clock.now()
    await shop.deliver()
    const { requests } = shop.consumer
    const sum = (count: (input: Untyped) => number | undefined): number =>
      requests.reduce((total, { input }) => total + (count(input) ?? 0), 0)
    return {
      requests: requests.length,
      readUnits: sum(({ RequestItems }) => RequestItems?.[shop.ledgerTable].Keys.length),
      writeUnits: sum(({ Statements, TransactItems }) => Statements?.length ?? 2 * (TransactItems?.length ?? 0)),
      ms: shop.clock.now() - begun,
    }
  }

  it.each([
    [1, 1],
    [1, 3],
    [10, 1],
    [10, 3],
  ])(
    'a healthy batch of %i groups and %i handlers takes the same requests, units and time',
    async (groups, handlers) => {
      const deployment = { names: upTo(handlers).map((n) => `h${n}`) }
      const before = await measure({ ...deployment, api }, groups)
      const now = await measure(deployment, groups)
      expect(now).toEqual(before)
    },
  )
})
