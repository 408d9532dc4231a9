import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { buildReference } from '../../.ci/docs/build-reference.ts'
import { ENTRY_PAGES } from '../../.ci/docs/entry-pages.ts'
import { ACTIONS } from '../../cdk/grants.ts'
import { METRICS } from '../../src/base/telemetry.ts'
import { readPages } from '../support/pages.ts'

const ROOT = join(import.meta.dirname, '../..')
const DEPRECATED = 'docs/reference/deprecated.md'

let built: ReadonlyMap<string, string>
/** All pages except the one of deprecated names. */
let renewed: string
let sources = ''
beforeAll(async () => {
  built = buildReference()
  renewed = [...built].flatMap(([path, text]) => (path === DEPRECATED ? [] : text)).join('\n')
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

it('the reference is up to date', async () => {
  const pages = await readPages()
  for (const [path, text] of built) expect(pages.get(path), `Run \`npm run docs\` for ${path}`).toBe(text)
})

it('each option, and each member of the main types, has a comment', () => {
  expect(renewed.match(/^.*\| +(?:required )?\| +\|$/gm) ?? []).toEqual([])
  for (const name of MAIN_TYPES) expect(sectionOf(name)?.match(/^.*\| +\|$/gm), name).toBeNull()
})

it('the reference has signatures with return types, and all metrics', () => {
  expect(sectionOf('createConsumer')).toContain('createConsumer(options: ConsumerOptions): Consumer')
  expect(sectionOf('Outbox')).toMatch(/`collect`.*Promise<TransactResult & \{ result: Result \}>/)
  for (const { name } of Object.values(METRICS)) expect(sectionOf('Metrics')).toContain(`| \`${name}\` |`)
})

it('the page of an entry begins with the names that most users need, in the order of its table', () => {
  for (const { file } of ENTRY_PAGES) {
    const page = built.get(`docs/reference/${file}`) ?? ''
    const first = found(page.split('\n## ')[0] ?? '', /^\| \[(\w+)\]/gm)
    expect(first.length, file).toBeGreaterThan(1)
    expect(found(page, /^### (\w+)/gm).slice(0, first.length), file).toEqual(first)
  }
})

it('each type of this package that a signature or a table names is described', () => {
  const signatures = found(renewed, /^```typescript\n(.*?)^```$/gms).map((code) => code.replace(/\/\/.*/g, ''))
  const cells = found(renewed, /^\| `[^|]*\| \[?`(.*?)`/gm)
  const named = new Set(found([...signatures, ...cells].join().replace(/'.*?'/g, ''), /\b([A-Z]\w+)\b(?!\??:)/g))
  const declared = new Set(found(sources, /^(?:export )?(?:type|(?:abstract )?class) (\w+)/gm))
  const parameters = found(signatures.join() + cells.join(), /(?:<|\[|, )(?:const )?([A-Z]\w*)(?= extends| in| =|>\()/g)
  // The table below a function describes its options.
  const options = found(signatures.join(), /(\w+(?:Options|Props))\b/g)
  const described = new Set([...found(renewed, /^### (\w+)/gm), ...options, ...parameters, 'ErrorCode', 'MetricKey'])
  // This one is the CDK's. The package has another type of that name.
  named.delete('Metric')
  expect(named).toContain('Backoff')
  expect([...named].filter((name) => declared.has(name) && !described.has(name))).toEqual([])
})

it('the reference leaves out deprecated functions, constants and members', () => {
  // Only the outcome of a redrive has a `note` that is not deprecated.
  const others = renewed.replace('| `note?` | `string` | Why it was kept. |', '')
  expect(
    others.match(
      /runPullWorker|redriveMessages|RELAY_FILTER|PlainDestination|Pulling|FormerMembers|^\| `(?:pull|note)\??` /gm,
    ),
  ).toBeNull()
})

it('deprecated functions, types, members and overloads have a page that says what to use instead', () => {
  const page = built.get(DEPRECATED)
  expect(page).toContain('| `runPullWorker` | Use [`runWorker`](worker.md#runworker)')
  expect(page).toContain('| `pullSources` in `OutboxSystem` | Use `workerSources`. |')
  for (const name of ['Puller', 'RELAY_FILTER', 'bury', 'token', 'allowed']) expect(page).toContain(`| \`${name}\` `)
})

it('the page of permissions names each action that the constructs grant', async () => {
  const page = (await readPages()).get('docs/reference/permissions.md') ?? ''
  // It has only a sentence about keys.
  const actions = Object.values(ACTIONS)
    .flat()
    .filter((action) => !action.startsWith('kms:'))
  expect(actions.filter((action) => !page.includes(`\`${action}\``))).toEqual([])
})

it("the reference names none of the package's inner types, and no commit", () => {
  expect(renewed.match(/\b(?:Internal[A-Z]\w+|CommitRequest|ClaimRequest)\b/g)).toBeNull()
  expect([...built.values()].join().match(/\bcommit `?[0-9a-f]{7}\b/g)).toBeNull()
})
