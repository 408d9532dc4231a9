import { expect, it } from 'vitest'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { permanentError } from '../../../src/consumer/index.ts'
import { pause, readStatus, redrive, showEvent, showGroup } from '../../../src/ops/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

async function pauseNow(shop: WiredShop, name: string): Promise<void> {
  await pause(shop.system, { ...ANN, name })
  // A consumer notices a pause after some seconds.
  shop.skip(11_000)
}

it('`status` fails for redriven dead letters that wait for a pause, and still shows the error of a retry', async () => {
  const shop = openWiredShop({ handler: { maxAttempts: 5 } })
  shop.handle = ({ event }) => Promise.reject(event.key === 'c' ? new Error('timeout') : permanentError('no truck'))
  await shop.order(['a', 'b'])
  const since = (await readStatus(shop.system)).handlers[0]?.since
  shop.skip(1000)
  await shop.order(['c'])
  await pauseNow(shop, 'c/pay')
  expect((await readStatus(shop.system)).handlers).toMatchObject([{ waiting: 0, dead: 2 }])
  await redrive(shop.system, { ...ANN, select: { all: true } })
  await shop.run()

  const { handlers, concerns } = await readStatus(shop.system)
  expect(handlers).toMatchObject([{ retrying: 1, waiting: 2, dead: 0, since, failure: 'Error: timeout' }])
  expect(concerns.map(({ kind }) => kind)).toContain('paused')
  const { code, words } = await typeIn(shop, 'status')
  expect(words).not.toContain('different errors')
  expect(code).toBe(1)
})

it('`status` names no dead letter for a group that only waits for a pause', async () => {
  const shop = openWiredShop({ names: ['pay', 'ship'] })
  shop.failOnly('pay a')
  await shop.order(['a', 'b'], 'ann')
  await pauseNow(shop, 'c/pay')
  const before = (await typeIn(shop, 'status')).words
  expect(before).toContain('parked behind a dead letter')
  expect(before).not.toContain('Resume it to let the group go on')

  await redrive(shop.system, { ...ANN, select: { all: true } })
  await shop.run()
  const { words } = await typeIn(shop, 'status')
  expect(words).toContain('parked until the pause ends')
  expect(words).toContain('Resume it to let the group go on')
  expect(words).not.toMatch(/behind a dead letter|dynamodb-outbox redrive/)
})

it('the event and its group show a redriven first event that waits for a pause as redriven', async () => {
  const shop = openWiredShop()
  shop.failOnly('pay a')
  const [id = '', later = ''] = await shop.order(['a', 'b'], 'ann')
  await pauseNow(shop, 'c/pay')
  await redrive(shop.system, { ...ANN, select: { all: true } })
  await shop.run()

  const { events } = await showGroup(shop.system, { source: 'shop', group: 'ann' })
  expect(events.map(({ handlers }) => handlers[0]?.state)).toEqual(['redriven', 'parked'])
  expect(await showEvent(shop.system, { id })).toMatchObject({
    handlers: [{ status: 'failed', state: 'redriven' }],
    deadLetters: [{ state: 'dead', redriven: true }],
  })
  expect((await typeIn(shop, `show ${id}`)).words).toContain('status redriven')
  expect((await typeIn(shop, `show ${later}`)).words).toContain('status parked')

  const screen = await readEventDetails(checkSystem('console', shop.system), { id }, undefined)
  expect(screen?.timeline).toMatchObject([{ stateName: 'redriven', handlers: [{ stateName: 'redriven' }] }])
})

it("`status` advises to resume if a redrive waits behind another handler's pause", async () => {
  const shop = openWiredShop({ names: ['pay', 'ship'] })
  shop.failOnly('pay a')
  await shop.order(['a', 'b'], 'ann')
  await pauseNow(shop, 'c/ship')
  await redrive(shop.system, { ...ANN, select: { all: true } })

  const { words } = await typeIn(shop, 'status')
  expect(words).toContain('c/ship is paused. Resume it to let the group go on')
  expect(words).not.toContain('dynamodb-outbox redrive')
})

it.each([
  ['c/ship', true],
  ['c', true],
  ['c/other', false],
])('the dry run of a discard names the pause of %s if it delays a parked event', async (name, isNamed) => {
  const shop = openWiredShop({ names: ['pay', 'ship'] })
  shop.failOnly('pay a')
  const [id] = await shop.order(['a', 'b'], 'ann')
  await pauseNow(shop, name)

  const { words } = await typeIn(shop, `discard ${id} --reason test`)
  expect(words).toContain('This releases 1 held group')
  expect(words.includes(`${name} is paused. Its parked events, and those behind them, wait`)).toBe(isNamed)
})

it('a discard promises no parked event that stays behind another dead letter, or that it discards too', async () => {
  const shop = openWiredShop({ names: ['pay', 'ship'] })
  shop.failOnly('pay a', 'ship a')
  const [id, second] = await shop.order(['a', 'b', 'c'], 'ann')
  const dryRun = async (selection: string): Promise<string> =>
    (await typeIn(shop, `discard ${selection} --reason test`)).words

  expect(await dryRun(id)).toContain('2 parked events will run')
  expect(await dryRun(`${id} ${second}`)).toContain('1 parked event will run')
  expect(await dryRun(`${id} --handler c/pay`)).not.toContain('will run')
})
