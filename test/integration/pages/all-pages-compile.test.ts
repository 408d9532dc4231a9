import { execFile } from 'node:child_process'
import { globSync } from 'node:fs'
import { glob, mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { beforeAll, expect, inject, it } from 'vitest'
import { CONTINUES, ENTRIES, readBlocks, readPages, readProject } from '../../support/project/pages.ts'

const ROOT = join(import.meta.dirname, '../../..')

/** Matches a `diff` code block that starts with a file name, and so shows a whole file before and after a change. */
const RECIPE = /^```diff\n \/\/ [\w.-]+\n/m

/**
 * The documentation pages that contain TypeScript. CONTRIBUTING.md is excluded, because `npm run test:contributing` covers
 * it.
 */
const PAGES = new Map([...(await readPages())].filter(([, text]) => /^```ts$/m.test(text) || RECIPE.test(text)))
PAGES.delete('CONTRIBUTING.md')

let examples = 0
let folder: string
let errors: readonly string[]

/** Compiles all pages in a single `tsc` run. Each page gets its own folder and `package.json`. */
beforeAll(async () => {
  folder = await mkdtemp(join(inject('testFiles'), 'docs-'))
  for (const [page, text] of PAGES) for (const type of typesOf(page)) await writeProject(page, text, type)
  await writeExamples()
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(compilerConfig()))
  const output = await compile()
  // Indented lines belong to the error above them.
  errors = output.split(/\n(?=\S)/).filter((error) => error !== '')
})

it('all TypeScript samples in the documentation compile unmodified', () => {
  expect(PAGES.size).toBeGreaterThan(5)
  expect(errors).toEqual([])
})

it('every @example in a doc comment compiles', () => {
  expect(examples).toBeGreaterThan(30)
  expect(errors.filter((error) => error.startsWith('doc-comments/'))).toEqual([])
})

it('no sample creates an outbox or a ledger for a single call, which would leave a connection open', async () => {
  const perCall = /createOutbox\([^)]*\)\s*\.|processOnce\(createLedger/
  const files = globSync('**/*.{ts,mts}', { cwd: folder })
  expect(files.length).toBeGreaterThan(examples)
  for (const file of files) expect(await readFile(join(folder, file), 'utf8'), file).not.toMatch(perCall)
})

it.each([...PAGES])("every sample file in %s is used by that page's test", async (page, text) => {
  const test = await readFile(
    join(ROOT, `test/integration/pages/${basename(page, '.md').toLowerCase()}.test.ts`),
    'utf8',
  )
  const names = (await readBlocks(page)).flatMap((block) => (block.kind === 'file' ? [block.name] : []))
  const files = names.filter((name) => /\.m?ts$/.test(name))
  const isImported = (file: string) => text.includes(`'./${basename(file, '.ts')}`)
  const left = files.filter((file) => !new RegExp(`['/]${file}'`).test(test) && !isImported(file))
  expect(left).toEqual([])
})

/** `npm init` and `cdk init` create CommonJS projects. Unless a page starts with the former, it must suit ESM too. */
function typesOf(page: string): readonly string[] {
  return PAGES.get(CONTINUES[page] ?? page)?.includes('npm init') ? ['commonjs'] : ['commonjs', 'module']
}

/**
 * Writes a page's code samples to files. For `diff` blocks it also writes the "before" version, which must compile too.
 */
async function writeProject(page: string, text: string, type: string): Promise<void> {
  const write = async (name: string, code: string): Promise<void> => {
    const file = join(folder, type, page, name)
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, code)
  }
  await write('package.json', JSON.stringify({ type }))
  for (const block of await readProject(page)) if (block.kind === 'file') await write(block.name, block.text)
  if (!RECIPE.test(text)) return
  for (const block of await readBlocks(page, 'before'))
    if (block.kind === 'file') await write(`before/${block.name}`, block.text)
}

/** Writes each `@example` of the source as a module of its own, named after its source file. */
async function writeExamples(): Promise<void> {
  await mkdir(join(folder, 'doc-comments'))
  for await (const file of glob('{src,cdk,functions}/**/*.ts', { cwd: ROOT })) {
    for (const [, comment = ''] of (await readFile(join(ROOT, file), 'utf8')).matchAll(/@example\b(.*?)\*\//gs)) {
      const name = `${basename(file, '.ts')}-${++examples}.mts`
      await writeFile(join(folder, 'doc-comments', name), comment.replace(/^ *\* ?/gm, ''))
    }
  }
}

/** Returns a tsconfig for the samples that extends this repository's strict settings. */
function compilerConfig(): object {
  return {
    extends: join(ROOT, 'tsconfig.json'),
    compilerOptions: {
      allowJs: true,
      // Allows `import` in a CommonJS project.
      verbatimModuleSyntax: false,
      paths: Object.fromEntries(Object.entries(ENTRIES).map(([name, file]) => [name, [file]])),
    },
    include: ['**/*.md/**/*', 'doc-comments'],
    // These samples need the Pulumi, SST and Jest types, which are not installed here. The deployment test installs Pulumi in
    // its `tools` part, and `test:compatibility` installs Jest.
    exclude: ['without-cdk.md/index.ts', 'without-cdk.md/sst.config.ts', 'testing.md/test'].map(
      (path) => `*/docs/guides/${path}`,
    ),
  }
}

/** Runs the compiler in the folder of the pages, and returns what it printed. */
function compile(): Promise<string> {
  return new Promise((resolve) => {
    const command = [join(ROOT, 'node_modules/typescript/bin/tsc'), '-p', '.', '--pretty', 'false', '--singleThreaded']
    execFile(process.execPath, command, { cwd: folder }, (error, stdout, stderr) => {
      resolve(stdout || stderr || (error === null ? '' : String(error)))
    })
  })
}
