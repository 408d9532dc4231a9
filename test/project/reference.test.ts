import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { buildReference } from '../../.ci/docs/build-reference.ts'
import { ENTRY_PAGES, importName } from '../../.ci/docs/entry-pages.ts'
import { ACTIONS } from '../../cdk/grants.ts'
import { METRICS } from '../../src/base/telemetry.ts'
import { runCommand } from '../support/command-line.ts'
import { readPages } from '../support/project/pages.ts'

const ROOT = join(import.meta.dirname, '../..')
const COMMANDS = 'docs/reference/commands.md'

let built: ReadonlyMap<string, string>
/** The text of all generated reference pages, except that of the CLI. */
let renewed: string
let sources = ''
beforeAll(async () => {
  built = buildReference()
  renewed = [...built].flatMap(([path, text]) => (path === COMMANDS ? [] : text)).join('\n')
  for await (const file of glob('{src,functions,cdk}/**/*.ts', { cwd: ROOT, exclude: ['src/console'] }))
    sources += await readFile(join(ROOT, file), 'utf8')
})

const sectionOf = (name: string) => renewed.split(/^#+ /m).find((part) => part.startsWith(`${name}\n`))
const found = (text: string, pattern: RegExp): string[] => Array.from(text.matchAll(pattern), ([, part = '']) => part)

/** The types that most users write or read. */
const MAIN_TYPES = [
  ...['NewEvent', 'Outbox', 'Transaction', 'TransactOptions', 'Route', 'Backoff', 'HandlerContext', 'OutboxSystem'],
  ...['Selection', 'LocalQueueOptions', 'ConsumerAlarmOptions', 'OutboxAlarmOptions', 'OutboxRoute'],
]

it('the generated API reference is up to date', async () => {
  const pages = await readPages()
  for (const [path, text] of built) expect(pages.get(path), `Run \`npm run docs\` for ${path}`).toBe(text)
})

it('the CLI reference has every flag and example that a command prints for --help', async () => {
  const names = found((await runCommand(['--help'])).out, /^ {2}(?!help)([a-z][a-z-]+) /gm)
  expect(names).toContain('redrive')
  const sections = built.get(COMMANDS)?.split('### dynamodb-outbox ') ?? []

  for (const name of names) {
    const section = sections.find((text) => text.startsWith(`${name}\n`))
    const { out } = await runCommand([name, '--help'])

    for (const flag of found(out, /^ {2}(--[\w-]+)/gm)) expect(section).toMatch(new RegExp(`\`${flag}[ \`]`))
    expect(found(section ?? '', /^npx (.+)/gm)).toEqual(found(out, /\$ (.+)/g))
  }
})

it('every option, and every property of the main types, has a doc comment', () => {
  expect(renewed.match(/^.*\| +(?:required )?\| +\|$/gm) ?? [], 'Add a doc comment in the source').toEqual([])
  for (const name of MAIN_TYPES)
    expect(sectionOf(name)?.match(/^.*\| +\|$/gm), `Add a doc comment to each property of ${name}`).toBeNull()
})

it('the API reference includes return types and metric names', () => {
  expect(sectionOf('createConsumer')).toContain('createConsumer(options: ConsumerOptions): Consumer')
  expect(sectionOf('Outbox')).toMatch(/`collect`.*Promise<TransactResult & \{ result: Result \}>/)
  for (const { name } of Object.values(METRICS)) expect(sectionOf('Metrics')).toContain(`| \`${name}\` |`)
})

it('each API reference page documents the main exports first', () => {
  for (const { file } of ENTRY_PAGES) {
    const page = built.get(`docs/reference/${file}`) ?? ''
    const first = found(page.split('\n## ')[0] ?? '', /^\| \[(\w+)\]/gm)
    expect(first.length, file).toBeGreaterThan(1)
    expect(found(page, /^### (\w+)/gm).slice(0, first.length), file).toEqual(first)
  }
})

it('every main function and construct has an @example', () => {
  const main = ENTRY_PAGES.flatMap(({ first }) => first.map(([name]) => name))
  const callable = main.filter((name) => /^[a-z]/.test(name) || sources.includes(`export class ${name} `))
  expect(callable.length).toBeGreaterThan(20)
  for (const name of callable)
    expect(sectionOf(name), `Add an @example that imports ${name}`).toMatch(new RegExp(`^import .*\\b${name}\\b`, 'm'))
})

it.each(['transact', 'commit', 'addConsumer', 'runHandler'])(
  'the method %s has an @example in the API reference',
  (name) => {
    expect(
      found(renewed, /^Example of `(\w+)`:\n\n```typescript$/gm),
      "Add an @example to the method's doc comment",
    ).toContain(name)
  },
)

it('every entry point of the package is imported by at least one @example', () => {
  const imported = found(renewed, /^import .* from '(.*)'$/gm)
  for (const entry of ENTRY_PAGES.flatMap(({ entries }) => entries))
    expect(imported, 'Add an @example that imports this entry').toContain(importName(entry))
})

it('the API reference lists required options first', () => {
  const tables = found(renewed, /^\| option \|.*\n.*\n((?:\|.*\n)+)/gm)
  expect(tables.length).toBeGreaterThan(20)
  for (const table of tables) {
    const isOptional = table.split('\n').map((row) => !row.includes('| required |'))
    expect(isOptional, table).toEqual(isOptional.toSorted())
  }
})

it('the API reference documents every package type used in a signature or table', () => {
  const signatures = found(renewed, /^```typescript\n(?!import )(.*?)^```$/gms).map((code) =>
    code.replace(/\/\/.*/g, ''),
  )
  const cells = found(renewed, /^\| `[^|]*\| \[?`(.*?)`/gm)
  const named = new Set(found([...signatures, ...cells].join().replace(/'.*?'/g, ''), /\b([A-Z]\w+)\b(?!\??:)/g))
  const declared = new Set(found(sources, /^(?:export )?(?:type|(?:abstract )?class) (\w+)/gm))
  const parameters = found(signatures.join() + cells.join(), /(?:<|\[|, )(?:const )?([A-Z]\w*)(?= extends| in| =|>\()/g)
  // Options and props types need no section of their own, because a table below the signature documents them.
  const options = found(signatures.join(), /(\w+(?:Options|Props))\b/g)
  const described = new Set([...found(renewed, /^### (\w+)/gm), ...options, ...parameters, 'ErrorCode', 'MetricKey'])
  // `Metric` in the reference is the CDK's class, not this package's type of the same name.
  named.delete('Metric')
  expect(named).toContain('Backoff')
  expect(
    [...named].filter((name) => declared.has(name) && !described.has(name)),
    'Export the type, or mark the member that uses it as @hidden',
  ).toEqual([])
})

it('no name is deprecated', () => {
  expect(sources.match(/@deprecated.*/g), 'Remove the name, and give the upgrade step in CHANGELOG.md').toBeNull()
})

it('the permissions page lists every IAM action that the constructs grant, except for KMS', async () => {
  const page = (await readPages()).get('docs/reference/permissions.md') ?? ''
  // For a key, the page names only the actions that a role needs. The constructs also grant those that the CDK does.
  const actions = Object.values(ACTIONS)
    .flat()
    .filter((action) => !action.startsWith('kms:'))
  expect(
    actions.filter((action) => !page.includes(`\`${action}\``)),
    'Add the action to docs/reference/permissions.md',
  ).toEqual([])
})

it('the API reference mentions no internal types or commit hashes', () => {
  expect(
    renewed.match(/\b(?:Internal[A-Z]\w+|CommitRequest|ClaimRequest)\b/g),
    'Mark the member that uses this type as @hidden',
  ).toBeNull()
  expect([...built.values()].join().match(/\bcommit `?[0-9a-f]{7}\b/g), 'Name the version instead').toBeNull()
})
