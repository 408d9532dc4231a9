import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { waitFor } from '../../../src/testing/wait.ts'
import { ALL_STARTS_MS, banner } from './broken-code.ts'
import { examine, openShop, say, shows } from './kit.ts'

const SHIP = `on('order.placed', 'ship', () => {})`

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

const STARTS = {
  hangs: 'await new Promise(() => {})',
  blocks: 'while (true);',
  exits: 'if (!process.env.API_KEY) process.exit(1)',
}

/** The queue's visibility timeout is far longer than this scene waits. */
export async function fixStartUp(page: Page, folder: string): Promise<void> {
  page.setDefaultTimeout(ALL_STARTS_MS)
  await using shop = await openShop(page, folder, SHIP)
  await banner(page, 'good', 'Nothing needs attention')

  for (const [group, code] of Object.entries(STARTS)) {
    await shop.save(
      SHIP,
      `import fs from 'node:fs'; fs.appendFileSync('pids', process.pid + ' '); console.log('it ${group}'); ${code}`,
    )
    await shop.says(`it ${group}`)
    for (const n of [1, 2]) await shop.write({ group, key: `${group} ${n}` })
    await banner(page, 'bad', group === 'exits' ? 'shop.js does not load' : 'shop.js is still loading')

    await shop.save(SHIP)
    await page
      .getByRole('row', { name: `${group} 2` })
      .locator('.handled')
      .waitFor()
    await banner(page, 'good', 'Nothing needs attention')
    const pids = (await readFile(join(folder, 'pids'), 'utf8')).trim().split(' ').map(Number)
    await waitFor(() => !pids.some(isRunning))
  }
  say('after a start-up that hangs, blocks or exits, the fix runs the waiting events and ends the process')
}

const ENDS = [
  [
    `console.log('API_KEY is missing'); process.exit(1)`,
    /does not load: The code called process\.exit with exit code 1\.? It printed: API_KEY is missing \(at shop\.js:2:\d+\)/,
  ],
  [
    `Promise.reject(new Error('no database'))`,
    /An uncaught error ended the process: no database \(at shop\.js:2:\d+\)/,
  ],
  [
    `setTimeout(() => Promise.reject(new Error('no cache')), 3000)`,
    /An uncaught error ended the process: no cache \(at shop\.js:2:\d+\)/,
  ],
] as const

export async function explainExits(page: Page, folder: string): Promise<void> {
  page.setDefaultTimeout(ALL_STARTS_MS)
  await using shop = await openShop(page, folder, SHIP)
  for (const [code, reason] of ENDS) {
    await shop.save(SHIP, code)
    await banner(page, 'bad', reason)
    assert.equal(await page.getByText('wrapper').count(), 0)
  }
  await examine(page, 'process-ended')

  await shop.save(`on('order.placed', 'ship', () => { console.error('no truck'); process.exit(7) })`)
  await banner(page, 'good', 'Nothing needs attention')
  const id = await shop.write({})
  await banner(page, 'bad', /shop\/ship: its process crashed.*process\.exit with exit code 7\.? \(at shop\.js:3:\d+\)/)
  await shop.visit(`/event?id=${id}`)
  await page.locator('.handling').getByText('Output').click()
  await shows(page, 'no truck')
  say('the page says why and where a process has ended')
}
