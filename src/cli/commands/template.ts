import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Command } from 'commander'
import { zipSync } from 'fflate'
import { createCommand, JSON_HELP } from '../command.ts'
import { EXIT, type Io, printJson, usageError } from '../io.ts'

type Options = { readonly out: string; readonly yes?: boolean; readonly json?: boolean }

/** Writes the template and the code that the build has created from the constructs. */
export function templateCommand(io: Io): Command {
  const about = {
    name: 'template',
    summary: 'write a CloudFormation template for an outbox with one consumer',
    examples: ['template --out infra/'],
  }
  return createCommand<Options>(about, io, async ({ out, yes, json }) => {
    const template = join(out, 'template.json')
    if (existsSync(template) && !yes)
      throw usageError(`${template} exists. Add --yes to replace it. You lose your changes in this file.`)
    const built = builtFolder()
    await mkdir(out, { recursive: true })
    for (const name of ['relay', 'sweeper'])
      await writeFile(join(out, `${name}.zip`), zip(await readFile(join(built, name, 'index.mjs'))))
    await writeFile(template, await readFile(join(built, 'template.json')))
    const files = [template, join(out, 'relay.zip'), join(out, 'sweeper.zip')]
    if (json) printJson(io, { files })
    else io.out(`${files.join('\n')}\n`)
    return EXIT.ok
  })
    .requiredOption('--out <folder>', 'the folder for template.json, relay.zip and sweeper.zip')
    .option('--yes', 'replace an existing template')
    .option('--json', JSON_HELP)
}

/** The fixed time gives the same bytes for the same code. Lambda needs a file that everybody can read. */
function zip(code: Uint8Array): Uint8Array {
  return zipSync({ 'index.mjs': [code, { os: 3, attrs: 0o100644 << 16, mtime: new Date(1980, 0, 2) }] })
}

/** The package has the template beside the command. In the repository, `npm run build` creates it. */
function builtFolder(): string {
  const folders = ['functions', '../../../dist/functions'].map((path) => join(import.meta.dirname, path))
  const folder = folders.find((path) => existsSync(join(path, 'template.json')))
  if (folder === undefined) throw usageError('The template is missing. Run `npm run build` in the repository.')
  return folder
}
