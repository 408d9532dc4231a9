import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { readCommands, readSection } from '../../support/project/pages.ts'

const EXAMPLE = join(import.meta.dirname, '../../../examples/payments')
const TUTORIAL = await readCommands('docs/start/get-started.md')
const [SHARED = '', TABLE = ''] = (await readSection('examples/payments/README.md#what-to-copy')).split(/^\| for .*/m)

/** The linked files. `app.ts` is only there to be read. */
const filesIn = (text: string): string[] =>
  [...text.matchAll(/\[([\w-]+\.ts)\]/g)].map(([, file = '']) => file).filter((file) => file !== 'app.ts')

/** What the files of these instructions import, although neither the instructions nor the tutorial provide it. */
function missingFrom(instructions: string): string[] {
  const files = filesIn(instructions)
  const installed = TUTORIAL.filter((line) => line.startsWith('npm install')).flatMap((line) => line.split(' '))
  const isProvided = (name: string): boolean =>
    name.startsWith('./')
      ? files.includes(name.slice(2))
      : /^(node:|dynamodb-outbox)/.test(name) || installed.includes(name) || instructions.includes(`\`${name}\``)

  expect(files).not.toEqual([])
  return files
    .flatMap((file) => [...readFileSync(join(EXAMPLE, file), 'utf8').matchAll(/ from '(.+)'$/gm)])
    .map(([, name = '']) => name)
    .filter((name) => !isProvided(name))
}

it("the tutorial's tsconfig.json accepts the imports of the examples", () => {
  expect(TUTORIAL.find((line) => line.endsWith('tsconfig.json'))).toContain('"allowImportingTsExtensions": true')
})

it('each recipe names all that its copied files import', async () => {
  const lines = (await readSection('docs/guides/recipes.md')).match(/^Copy \[.*/gm) ?? []
  expect(lines).toHaveLength(3)
  for (const line of lines) expect(missingFrom(line.includes('#what-to-copy') ? line + SHARED : line), line).toEqual([])
})

it('each row of "What to copy" needs only its own files and the shared ones', () => {
  const rows = TABLE.match(/^\| .*/gm) ?? []
  expect(rows.length).toBeGreaterThan(5)
  for (const row of rows) expect(missingFrom(row + SHARED), row).toEqual([])
})
