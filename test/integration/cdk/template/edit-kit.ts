import { mkdtemp, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, inject } from 'vitest'
import type { Template } from '../../../../src/template/cloudformation.ts'
import { runCommand } from '../../../support/command-line.ts'

const SHIPPED = pathToFileURL(join(import.meta.dirname, '../../../../src/template/index.ts'))

/** The text of an edit that has `body` on line 4. */
export const editWith = (body: string): string => `import * as edits from '${SHIPPED}'
export default async function (template, propertiesOf) {
  const { Resources } = template, relay = Resources.OutboxRelay5EB66629.Properties, table = Resources.OutboxTableF17138FA.Properties
  ${body}
}`

/** The arguments with which a refusal says that its losses are accepted. */
export const flagsIn = (refusal: string): string[] =>
  Array.from(refusal.matchAll(/--accept-loss\s+([^\s,]+)/g), ([, name = '']) => ['--accept-loss', name]).flat()

/** A folder in which to run `template` repeatedly. */
export async function openProject() {
  const folder = await mkdtemp(join(inject('testFiles'), 'my edit-'))
  const out = join(folder, 'infra')
  const file = async (name: string, text: string): Promise<string> => {
    await writeFile(join(folder, name), text)
    return join(folder, name)
  }
  const run = async (body: string | undefined, ...args: string[]) => {
    const edit = body === undefined ? [] : ['--edit', await file('edit.mjs', editWith(body))]
    return runCommand(['template', '--out', out, '--yes', '--json', ...edit, ...args])
  }
  return {
    file,
    run,
    async generate(body: string | undefined, ...args: string[]) {
      const ran = await run(body, ...args)
      expect(ran.code, ran.err).toBe(0)
      const text = await readFile(join(out, 'template.json'), 'utf8')
      return { err: ran.err, hash: JSON.parse(ran.out).hash as string, text, template: JSON.parse(text) as Template }
    },
    consumers(names: readonly string[], types: readonly string[] = ['order.placed']): Promise<string> {
      const options = names.map((name) => JSON.stringify({ name, handlers: [{ name: 'all', types }] }))
      return file('consumers.mjs', options.map((one, n) => `export const c${n} = ${one}`).join('\n'))
    },
    written: async () => Promise.all((await readdir(out)).map((name) => readFile(join(out, name), 'base64'))),
  }
}
