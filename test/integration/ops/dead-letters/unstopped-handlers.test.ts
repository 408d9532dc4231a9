import { describe, expect, it, onTestFinished } from 'vitest'
import { type ConsoleOptions, createConsoleApp } from '../../../../src/console/app.ts'
import { on } from '../../../../src/consumer/index.ts'
import { discard, discardRelated, forget, redrive } from '../../../../src/ops/index.ts'
import { runCommand } from '../../../support/command-line.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, followedBy, precededBy } from '../../../support/faults/wire.ts'
import { startDynamo } from '../../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../../support/setups/system-with-cli.ts'
import { ANN, entriesRefused, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'

const ADVICE = '`discard --unfinished --handler c`'
const OTHER = on('other', 'other', () => {})

/** An event becomes a dead letter of `c/-`. Then the handler `pay` is deployed. */
async function deployHandlerLate(withoutLetters = false) {
  const shop = openWiredShop({ withoutLetters })
  shop.deploy({ handlers: [OTHER] })
  const [id] = await shop.order([1])
  await shop.run(HOUR)
  shop.deploy({ handler: { maxAttempts: 5 } })
  const select = { ids: [id] }
  return { shop, id, select, sendAgain: () => redrive(shop.direct, { ...ANN, select }) }
}

describe('discarding a dead letter of `<consumer>/-`', () => {
  it.each(['queued', 'retrying'])('warns that its handler still runs, if it was redriven and is %s', async (state) => {
    const { shop, id, select, sendAgain } = await deployHandlerLate()
    await sendAgain()
    if (state === 'retrying') await shop.run()

    const warnings = [expect.stringMatching(`^The handlers of c can still run 1 event, .*${id}.*${ADVICE}`)]
    expect(await discard(shop.system, { ...WHY, select, dryRun: true })).toMatchObject({ planned: 1, warnings })
    expect(await discard(shop.system, { ...WHY, select })).toMatchObject({ done: 1, warnings })
    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
  })

  it('warns if the redriven event is still waiting for its handler', async () => {
    const { shop, select, sendAgain } = await deployHandlerLate()
    shop.deploy({ handlers: [OTHER] })
    await sendAgain()
    await shop.run()
    expect((await discard(shop.system, { ...WHY, select })).warnings).toEqual([expect.stringContaining(ADVICE)])

    shop.deploy()
    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
  })

  it('warns if someone redrives it after the listing', async () => {
    const { shop, select, sendAgain } = await deployHandlerLate()
    shop.operator.once(asks('Query'), followedBy(sendAgain))
    expect((await discard(shop.system, { ...WHY, select })).warnings).toEqual([expect.stringContaining(ADVICE)])
  })

  it('warns if only the DLQ has its message, and the redrive could not delete that', async () => {
    const { shop, select } = await deployHandlerLate(true)
    shop.operator.once(asks('DeleteMessageBatch'), entriesRefused)
    await redrive(shop.system, { ...ANN, select })
    expect((await discard(shop.system, { ...WHY, select })).warnings).toEqual([expect.stringContaining(ADVICE)])
  })

  it('does not warn if it is left, because someone redrives it just before the write', async () => {
    const { shop, sendAgain } = await deployHandlerLate()
    shop.operator.once(asks('TransactWriteItems'), precededBy(sendAgain))
    const summary = await discard(shop.system, { ...WHY, select: { all: true } })
    expect(summary).toMatchObject({ done: 0, left: 1 })
    expect(summary).not.toHaveProperty('warnings')
  })

  it('warns only if the selection includes the redriven event', async () => {
    const { shop, sendAgain } = await deployHandlerLate()
    await sendAgain()
    const all = { ...WHY, select: { all: true } } as const
    expect(await discard(shop.system, all)).not.toHaveProperty('warnings')
    expect((await discard(shop.system, { ...all, retrying: true })).warnings).toEqual([expect.stringContaining(ADVICE)])
  })

  it('does not warn if it was not redriven', async () => {
    const { shop, select } = await deployHandlerLate()
    expect(await discard(shop.system, { ...WHY, select })).not.toHaveProperty('warnings')
    await shop.run(HOUR)
    expect(shop.runs).toEqual([])
  })

  it("has the warning in the console's dry run", async () => {
    const { shop, select, sendAgain } = await deployHandlerLate()
    const host = 'localhost:1'
    const options = { system: shop.system, host, token: 'secret', dev: {}, explain: String }
    const app = createConsoleApp(options as unknown as ConsoleOptions)
    const dryRun = async () => {
      const headers = { host, origin: `http://${host}`, authorization: 'Bearer secret' }
      const body = JSON.stringify({ select, dryRun: true, reason: 'dry run' })
      return (await app.request('/api/discard', { method: 'POST', headers, body })).json()
    }
    expect(await dryRun()).not.toHaveProperty('warnings')
    await sendAgain()
    expect(await dryRun()).toMatchObject({ planned: 1, warnings: [expect.stringContaining(ADVICE)] })
  })
})

describe('`discardRelated` of a dead letter of `<consumer>/-`', () => {
  it.each(['queued', 'retrying'])('warns if only that name is selected, and the event is %s', async (state) => {
    const { shop, id, sendAgain } = await deployHandlerLate()
    await sendAgain()
    if (state === 'retrying') await shop.run()

    for (const dryRun of [true, false])
      expect(await discardRelated(shop.system, { id }, { ...WHY, handler: 'c/-', dryRun })).toMatchObject({
        stopped: true,
        warnings: [expect.stringContaining(ADVICE)],
      })
    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
  })

  it.each([
    ['it was not redriven', false, { handler: 'c/-' }],
    ['its consumer is selected', true, { handler: 'c' }],
    ['all handlers are selected', true, {}],
  ])('does not warn if %s', async (_, isRedriven, selection) => {
    const { shop, id, sendAgain } = await deployHandlerLate()
    if (isRedriven) await sendAgain()
    await shop.run()
    for (const dryRun of [true, false])
      expect(await discardRelated(shop.system, { id }, { ...WHY, ...selection, dryRun })).not.toHaveProperty('warnings')
    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual([])
  })
})

describe.each(['discarded', 'not discarded'])('`forget` of a redriven dead letter of `<consumer>/-`, %s,', (state) => {
  async function queueAgain() {
    const { shop, id, select, sendAgain } = await deployHandlerLate()
    await sendAgain()
    if (state === 'discarded') await discard(shop.system, { ...WHY, select })
    shop.fix()
    const advice = async (undelivered = false) =>
      (await forget(shop.system, { id }, { ...ANN, undelivered })).remains?.map(({ text }) => text)
    return { shop, advice }
  }

  it('advises --undelivered, because the handler still runs', async () => {
    const { shop, advice } = await queueAgain()
    expect(await advice()).toEqual([expect.stringMatching(/handlers of c can run it\..* --undelivered$/)])
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
    expect(await advice()).toBeUndefined()
  })

  it('promises no run once that advice is followed', async () => {
    const { shop, advice } = await queueAgain()
    await advice()
    expect(await advice(true)).toEqual([expect.stringContaining('without a run')])
    expect(await advice()).toEqual([expect.stringContaining('without a run')])
    await shop.run(HOUR)
    expect(shop.runs).toEqual([])
    expect(shop.search('secret-1')).toEqual([])
  })
})

it.each(['redriven', 'discarded'])(
  "`forget` promises no run of a handler's own dead letter, after an earlier one of `<consumer>/-` was %s",
  async (state) => {
    const { shop, id, select, sendAgain } = await deployHandlerLate()
    if (state === 'redriven') await sendAgain()
    else {
      await discard(shop.system, { ...WHY, select })
      shop.send(shop.outboxRows.items().find((item) => item['id']?.S === id)?.['body']?.S ?? '')
    }
    await shop.run(HOUR)
    expect(await sendAgain()).toMatchObject({ counts: { 'c/pay': { dead: 1 } } })

    const { remains } = await forget(shop.system, { id }, ANN)
    expect(remains).toMatchObject([{ text: expect.stringContaining('without a run') }])
  },
)

it("discarding a handler's own redriven dead letter stops it, and does not warn", async () => {
  const shop = openWiredShop()
  const select = { ids: await shop.order([1]) }
  await redrive(shop.system, { ...ANN, select })
  expect(await discard(shop.system, { ...WHY, select })).not.toHaveProperty('warnings')
  const { remains } = await forget(shop.system, { id: select.ids[0] }, ANN)
  expect(remains).toMatchObject([{ text: expect.stringContaining('without a run') }])
  shop.fix()
  await shop.run(HOUR)
  expect(shop.done).toEqual([])
})

it.each([
  ['discard', 'queued'],
  ['discard', 'retrying'],
  ['discard --unfinished --handler c/-', 'queued'],
])('the advice of `%s` stops only that consumer, if the event is %s', async (command, state) => {
  const engine = await startDynamo()
  onTestFinished(engine.stop)
  const done: string[] = []
  let isDown = true
  const pay = (consumer: string) =>
    on(
      'order.placed',
      'pay',
      ({ key }) => {
        if (isDown && key === '1') throw new Error('down')
        done.push(`${consumer} ${key}`)
      },
      { maxAttempts: 100 },
    )
  const world = await startSystemWithCli(engine.client, { c: { handlers: [OTHER] }, d: { handlers: [pay('d')] } })
  const type = async (line: string): Promise<string> => {
    const { code, out } = await runCommand([...line.split(' '), '--reason', 'test', '--yes', ...world.where])
    return `${out.replace(/\s+/g, ' ')}exit ${code}`
  }
  world.deployRoutes({ handlers: [pay('c')] })
  const id = await world.write({ key: '1' })
  await world.run(15 * MINUTE)
  world.deploy({ handlers: [pay('c')] })
  await world.write({ key: '2' })
  await world.run()
  await type(`redrive ${id}`)
  if (state === 'retrying') await world.run()

  const output = await type(`${command} ${id}`)
  expect(output).not.toContain('without a run')
  expect(output).toMatch(new RegExp(`discarded[.,].*! The handlers of c can still run 1 event.*${ADVICE}.*exit 0$`))
  expect(await type(`${ADVICE.replaceAll('`', '')} ${id}`)).toMatch(/exit 0$/)
  isDown = false
  await world.run(HOUR)
  expect(done.sort()).toEqual(['c 2', 'd 1', 'd 2'])
})
