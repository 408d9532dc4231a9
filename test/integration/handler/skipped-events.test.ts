import { describe, expect, it } from 'vitest'
import { type Consumer, on } from '../../../src/consumer/index.ts'
import type { SqsEvent } from '../../../src/consumer/queue.ts'
import { listDeadLetters, type ReplayOptions, redrive, replay, verify } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

const runsOf = (shop: WiredShop, name: string): string[] => shop.done.filter((run) => run.startsWith(`${name} `))

const deploy = (shop: WiredShop, names: readonly string[], maxAttempts = 1): void =>
  shop.deploy({ names, handler: { maxAttempts, replayable: false } })

function open(names: readonly string[], maxAttempts = 1): WiredShop {
  const shop = openWiredShop({ names, handler: { maxAttempts, replayable: false }, canExit: true })
  shop.fix()
  return shop
}

async function sendMissing(shop: WiredShop, name: string, more: Partial<ReplayOptions> = {}) {
  const selection = more.events === undefined && { source: 'shop' }
  const options = { ...ANN, ...selection, handlers: [`c/${name}`], missing: true, onEstimate: () => true, ...more }
  const summary = await replay(shop.system, options)
  await shop.run(HOUR)
  return summary
}

async function redriveHandler(shop: WiredShop, name: string): Promise<void> {
  await redrive(shop.system, { ...ANN, select: { handler: `c/${name}` }, force: true })
  await shop.run(HOUR)
}

describe('an event that `totals` has skipped, because `audit` had finished it,', () => {
  async function skip(group?: string) {
    const shop = open(['ship', 'audit'], 9)
    shop.failOnly('ship 2')
    const [, id] = await shop.order([1, 2], group)
    shop.fix()
    deploy(shop, ['ship', 'totals'])
    await shop.run(HOUR)
    expect(shop.done).toEqual(['ship 1', 'audit 1', 'audit 2', 'ship 2'])
    return { shop, id }
  }

  it.each([undefined, 'g'])('is sent once by `replay --missing --force` (group: %s)', async (group) => {
    const { shop } = await skip(group)
    const { warnings } = await sendMissing(shop, 'totals', { force: true })
    expect(warnings?.join()).not.toContain('`when`')
    expect(await sendMissing(shop, 'totals', { force: true })).toMatchObject({ replayed: 0 })
    expect(runsOf(shop, 'totals').toSorted()).toEqual(['totals 1', 'totals 2'])
  })

  it('is kept without `--force`, also if it is named', async () => {
    const { shop, id } = await skip()
    expect(await sendMissing(shop, 'totals')).toMatchObject({ replayed: 0, leftBecause: { 'may-repeat': 2 } })
    expect((await typeIn(shop, `replay ${id} --handler c/totals --missing --yes`)).code).toBe(1)
    expect(runsOf(shop, 'totals')).toEqual([])
  })

  it('is left out of that replay once it is discarded', async () => {
    const { shop, id } = await skip()
    expect((await typeIn(shop, `discard ${id} --handler c/totals --unfinished --reason done --yes`)).code).toBe(0)
    await sendMissing(shop, 'totals', { force: true })
    expect(runsOf(shop, 'totals')).toEqual(['totals 1'])
  })

  it('keeps an older event of its group from being sent alone', async () => {
    const { shop } = await skip('g')
    const [first] = JSON.parse((await typeIn(shop, 'search --source shop --json')).out).events
    const summary = await sendMissing(shop, 'totals', { events: [{ id: first.id }], force: true })
    expect(summary).toMatchObject({ replayed: 0, leftBecause: { overtaken: 1 } })
  })

  it.each([true, false])('runs in the redrive of a replay that has failed (missing: %s)', async (missing) => {
    const { shop, id } = await skip()
    shop.failOnly('totals 2')
    await sendMissing(shop, 'totals', { events: [{ id }], missing, force: true })
    shop.fix()
    await redriveHandler(shop, 'totals')
    expect(runsOf(shop, 'totals')).toEqual(['totals 2'])
  })
})

describe('handlers that have replaced another', () => {
  const [OLD, NEW] = [
    ['ship', 'audit'],
    ['ship', 'totals', 'search'],
  ]
  const CHECK = { afterSeconds: 0, onEstimate: () => true }

  /** Deploys them while `ship` retries the event `skipped`, and repairs. */
  async function skipAndRepair(shop: WiredShop) {
    shop.failOnly('ship skipped')
    await shop.order(['skipped'])
    await shop.run(MINUTE)
    shop.fix()
    deploy(shop, NEW)
    await shop.run(HOUR)

    const result = await verify(shop.system, { ...CHECK, repair: ANN, force: true, also: ['c/totals', 'c/search'] })
    await shop.run(HOUR)
    expect(await verify(shop.system, CHECK)).toMatchObject({ ok: true, skipped: {} })
    return { ...result, runs: shop.done.filter((run) => run.endsWith(' skipped')).toSorted() }
  }

  it('get an event from a repair that they have skipped on their return from a rollback', async () => {
    const shop = open(OLD, 9)
    await shop.order(['first'])
    await shop.run(MINUTE)
    deploy(shop, NEW)
    await shop.order(['second'])
    await shop.run(3 * HOUR)
    deploy(shop, OLD, 9)

    const runs = ['audit skipped', 'search skipped', 'ship skipped', 'totals skipped']
    expect(await skipAndRepair(shop)).toMatchObject({ unaccounted: 1, repaired: 1, runs })
  })

  it('do not get one that they have skipped at their first deployment', async () => {
    const runs = ['audit skipped', 'ship skipped']
    expect(await skipAndRepair(open(OLD, 9))).toMatchObject({ ok: true, repaired: 0, runs })
  })
})

describe('a handler whose stand-in was backfilled and rolled back', () => {
  it.each(['a', 'parked'])('stops at its own redriven event, and runs it on request: %s', async (key) => {
    const shop = open(['ship', 'mail'])
    shop.failOnly('mail a')
    const ids = await shop.order(key === 'a' ? ['a'] : ['a', 'parked'], 'g')
    shop.fix()
    shop.deploy({ names: ['ship', 'sms'], handler: { onDeadLetter: 'continue' } })
    await shop.order(['b'])
    await shop.run(MINUTE)
    await sendMissing(shop, 'sms', { events: [{ id: `${ids.at(-1)}` }], force: true, outOfOrder: true })
    expect(runsOf(shop, 'sms')).toContain(`sms ${key}`)

    deploy(shop, ['ship', 'mail'])
    await shop.order(['c'])
    await redriveHandler(shop, 'mail')
    expect(JSON.stringify(await listDeadLetters(shop.system))).toContain('c/sms has finished this event')

    await redriveHandler(shop, 'mail')
    expect(runsOf(shop, 'mail')).toContain(`mail ${key}`)
  })
})

it('a handler stops at its own redriven event, even if a rival has finished a duplicate of it', async () => {
  const shop = open(['mail'])
  shop.failOnly('mail a')
  shop.deploy({ names: ['mail'], handler: { onDeadLetter: 'continue', maxAttempts: 1 } })
  const [id] = await shop.order(['a'], 'g')
  shop.fix()
  deploy(shop, ['sms'])
  shop.duplicate(id)
  await shop.run(HOUR)
  await redriveHandler(shop, 'sms')
  expect(shop.done).toEqual(['sms a'])

  deploy(shop, ['mail'])
  await shop.order(['b'])
  await redriveHandler(shop, 'mail')
  expect(JSON.stringify(await listDeadLetters(shop.system))).toContain('c/sms has finished this event')
})

it('a third name skips a duplicate of an event that `redrive --as` has given to the second', async () => {
  const shop = open(['a'])
  shop.failOnly('a 1')
  const [id] = await shop.order([1], 'g')
  deploy(shop, ['b'])
  await redrive(shop.system, { ...ANN, select: { handler: 'c/a' }, as: 'c/b' })
  await shop.run(MINUTE)
  deploy(shop, ['c'])
  shop.duplicate(id)
  await shop.run(HOUR)
  expect([shop.done, await shop.listed()]).toEqual([['b 1'], []])
})

describe("a rival's row without the mark of its queue", () => {
  /** `ship` retries the event 2, which `mail` has finished. Its row then gets the version of its row for `like`. */
  async function replaceMail(like: 0 | 1): Promise<WiredShop> {
    const shop = open(['mail'])
    const [first] = await shop.order([1])
    deploy(shop, ['ship', 'mail'], 9)
    await shop.order(['between'])
    await shop.run(3 * HOUR)
    shop.failOnly('ship 2')
    const [second] = await shop.order([2])

    const [earlier, later] = [first, second].map((id) =>
      shop.rows.items().find(({ pk, sk }) => pk?.S?.includes(id) && sk?.S === 'c/mail'),
    )
    const { queueMark: _, ...row } = later ?? {}
    shop.rows.put({ ...row, version: [earlier, later][like]?.['version'] ?? { S: '' } })
    shop.fix()
    deploy(shop, ['ship', 'invoice'])
    await shop.run(HOUR)
    return shop
  }

  it('allows a skip if its version has run here since the event was written', async () => {
    const shop = await replaceMail(1)
    expect([runsOf(shop, 'invoice'), await shop.listed()]).toEqual([[], []])
  })

  it('comes from a namesake if its version ran here only long before', async () => {
    expect(runsOf(await replaceMail(0), 'invoice')).toEqual(['invoice 2'])
  })
})

it('after a plain rename, `replay --missing` from its end keeps nothing', async () => {
  const shop = open(['book', 'mail'], 9)
  shop.failOnly('mail 1')
  await shop.order([1], 'g')
  shop.fix()
  deploy(shop, ['load', 'mail'])
  await shop.run(MINUTE)
  const from = shop.clock.now()
  await shop.order([2], 'g')
  await shop.run(HOUR)

  const line = `replay --source shop --handler c/load --missing --from ${new Date(from).toISOString()} --yes`
  expect((await typeIn(shop, line)).code).toBe(0)
  expect((await typeIn(shop, 'verify --after-seconds 0')).code).toBe(0)
  expect(shop.done).toEqual(['book 1', 'mail 1', 'load 2', 'mail 2'])
})

it('long after a rename, the release of a held group takes no extra request', async () => {
  async function requestsOfRelease(firstName: string): Promise<string[]> {
    const shop = open([firstName, 'mail'])
    await shop.order(['first'])
    deploy(shop, ['book', 'mail'])
    await shop.order(['second'])
    await shop.run(2 * HOUR)
    shop.failOnly('book a')
    await shop.order([...'abcd'], 'g')

    shop.fix()
    const before = shop.consumer.requests.length
    await redriveHandler(shop, 'book')
    expect(shop.done).toHaveLength(12)
    return shop.consumer.requests.slice(before).map(({ action }) => action)
  }
  expect(await requestsOfRelease('load')).toEqual(await requestsOfRelease('book'))
})

describe('`replay --missing` for a handler that has not run yet, and that no deployment lists,', () => {
  async function deployAfterTwoEvents(names: readonly string[]): Promise<WiredShop> {
    const shop = open(['ship'])
    await shop.order([1, 2], 'g')
    await shop.run(3 * HOUR)
    deploy(shop, names)
    return shop
  }

  it('sends the events if it was added', async () => {
    const shop = await deployAfterTwoEvents(['ship', 'totals'])
    const { warnings } = await sendMissing(shop, 'totals')
    expect(warnings?.join()).not.toContain('another name')
    expect(shop.done).toEqual(['ship 1', 'ship 2', 'totals 1', 'totals 2'])
  })

  it('makes dead letters of the events that a replaced handler has finished, which hold no group', async () => {
    const shop = await deployAfterTwoEvents(['totals'])
    const { unchecked } = await sendMissing(shop, 'totals')
    expect(unchecked?.join()).toContain('whether c/totals has replaced another handler')
    expect(await shop.listed()).toEqual(['1 dead', '2 dead'])

    await shop.order([3], 'g')
    await redrive(shop.system, { ...ANN, select: { handler: 'c/totals' }, outOfOrder: true })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['ship 1', 'ship 2', 'totals 3'])

    await redrive(shop.system, { ...ANN, select: { handler: 'c/totals' }, outOfOrder: true, force: true })
    await shop.run(HOUR)
    expect(runsOf(shop, 'totals')).toEqual(['totals 3', 'totals 1', 'totals 2'])
  })
})

describe('one function gives a batch to one consumer, and some of its records to another', () => {
  const isEven = ({ body }: { readonly body: string }): boolean => JSON.parse(body).data % 2 === 0

  function openFunction(fails: (run: string) => boolean = () => false) {
    const done: string[] = []
    const handlersOf = (name: string) => [
      on('order.placed', name, ({ data }) => {
        if (fails(`${name} ${data}`)) throw new Error('down')
        done.push(`${name} ${data}`)
      }),
    ]
    const kit = createConsumerKit({ handlers: handlersOf('all') })
    const [all, even] = [kit.consumerWith({}), kit.consumerWith({ name: 'mail', handlers: handlersOf('even') })]
    return { kit, all, even, done }
  }

  it.each<[string, (event: SqsEvent) => SqsEvent]>([
    ['the records', ({ Records }) => ({ Records: Records.filter(isEven) })],
    ['copies of them', ({ Records }) => ({ Records: structuredClone(Records.filter(isEven)) })],
  ])('the second one runs all of %s', async (_, select) => {
    const { kit, all, even, done } = openFunction()
    for (const numbers of [[2], [3, 4], [5, 6]]) {
      for (const data of numbers) await kit.send({ n: data, data })
      await kit.invoke(10, (event, context) => all(event, context).then(() => even(select(event), context)))
    }
    expect(done.filter((run) => run.startsWith('even'))).toEqual(['even 2', 'even 4', 'even 6'])
  })

  it('the one with some records does not skip its retry, if it is called first', async () => {
    let isDown = true
    const { kit, all, even, done } = openFunction((run) => isDown && run === 'even 2')
    const both: Consumer = async (event, context) => {
      const answers = [await even({ Records: event.Records.filter(isEven) }, context), await all(event, context)]
      return { batchItemFailures: answers.flatMap(({ batchItemFailures }) => batchItemFailures) }
    }
    for (const data of [1, 2]) {
      await kit.send({ n: data, data })
      await kit.invoke(10, data === 1 ? all : both)
    }

    isDown = false
    await kit.clock.advance(HOUR)
    await kit.invoke(10, both)
    expect(done).toEqual(['all 1', 'all 2', 'even 2'])
  })
})
