import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, inject, it, onTestFinished } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import type { SystemMap } from '../../../src/console/views/api.ts'
import { waitFor } from '../../../src/testing/wait.ts'

const source = (path: string): string => join(import.meta.dirname, '../../../src', path)
const consumerWith = (handler: string): string => `import { createConsumer, on } from '${source('consumer/index.ts')}'
  export const handler = createConsumer({ name: 'shipping', handlers: [on('order.placed', '${handler}', () => {})] })`

/** Runs `dev` on two consumers named `shipping`. Its app replays both handlers, and logs the exit code and the consumers. */
async function openTwo(second: string) {
  const folder = await mkdtemp(join(inject('testFiles'), 'dev-'))
  const [files, log] = [['ship-order.mjs', 'copy.mjs'].map((name) => join(folder, name)), join(folder, 'log')]
  for (const [n, file] of files.entries()) await writeFile(file, consumerWith(n === 0 ? 'ship' : second))
  const replay = `"${process.execPath}" "${source('cli/bin.ts')}" replay --source shop --handler`
  const script = `(${replay} shipping/${second} && ${replay} shipping/ship --into ship-order) >/dev/null; echo "$? $DYNAMODB_OUTBOX_CONSUMERS" >"${log}"`
  const printed: string[] = []
  const print = (text: string): void => void printed.push(text)
  const dev = await startDev({
    files,
    tables: {},
    port: 0,
    command: ['sh', '-c', script],
    print,
    page: new URL('file:///'),
    explain: String,
  })
  onTestFinished(dev.stop)

  await waitFor(() => printed.join('').includes('sh has ended'))
  const logged = await readFile(log, 'utf8')
  expect(logged).toMatch(/^0 (shipping=\S+ copy|ship-order=\S+ shipping)=/)
  return { dev, printed: printed.join(''), lines: printed, ledgers: new Set(logged.match(/=[^,]+/g)).size }
}

it('`dev` keeps two ledgers for consumers with one name and the same handler, so that both run', async () => {
  const { printed, ledgers } = await openTwo('ship')
  expect(ledgers).toBe(2)
  expect(printed).toContain('another file also has a consumer named shipping, with the same handler.')
  expect(printed).not.toContain('own name')
})

it('`dev` gives two consumers with one name one ledger, and lists the second under its file name', async () => {
  const { dev, printed, lines, ledgers } = await openTwo('label')
  expect(ledgers).toBe(1)
  expect(printed).not.toContain('was not a handler')
  expect(printed).toContain('another file also has a consumer named shipping, so they share a ledger')
  const [address = '', token] = dev.url('/api/map').split('#')
  const map = (await (await fetch(address, { headers: { authorization: `Bearer ${token}` } })).json()) as SystemMap
  expect(map.consumers.map(({ handlers }) => handlers.map(({ name }) => name))).toEqual([
    ['shipping/ship'],
    ['shipping/label'],
  ])

  const headers = { authorization: `Bearer ${token}`, origin: new URL(address).origin }
  const body = JSON.stringify({ source: 'shop', type: 'order.placed', data: {} })
  expect((await fetch(new URL('send', address), { method: 'POST', headers, body })).status).toBe(200)
  const results = (): string[] =>
    lines
      .join('')
      .slice(printed.length)
      .match(/shipping\/\w+(?=.*handled)/g) ?? []
  await waitFor(() => new Set(results()).size === 2)
  await dev.stop()
  expect(results().sort()).toEqual(['shipping/label', 'shipping/ship'])
})
