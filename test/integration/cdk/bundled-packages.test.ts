import { cpSync, globSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Stack } from 'aws-cdk-lib'
import { unzipSync } from 'fflate'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { bundle } from '../../../functions/bundle.ts'
import { zipFunction } from '../../../src/cli/template/zip.ts'
import { bundleFunctions } from '../../support/cdk/bundle-functions.ts'
import { createApp, ensureTemplates, someFunction } from '../../support/cdk/cdk.ts'
import { runCommand } from '../../support/command-line.ts'

const DEPLOYED = ['relay', 'sweeper', 'verifier']

const out = mkdtempSync(join(tmpdir(), 'outbox-packages-'))
beforeAll(() => Promise.all([bundleFunctions(out), ensureTemplates()]))
afterAll(() => rmSync(out, { recursive: true, force: true }))

const read = (...path: string[]) => readFileSync(join(...path), 'utf8')
const listOf = (name: string) => read('dist/functions', name, 'package-lock.json')

function installed(folder: string) {
  const { name, version, license } = JSON.parse(read(folder, 'package.json'))
  return { name, version, license }
}

it.each([...DEPLOYED, 'all-destinations'])('%s lists exactly the packages whose code it contains', async (name) => {
  // With whitespace, esbuild prints each file's path above its code.
  const { code } = await bundle({ entryPoints: [`functions/${name}.ts`] }, { minify: false, minifySyntax: true })
  const folders = String(Buffer.from(code)).match(/(?<=^\/\/ )\S*node_modules\/(@[^/]+\/)?[^/]+/gm) ?? []
  expect(folders).toContain('node_modules/@aws-sdk/client-dynamodb')

  expect(JSON.parse(read(out, name, 'package-lock.json'))).toEqual({
    lockfileVersion: 3,
    packages: {
      '': {},
      'node_modules/dynamodb-outbox': installed('.'),
      ...Object.fromEntries(folders.map((folder) => [folder, installed(folder)])),
    },
  })
})

it('a prebuilt function keeps the names and short lines that a stack trace needs', () => {
  const code = read(out, 'relay/index.mjs')

  expect(code.includes('function createRelay(')).toBe(true)
  expect(code.length / code.split('\n').length).toBeLessThan(140)
})

it("each function's asset in cdk.out has its list", () => {
  const app = createApp({ context: { 'aws:cdk:disable-asset-staging': false } })
  const stack = new Stack(app, 'Shop')
  new TransactionalOutbox(stack, 'Outbox', { verify: true }).addConsumer('Mail', { handler: someFunction(stack) })

  const lists = globSync(join(app.synth().directory, 'asset.*/package-lock.json')).map((file) => read(file))

  expect(lists.toSorted()).toEqual(DEPLOYED.map(listOf).toSorted())
})

it('template puts each list into its zip, with the time and mode of the code, and leaves none beside it', async () => {
  const folder = join(out, 'infra')

  expect(await runCommand(['template', '--verify', '--out', folder])).toMatchObject({ code: 0 })

  expect(readdirSync(folder)).toEqual(['relay.zip', 'sweeper.zip', 'template.json', 'verifier.zip'])
  for (const name of DEPLOYED) {
    const zip = readFileSync(join(folder, `${name}.zip`))
    expect(new TextDecoder().decode(unzipSync(zip)['package-lock.json'])).toBe(listOf(name))

    for (const file of ['index.mjs', 'package-lock.json']) {
      // In the central directory, a header of 46 bytes precedes the name. The time is 2 January 1980.
      const header = zip.subarray(zip.lastIndexOf(file) - 46)
      expect({ time: header.readUInt32LE(12), mode: header.readUInt16LE(40) }).toEqual({
        time: 0x220000,
        mode: 0o100644,
      })
    }
  }
})

it('a function is zipped even if its list was deleted from the installed package', async () => {
  const pruned = join(out, 'pruned')
  cpSync(join(out, 'relay/index.mjs'), join(pruned, 'index.mjs'))

  expect(Object.keys(unzipSync(await zipFunction(pruned)))).toEqual(['index.mjs'])
})
