import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, inject, it, onTestFinished } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { waitFor } from '../../../src/testing/wait.ts'

const source = (path: string): string => join(import.meta.dirname, '../../../src', path)
const consumer = (name: string, handler: string): string =>
  `import { createConsumer, on } from '${source('consumer/index.ts')}'
  export const handler = createConsumer({ name: '${name}', handlers: [${handler}] })`
const MAILS =
  "['a', 'b', 'c'].map((key) => ({ source: 'mail', type: 'mail.due', key, data: {}, deliverAt: new Date(Date.now() + 3_600_000) }))"
/**
 * A script that writes an event, waits until the test signals that it was handled, and then runs `discard --related` in
 * the environment of `dev`.
 */
const APP = `import { spawnSync } from 'node:child_process'
  import { existsSync, writeFileSync } from 'node:fs'
  import { setTimeout } from 'node:timers/promises'
  import { createOutbox } from '${source('index.ts')}'
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', key: 'spring', data: {} }] })
  while (!existsSync(process.argv[1])) await setTimeout(20)
  const line = 'discard shop spring --related --reason test --yes --json'.split(' ')
  const result = spawnSync(process.execPath, ['${source('cli/bin.ts')}', ...line], { encoding: 'utf8' })
  writeFileSync(process.argv[1], JSON.stringify(result))`

it('under `dev`, `discard --related` stops scheduled follow-up events for a consumer that has never run', async () => {
  const folder = await mkdtemp(join(inject('testFiles'), 'dev-'))
  const [shop = '', mail = '', saved = ''] = ['shop.mjs', 'mail.mjs', 'result.json'].map((name) => join(folder, name))
  await writeFile(
    shop,
    consumer('shop', `on('order.placed', 'plan', (_, ctx) => ctx.commit([], { events: ${MAILS} }))`),
  )
  await writeFile(mail, consumer('mail', "on('mail.due', 'send', () => {})"))
  const printed: string[] = []
  const dev = await startDev({
    files: [shop, mail],
    tables: {},
    port: 0,
    command: [process.execPath, '--input-type=module', '-e', APP, saved],
    print: (text) => void printed.push(text),
    page: new URL('file:///'),
    explain: String,
  })
  onTestFinished(dev.stop)
  await waitFor(() => printed.join('').includes(': handled'))
  await writeFile(saved, '')
  await waitFor(() => printed.join('').includes('has ended'))
  const { status, stdout } = JSON.parse(await readFile(saved, 'utf8'))
  const { stopped, counts, unchecked } = JSON.parse(stdout)
  expect({ status, stopped, counts, unchecked }).toEqual({
    status: 0,
    stopped: true,
    counts: { 'mail/send': { 'not started': 3 } },
  })
})
