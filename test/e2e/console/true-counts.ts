import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { pause, redrive } from '../../../src/ops/index.ts'
import { banner } from './broken-code.ts'
import { serveShop } from './deployed.ts'
import { paste } from './exact-actions.ts'
import { examine, open, openShop, press, say, shows } from './kit.ts'
import { figure } from './true-lists.ts'

export const FAILS_UNTIL_FIXED = `on('order.placed', 'ship', ({ key }) => {
  if (!existsSync('fixed')) throw permanentError('no truck')
  console.log('shipped', key)
})`
export const EXISTS = `import { existsSync } from 'node:fs'`

const fails = (message: (key: string) => string) =>
  on('order.placed', 'ship', ({ key = '' }) => Promise.reject(permanentError(message(key))))

export async function redrivePaused(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `${FAILS_UNTIL_FIXED}, on('order.paid', 'bill', () => {})`, EXISTS)
  const run = async (command: string): Promise<string> =>
    (await paste(`npx dynamodb-outbox ${command} --dev ${new URL(shop.url).port}`, folder)).said.replace(/\s+/g, ' ')
  const ungrouped = await shop.write({ key: 'a' })
  await shop.write({ key: 'b' })
  const id = await shop.write({ key: 'first', group: 'ann' })
  await shop.write({ key: 'second', group: 'ann' })
  await figure(page, /^3 .*dead$/)
  await figure(page, /^1 .*parked$/)

  await shop.post('pause', { name: 'shop/ship' })
  await shop.touch('fixed')
  await open(page, 'Dead letters')
  await press(page, 'Redrive …')
  await shows(page, 'shop/ship is paused. Redriven events wait')
  await press(page, 'Redrive')
  await shows(page, 'These were redriven, and wait for it.')
  await shows(page, 'Resume it to let its groups go on.')
  assert.equal(await page.getByText('To release a held group').count(), 0)

  await shop.write({ type: 'order.paid', key: 'third', group: 'ann' })
  await open(page, 'Overview')
  await shows(page, /shop\/ship is paused by console.*: 5 events wait for it/)
  await figure(page, /^0 .*dead$/)
  assert.equal(await page.locator('.causes > li').count(), 1)

  await shop.visit(`/event?id=${ungrouped}`)
  await shows(page, 'redrive by console')
  assert.equal(await page.locator('.steps > li', { hasText: 'no truck' }).count(), 1)

  await shop.visit(`/event?id=${id}`)
  await shows(page, 'Resume it to let the group go on')
  for (const command of ['status', 'dead-letters', `show ${id}`]) {
    const said = await run(command)
    assert.match(said, /Resume it to let the group go on/)
    assert.doesNotMatch(said, /dynamodb-outbox redrive|redrive or discard its/)
  }

  await open(page, 'Retries')
  await press(page, 'Resume')
  await shop.says('shipped second')
  say('redriven dead letters of a paused handler wait, and the advice is to resume')
}

export async function redriveDeployedPause(page: Page): Promise<void> {
  await using shop = await serveShop(undefined, { handlers: [fails(() => 'no truck')] })
  const { world } = shop
  for (const event of [{}, {}, { group: 'ann' }, { group: 'ann' }]) await world.write(event)
  await world.run()
  await pause(world.system, { name: 'shop/ship', by: 'ann' })
  // A consumer notices a pause after some seconds.
  world.skip(11_000)
  await redrive(world.system, { select: { failure: 'no truck' }, by: 'ann' })
  await world.run()

  await page.goto(shop.url())
  await shows(page, 'up to 4 events wait for it')
  await figure(page, /^3 .*waiting$/)
  await figure(page, /^1 .*parked$/)
  await figure(page, /^0 .*dead$/)
  await open(page, 'Dead letters')
  await shows(page, 'npx dynamodb-outbox resume shop/ship')
  say('a deployed console counts them too, and shows the command that resumes')
}

export async function showSeveralErrors(page: Page): Promise<void> {
  const errors = ['not found', 'no truck', 'wrong address']
  await using shop = await serveShop(undefined, { handlers: [fails((key) => errors[Number(key) % 3] ?? '')] })
  const check = async (keys: readonly number[], line: RegExp): Promise<void> => {
    for (const key of keys) await shop.world.write({ key: String(key) })
    await shop.world.run()
    await page.goto('about:blank')
    await page.goto(shop.url())
    await banner(page, 'bad', line)
  }

  await check([0, 3], /shop\/ship: 2 dead not found/)
  await check([1, 2, 4, 5, 6, 7, 8, 9], /shop\/ship: 10 dead, with different errors, such as not found/)
  say('a line does not give one error for dead letters that have several')
}

export async function showHeldGroup(page: Page): Promise<void> {
  const handlers = [fails(() => 'no truck'), on(['order.placed', 'order.paid'], 'mail', () => {})]
  await using shop = await serveShop(undefined, { handlers })
  for (const key of ['first', 'second', 'third']) await shop.world.write({ key, group: 'ann' })
  await shop.world.write({ type: 'order.paid', group: 'ann' })
  await shop.world.run()

  await page.goto(shop.url())
  await figure(page, /^3 .*parked$/)
  await banner(page, 'bad', '1 dead, 3 parked, 1 held group')
  say('an event that is parked for two handlers counts once')

  const hasNoBackticks = async (): Promise<void> => {
    await page.locator('code', { hasText: "onDeadLetter: 'continue'" }).waitFor()
    assert.doesNotMatch(await page.locator('main').innerText(), /`/)
  }
  await page.locator('.causes summary').click()
  await hasNoBackticks()

  await open(page, 'Dead letters')
  const held = page.locator('section', { has: page.getByRole('heading', { name: 'Held groups' }) })
  await held.getByRole('link', { name: 'first', exact: true }).waitFor()
  await held.getByRole('cell', { name: '3 events' }).waitFor()
  await hasNoBackticks()
  await examine(page, 'held-groups')

  await held.getByRole('link', { name: 'ann', exact: true }).click()
  await page.getByRole('heading', { name: 'Group ann' }).waitFor()
  await page.getByRole('row', { name: 'second' }).getByRole('link').click()
  await hasNoBackticks()
  say('a held group names its dead letter, and links to the group')
}
