import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { stopListed } from '../../../src/ops/dead-letters/discard-listed.ts'
import { createResumption } from '../../../src/ops/holds/resumption.ts'
import { listDeadLetters, type OutboxSystem, redrive } from '../../../src/ops/index.ts'
import { searchEvents } from '../../../src/ops/replay/search-events.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { addOne } from '../../../src/ops/tally.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { listDuplicates } from '../../support/list-duplicates.ts'
import { openWiredShop, WHY } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { seeds } from '../runs.ts'

/* Repairs random histories as docs/operate/repair-duplicates.md says. */

type Role = { readonly name: string; readonly takes: string[]; readonly writes?: string; readonly pages?: number }

const TYPES = ['order', 'invoice', 'item', 'label']
const ORDERS = ['a', 'b', 'c', 'd']
const CONSUMERS: Record<string, readonly Role[]> = {
  shop: [
    { name: 'bill', takes: ['order'], writes: 'invoice' },
    { name: 'pack', takes: ['item'], writes: 'label' },
    { name: 'print', takes: ['label', 'invoice'] },
  ],
  store: [
    { name: 'split', takes: ['order'], writes: 'item', pages: 3 },
    { name: 'book', takes: TYPES },
  ],
}

/** Names one page of one handler. Its follow-up event has this name as its data, so all wanted events differ. */
const workOf = (data: unknown, handler: string, page: number): string => `${data} > ${handler} ${page}`

/** All the work that one wanted event leads to. */
function wantedWork(type: string, data: string): readonly string[] {
  const roles = Object.values(CONSUMERS)
    .flat()
    .filter(({ takes }) => takes.includes(type))
  return roles.flatMap(({ name, writes = 'nothing', pages = 1 }) => {
    const own = Array.from({ length: pages }, (_, page) => workOf(data, name, page))
    return [...own, ...own.flatMap((work) => wantedWork(writes, work))]
  })
}

/** Writes one to three copies of each order, while handlers fail, wait and fall behind at random. */
async function playIncident(seed: number) {
  const random = seededRandom(seed)
  const below = (limit: number): number => Math.floor(random() * limit)
  const commits = new Map<string, number>()
  const fifo = below(4) > 0
  let faults: Error[] = []

  const handlerOf = ({ name, takes, writes, pages = 1 }: Role) =>
    on(
      takes,
      name,
      async ({ data }, ctx) => {
        const fault = faults[below(9)]
        if (fault) throw fault

        const page: number = ctx.cursor ?? 0
        const work = workOf(data, name, page)
        const events = writes === undefined ? [] : [{ source: 'shop', type: writes, data: work }]
        await ctx.commit([], { events, ...(pages > 1 && { next: page + 1 < pages && page + 1 }) })
        addOne(commits, work)
      },
      fifo && below(2) === 0 ? { onDeadLetter: 'hold' } : { onDeadLetter: 'continue' },
    )
  const each = Object.fromEntries(
    Object.entries(CONSUMERS).map(([name, roles]) => [name, { handlers: roles.map(handlerOf) }]),
  )
  const shop = openWiredShop({ consumers: Object.keys(CONSUMERS), each, fifo, seed })

  // The first order has a finished original, and the consumers have stored their handlers.
  await shop.write({ type: 'order', data: ORDERS[0], group: 'g0' })
  await shop.run(HOUR)

  const from = shop.clock.now()
  const unwritten = ORDERS.flatMap((order) => Array.from({ length: 1 + below(3) }, () => order))
  faults = [permanentError('refused'), new Error('down'), retryLater({ seconds: 600 })]
  while (unwritten.length > 0) {
    const [data] = unwritten.splice(below(unwritten.length), 1)
    await shop.write({ type: 'order', data, group: `g${below(6)}` })
    for (let turns = below(4); turns > 0; turns -= 1) {
      await shop.relayPending()
      await shop.deliver(1 + below(4))
    }
    shop.skip(1 + below(3000))
  }
  faults = []

  return { shop, commits, from }
}

async function discardCopies(
  outbox: OutboxSystem,
  from: number,
  types: readonly string[],
  ...flags: readonly string[]
): Promise<void> {
  const system = checkSystem('search', outbox)
  const found = await searchEvents(system, { data: true, limit: 1000 })
  const events = found.events.filter(({ type = '' }) => types.includes(type))
  const period = { from, to: system.clock.now() + 1 }
  const { code, lines, err } = listDuplicates({ events }, period, '--ignore', 'partitionkey', ...flags)
  expect(code, err).toBe(0)

  const copies = lines.map((line) => line.split(' '))
  for (const [handler, own] of Map.groupBy(copies, ([name = '']) => name)) {
    const ids = own.map(([, id = '']) => id)
    const options = { ...WHY, handler, onEstimate: () => true }
    const { summary } = await stopListed(outbox, { ids }, options, createResumption(), 'unfinished')
    expect(summary.problems).toBeUndefined()
  }
}

it.for(seeds(30))('the repair of duplicates loses no work, and repeats none (seed %i)', async (seed) => {
  const { shop, commits, from } = await playIncident(seed)
  const wanted = ORDERS.flatMap((order) => wantedWork('order', order))
  // Work that was done twice before the repair stays so.
  const expected = new Map(wanted.map((work) => [work, commits.get(work) ?? 1]))

  await discardCopies(shop.direct, from, ['order'])
  await discardCopies(shop.direct, from, TYPES)
  await shop.run(HOUR)
  await redrive(shop.direct, { outOfOrder: true, ...WHY, select: { all: true } })
  await shop.run(HOUR)

  expect(commits).toEqual(expected)
  expect(await shop.listed()).toEqual([])
})

it('the repair stops queued copies with `--gets-all`, if they were not sent straight to a known queue', async () => {
  const shop = openWiredShop()
  shop.fix()
  await shop.write({ data: 'a', group: 'g' })
  await shop.run()

  for (const data of ['a', 'b', 'b']) await shop.write({ data, group: 'g' })
  await shop.relayPending()
  const consumers = shop.direct.consumers.map((one) => ({ ...one, queueUrl: one.queueUrl.replace('c.fifo', 'x.fifo') }))

  await discardCopies({ ...shop.direct, consumers }, 0, ['order.placed'], '--gets-all', 'c/pay')
  const paid: unknown[] = []
  shop.handle = ({ event }) => paid.push(event.data)
  await shop.run(HOUR)

  expect(paid).toEqual(['b'])
})

it.for([
  ['has called and timed out', 90, new Error('timed out'), 'copy'],
  ['has called and asked to retry later', 90, retryLater({ seconds: 1 }), 'copy'],
  ['has only waited for its turn', 10, undefined, 'original'],
] as const)('under a rate limit, the repair charges once if a copy %s', async ([, minutes, error, kept]) => {
  const shop = openWiredShop({ handler: { maxAttempts: 5, rateLimit: { runs: 1, perSeconds: 3600 } } })
  const faults = new Map([
    ['ahead', retryLater({ seconds: 5 * 3600 })],
    ['copy', error],
  ])
  /** The provider charges once for each idempotency key, also if its response is lost. */
  const charges = new Map<string, string>()
  shop.handle = ({ event: { key = '' }, ctx }) => {
    charges.set(ctx.idempotencyKey, key)
    const fault = faults.get(key)
    if (fault) throw fault
  }
  await shop.order(['ahead'], 'g')
  await shop.write({ key: 'original', data: 'a', group: 'g' })
  shop.skip(1)
  await shop.write({ key: 'copy', data: 'a', group: 'h' })
  await shop.run(minutes * MINUTE)
  faults.clear()

  const { events } = await searchEvents(checkSystem('search', shop.direct), { data: false, limit: 10 })
  expect(events.at(-1)).toMatchObject({ key: 'copy', handlers: [{ state: 'waiting', turn: { runs: 1 } }] })
  await discardCopies(shop.direct, 0, ['order.placed'], '--ignore', 'subject')
  await shop.run(12 * HOUR)

  expect([...charges.values()]).toEqual(['ahead', kept])
  expect(shop.done.sort()).toEqual(['pay ahead', `pay ${kept}`])
})

it('the repair keeps one of two dead letters that had no handler', async () => {
  const shop = openWiredShop()
  for (const group of ['g', 'h']) await shop.write({ type: 'order', data: 'a', group })
  await shop.run(48 * HOUR)
  expect(await shop.listed()).toHaveLength(2)

  const paid: unknown[] = []
  shop.deploy({ handlers: [on('order', 'pay', ({ data }) => void paid.push(data))] })
  await shop.write({ type: 'order', data: 'b' })
  await shop.run(HOUR)

  await discardCopies(shop.direct, 0, ['order'])
  await redrive(shop.direct, { outOfOrder: true, ...WHY, select: { all: true } })
  await shop.run(HOUR)

  expect(paid).toEqual(['b', 'a'])
})

it('the repair lets each handler of a worker run one copy, also if it is repeated', async () => {
  const world = openWiredWorkers()
  let isBad = true
  const handlers = ['pay', 'mail'].map((name) =>
    world.handler(name, () => isBad && Promise.reject(new Error('refused')), { maxAttempts: 1 }),
  )
  const run = async (): Promise<readonly string[]> => {
    const worker = world.start(handlers)
    await world.drain()
    await worker.stop()
    return world.runs.splice(0).sort()
  }

  await world.write({ data: 'a', group: 'g' }, { data: 'a', group: 'h' })
  await run()
  await world.write(...['a', 'b', 'b'].map((data) => ({ data, group: 'g' })))
  isBad = false

  await world.answered(discardCopies(world.system, 0, ['order.placed']))
  await world.answered(discardCopies(world.system, 0, ['order.placed']))
  await world.answered(redrive(world.system, { outOfOrder: true, ...WHY, select: { all: true } }))

  expect(await run()).toEqual(['mail a', 'mail b', 'pay a', 'pay b'])
  expect((await world.answered(listDeadLetters(world.system))).items).toEqual([])
})
