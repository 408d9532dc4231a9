import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, inject, it, onTestFinished } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import type { SystemMap } from '../../../src/console/views/api.ts'
import { waitFor } from '../../../src/testing/wait.ts'

const source = (path: string): string => join(import.meta.dirname, '../../../src', path)
const CONSUMER = `import { createConsumer, on } from '${source('consumer/index.ts')}'
  export const handler = createConsumer({ name: 'shipping', handlers: [on('order.placed', 'ship', () => {})] })`

it('`dev` falls back to the file name when two consumers have the same name', async () => {
  const folder = await mkdtemp(join(inject('testFiles'), 'dev-'))
  const [files, log] = [['ship-order.mjs', 'copy.mjs'].map((name) => join(folder, name)), join(folder, 'log')]
  for (const file of files) await writeFile(file, CONSUMER)
  const replay = `"${process.execPath}" "${source('cli/bin.ts')}" replay --source shop --handler shipping/ship`
  const script = `(${replay} && ${replay} --into ship-order) >/dev/null; echo "$? $DYNAMODB_OUTBOX_CONSUMERS" >"${log}"`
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
  expect(await readFile(log, 'utf8')).toMatch(/^0 (shipping=\S+ copy|ship-order=\S+ shipping)=/)
  expect(printed.join('')).toContain('another file also has a consumer named shipping')
  const [address = '', token] = dev.url('/api/map').split('#')
  const map = (await (await fetch(address, { headers: { authorization: `Bearer ${token}` } })).json()) as SystemMap
  expect(map.consumers).toContainEqual(
    expect.objectContaining({ name: 'shipping', handlers: [expect.objectContaining({ name: 'shipping/ship' })] }),
  )
})
