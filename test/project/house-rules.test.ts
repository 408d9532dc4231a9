import { globSync } from 'node:fs'
import { glob, readFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { expect, it } from 'vitest'
import build from '../../tsdown.config.ts'
import { anchorsOf, readPages } from '../support/project/pages.ts'
import { IS_PUBLISHED } from '../support/project/tarball.ts'

/** Checks the repository conventions that the linter cannot enforce. */

const ROOT = join(import.meta.dirname, '../..')
const read = (path: string) => readFile(join(ROOT, path), 'utf8')
const manifest = JSON.parse(await read('package.json')) as {
  version: string
  files: readonly string[]
  scripts: Record<string, string>
  exports: Record<string, unknown>
}

/** The library's build configuration, which is the first in the list. */
const [config] = build as unknown as readonly [{ readonly entry: Readonly<Record<string, string>> }]

it('every npm script mentioned in the docs exists', async () => {
  const text = [...(await readPages()).values()].join('\n')
  const scripts = new Set([...text.matchAll(/npm run ([a-z][\w:-]*)/g)].map(([, script = '']) => script))
  expect(scripts).toContain('check')
  expect(
    [...scripts].filter((script) => !(script in manifest.scripts)),
    'Name a script of package.json',
  ).toEqual([])
})

/** Reads the documentation pages and the READMEs of the examples, as pairs of path and content. */
async function readShippedPages(): Promise<readonly (readonly [string, string])[]> {
  const examples = globSync(['examples/README.md', 'examples/*/README.md'], { cwd: ROOT })
  return [
    ...(await readPages()),
    ...(await Promise.all(examples.map(async (page) => [page, await read(page)] as const))),
  ]
}

/** Reads a file. Returns an empty string for a directory, and `undefined` if the path cannot be read. */
const readIfThere = (path: string) => read(path).catch(({ code }) => (code === 'EISDIR' ? '' : undefined))

it('every relative link in the docs resolves, including in the installed package', async () => {
  const shipped = ['README.md', 'LICENSE', 'package.json', ...manifest.files]
  const broken: string[] = []
  for (const [page, text] of await readShippedPages()) {
    for (const [, file = '', anchor = ''] of text.matchAll(/\]\((?!https?:)([^)#\s]*)(?:#([^)\s]*))?\)/g)) {
      const target = file === '' ? page : join(dirname(page), file)
      const found = await readIfThere(target)
      if (found === undefined || (anchor !== '' && !anchorsOf(found).includes(anchor)))
        broken.push(`${page}: ${file}#${anchor}`)
      if (!shipped.some((path) => target.startsWith(path))) broken.push(`${page}: ${target} is not in the package`)
    }
  }
  expect(
    broken,
    'Correct the link, or keep the old anchor with <a id>. Name a file outside the package in backticks, without a link',
  ).toEqual([])
})

it('every repository path mentioned in the docs exists', async () => {
  const path = /`((?:src\/\w[\w-]*|test|cdk|functions|\.ci|\.github)\/[\w./-]+)`/g
  const named = [...(await readPages()).values()].flatMap((text) =>
    Array.from(text.matchAll(path), ([, file = '']) => file),
  )
  expect(named).not.toEqual([])
  const found = await Promise.all(named.map(readIfThere))
  expect(
    named.filter((_, index) => found[index] === undefined),
    'Update the path in the page that names it',
  ).toEqual([])
})

it('every docs page is linked from the index or the API reference', async () => {
  const index = await read('docs/README.md')
  const reference = await read('docs/reference/README.md')
  const isListed = (page: string): boolean =>
    index.includes(`(${relative('docs', page)})`) || reference.includes(`(${relative('docs/reference', page)})`)
  const unlisted = [...(await readPages()).keys()].filter((page) => !isListed(page))
  expect(unlisted.toSorted(), 'Add the page to docs/README.md').toEqual(['README.md', 'docs/README.md'])
  expect(await read('README.md')).toContain('(docs/README.md)')
})

it('no docs page has more than 10,000 words, unless it is generated or the changelog', async () => {
  const written = [...(await readPages())].filter(
    ([page, text]) => page !== 'CHANGELOG.md' && !text.includes('by `npm run docs` -->'),
  )
  const long = written.filter(([, text]) => text.trim().split(/\s+/).length > 10_000).map(([page]) => page)
  expect(long, 'Split the page by topic').toEqual([])
})

it('every docs page mentioned in the source code exists', async () => {
  const pages = await readPages()
  const named = /docs\/[\w/-]+\.md/g
  const lines = await linesLike('{src,functions,cdk}/**/*.{ts,tsx}', new RegExp(named.source))
  expect(lines).not.toEqual([])
  expect(
    lines.filter((line) => line.match(named)?.some((page) => !pages.has(page))),
    'Name an existing page',
  ).toEqual([])
})

it('docs/architecture.md lists exactly the folders that exist in the repository', async () => {
  const [, tables = ''] = (await read('docs/architecture.md')).split('## Where to change what')
  const listed = [...tables.matchAll(/^\| `([\w/-]+)` \|.*/gm)].flatMap(([row, folder]) => [
    folder,
    ...Array.from(row.matchAll(/`([\w/-]+)\/`/g), ([, subfolder]) => `${folder}/${subfolder}`),
  ])
  const found = new Set(['examples'])
  const files = '{cdk,docs,functions,src,test}/**/*.{ts,tsx,json,md,png}'
  for await (const file of glob(files, { cwd: ROOT, exclude: ['**/node_modules'] }))
    found.add(dirname(file)).add(dirname(file).split('/', 2).join('/'))
  // A test folder that mirrors a source folder does not have to be listed.
  const mirrors = (folder: string): boolean => {
    const [, path] = /^test\/(?:unit|integration)\/(.+)/.exec(folder) ?? []
    return path !== undefined && (found.has(`src/${path}`) || found.has(path))
  }
  expect(listed.toSorted(), 'Update the tables of folders in docs/architecture.md').toEqual(
    [...found].filter((folder) => !mirrors(folder)).sort(),
  )
})

it('every export in package.json is built from an existing source file', async () => {
  const entries = Object.keys(manifest.exports).filter((entry) => entry !== './package.json')
  const built = Object.entries(config.entry).map(([name]) => (name === 'index' ? '.' : `./${name}`))
  expect(entries.toSorted(), 'List the same entries in package.json and tsdown.config.ts').toEqual(built.toSorted())
  await expect(Promise.all(Object.values(config.entry).map(read))).resolves.toHaveLength(entries.length)
})

it.each(Object.keys(config.entry))('package.json exports the entry %s from its own built files', (name) => {
  expect(manifest.exports[name === 'index' ? '.' : `./${name}`]).toEqual({
    import: { types: `./dist/${name}.d.ts`, default: `./dist/${name}.js` },
    require: { types: `./dist/${name}.d.cts`, default: `./dist/${name}.cjs` },
  })
})

it('the changelog begins with the current version, or with the coming one', async () => {
  const [, version, date] = /^## \[(.+)\] - (.+)$/m.exec(await read('CHANGELOG.md')) ?? []
  expect(date, 'Begin with "## [1.2.3] - Unreleased", or with the date').toMatch(/^(Unreleased|\d{4}-\d\d-\d\d)$/)
  if (date !== 'Unreleased') expect(version, 'Add the section to CHANGELOG.md').toBe(manifest.version)
})

it('no page links to a numbered step of the changelog, whose number the next release reuses', async () => {
  expect(
    await linesLike('{*.md,docs/**/*.md,examples/README.md,examples/*/README.md}', /CHANGELOG\.md#\d+-[a-z]/),
    'Give the instruction in place, or link to the changelog as a whole',
  ).toEqual([])
})

it('package-lock.json contains no registry URLs', async () => {
  const places = (await read('package-lock.json')).matchAll(/"resolved": "(.*)"/g)
  expect(
    Array.from(places, ([, place]) => place),
    "Regenerate the lock file with this repository's .npmrc",
  ).toEqual(['test/support/sources', 'test/support/dynoxide'])
})

it('users install the package by name if package.json has a repository, and never before', async () => {
  const byName = /\b(?:npm|pnpm) (?:install|i|add)(?: [@\w/.-]+)* dynamodb-outbox\b|"dynamodb-outbox": "(?!file:)/
  const unpublished =
    /OUTBOX_PACKAGE|"dynamodb-outbox": "file:|until published|not (?:in|published to) the npm registry/
  const [wanted, wrong] = IS_PUBLISHED ? [byName, unpublished] : [unpublished, byName]
  const files = '{*.md,docs/**/*.md,examples/README.md,examples/*/{README.md,package.json},src/**/*.ts}'
  expect(await linesLike(files, wrong), 'Install the package in the same way as README does').toEqual([])
  expect(await read('README.md')).toMatch(wanted)
})

it('each SDK client of the deployment test has time limits', async () => {
  const clients = await linesLike('test/e2e/{deploy,fit}/*.ts', /new \w+Client\((?!.*TIME_LIMITS)/)
  // The deployed functions end with Lambda's timeout.
  expect(
    clients.filter((line) => !line.includes('-function.ts:')),
    'Pass TIME_LIMITS to the client',
  ).toEqual([])
})

it('no test sleeps for a hard-coded 100 ms or more', async () => {
  const fixedTime = /setTimeout\(\w+, *\d{3,}\)|(?<![.\w])(?:sleep|delay|setTimeout)\(\d{3,}\)/
  expect(
    await linesLike('test/**/*.ts', fixedTime),
    'Wait for the outcome with expect.poll, or use a virtual clock',
  ).toEqual([])
})

it('the shipped source contains no TODO, FIXME or similar marker', async () => {
  expect(
    await linesLike('{src,functions,cdk}/**/*.ts', /\b(?:TODO|FIXME|XXX)\b|not implemented/i),
    'Finish the work, or state the limit in the manual',
  ).toEqual([])
})

async function linesLike(files: string, pattern: RegExp): Promise<string[]> {
  const found: string[] = []
  for await (const file of glob(files, { cwd: ROOT })) {
    const lines = (await read(file)).split('\n')
    for (const [index, line] of lines.entries())
      if (pattern.test(line)) found.push(`${file}:${index + 1} ${line.trim()}`)
  }
  return found
}
