import { join } from 'node:path'
import { expect, it } from 'vitest'
import type { Io } from '../../../src/cli/io.ts'
import { readConsumers } from '../../../src/cli/template/read-consumers.ts'
import { openWorkspace } from '../../support/workspace.ts'

const options = (name: string) => `{ name: '${name}', handlers: [{ name: 'h', types: ['t'] }] }`

async function namesIn(file: string, code: string) {
  const { folder } = openWorkspace({ 'package.json': {}, [file]: code })
  const consumers = await readConsumers(join(folder, file), { signal: new AbortController().signal } as Io)
  return consumers.map(({ outline }) => outline.name)
}

it.each([
  ['shop.ts', ['a']],
  ['shop.mts', ['a', 'b']],
])('under tsx, the exports of %s have the shape that Node gives them', async (file, names) => {
  expect(await namesIn(file, `export const a = ${options('a')}; export default { b: ${options('b')} }`)).toEqual(names)
})

it('loads a file that checks whether it is the main module', async () => {
  const code = `import { pathToFileURL } from 'node:url'
    if (import.meta.url === pathToFileURL(process.argv[1]).href) throw new Error('started')
    export const a = ${options('a')}`
  expect(await namesIn('shop.mjs', code)).toEqual(['a'])
})

it('names the error if the options cannot travel to the CLI as JSON', async () => {
  const code = `export const a = { name: 'a', handlers: [{ name: 'h', types: ['t'], timeoutSeconds: 5n }] }`
  await expect(namesIn('shop.mjs', code)).rejects.toThrow(/^[^\n]*serialize a BigInt/)
})
