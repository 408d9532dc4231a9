import { execFile } from 'node:child_process'
import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'

const root = join(import.meta.dirname, '../..')

const AWS = /values of the AWS SDK only/
const CLOCK = /from the Clock/

const uses = (name: string, file: string) => `import { ${name} } from '${file}'\nexport const used = ${name}`

/**
 * Files that the rules in `.ci/lint` and `biome.json` must reject, each with the expected lint message and its source
 * code.
 */
const BAD: Readonly<Record<string, readonly [says: RegExp, code: string]>> = {
  'src/consumer/aws-value.ts': [
    AWS,
    `import { SQSClient } from '@aws-sdk/client-sqs'\nexport const c = new SQSClient()`,
  ],
  'src/consumer/aws-all.ts': [AWS, `import * as sqs from '@aws-sdk/client-sqs'\nexport const c = new sqs.SQSClient()`],
  'src/consumer/aws-re-export.ts': [AWS, `export { SQSClient } from '@aws-sdk/client-sqs'`],
  'src/consumer/aws-dynamic-import.ts': [AWS, `export const load = () => import('@aws-sdk/client-sqs')`],
  'src/outbox/clock-now.ts': [CLOCK, 'export const read = () => Date.now()'],
  'src/outbox/clock-date.ts': [CLOCK, 'export const read = () => new Date()'],
  'src/outbox/clock-random.ts': [CLOCK, 'export const read = () => Math.random()'],
  'src/outbox/clock-uuid.ts': [CLOCK, 'export const read = () => crypto.randomUUID()'],
  'src/outbox/clock-timer.ts': [CLOCK, 'export const read = () => setTimeout(() => {}, 5)'],
  'src/outbox/import-meta.ts': [/only import\.meta\.dirname/, 'export const here = () => import.meta.url'],
  'src/outbox/top-level-await.ts': [
    /await outside a function/,
    `export const page = await fetch('https://example.com')`,
  ],
  'src/outbox/module-state.ts': [/state in a module/, 'let counter = 0\nexport const next = () => ++counter'],
  'src/outbox/instanceof.ts': [
    /instead of instanceof/,
    `import { OutboxError } from '../errors.ts'\nexport const own = (e: unknown) => e instanceof OutboxError`,
  ],
  'src/outbox/cast.ts': [/double assertion hides/, 'export const cast = (x: object) => x as unknown as string'],
  'src/ops/ledger-write.ts': [/composes writes/, uses('transact', '../ledger/store/dynamo-transactions.ts')],
  'src/ops/show/ledger-transition.ts': [/composes writes/, uses('toClosed', '../../ledger/claim/transitions.ts')],
  'src/ops/ledger-letter.ts': [/composes writes/, uses('toMessageStored', '../ledger/store/letter-parts.ts')],
  'src/ops/ledger-never.ts': [/stored format/, uses('NEVER_DUE', '../ledger/format/ledger-row.ts')],
  'src/ops/ledger-expiry.ts': [/stored format/, uses('NEVER_EXPIRES', '../ledger/format/ledger-row.ts')],
  'src/ops/ledger-key.ts': [/stored format/, uses('holdKey', '../ledger/format/items.ts')],
  'src/ops/entry.ts': [/never an index file/, uses('on', '../consumer/index.ts')],
  'examples/one/app.ts': [/only its own files/, uses('on', '../other/app.ts')],
  'examples/one/functions/pay.ts': [/only its own files/, uses('on', '../../../src/handler/define/handler.ts')],
}

/** Files that resemble those in `BAD`, but that the linter must accept. */
const GOOD: Readonly<Record<string, string>> = {
  'src/event/identity.ts': `import { OutboxError } from '../errors.ts'\nexport const a = () => new OutboxError()`,
  'src/destination/publishers/sqs-publisher.ts': `import { SQSClient } from '@aws-sdk/client-sqs'\nexport const c = () => new SQSClient()`,
  'src/consumer/client-type.ts': `import type { SQSClient } from '@aws-sdk/client-sqs'\nexport type Client = SQSClient`,
  'src/base/clock.ts': 'export const systemClock = { now: Date.now, random: Math.random }',
  'src/consumer/awaits.ts': `
    export async function wait(what: Promise<void>, at: number): Promise<Date> {
      let waited = new Date(at)
      await what
      if (waited.getTime() > 5) waited = new Date(5)
      return waited
    }`,
  'src/ledger/dead-letters/letters.ts': uses('NEVER', '../format/ledger-row.ts'),
  'src/ops/ledger-type.ts': `import type { LedgerKey } from '../ledger/format/ledger-row.ts'\nexport type Key = LedgerKey`,
  'examples/one/functions/ship.ts': uses('ship', '../src/ship.ts'),
  'src/relay/index.ts': `export { c } from './sqs-publisher.ts'`,
}

/** Supporting files for the lint fixtures to import. */
const MORE = {
  'src/base/errors.ts': 'export class OutboxError extends Error {}',
}

type Diagnostic = { readonly message: string; readonly location: { readonly path: string } }
let folder: string
let diagnostics: readonly Diagnostic[]
const messagesOf = (path: string) =>
  diagnostics.filter(({ location }) => location.path === path).map(({ message }) => message)

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'outbox-lint-'))
  for (const name of ['biome.json', 'package.json', '.ci/lint'])
    await cp(join(root, name), join(folder, name), { recursive: true })
  const bad = Object.entries(BAD).map(([path, [, code]]) => [path, code] as const)
  for (const [path, code] of [...bad, ...Object.entries({ ...GOOD, ...MORE })]) {
    await mkdir(dirname(join(folder, path)), { recursive: true })
    await writeFile(join(folder, path), `${code}\n`)
  }
  const biome = join(root, 'node_modules/@biomejs/biome/bin/biome')
  const args = [biome, 'lint', '--reporter=json', '--max-diagnostics=none', '--vcs-enabled=false', '.']
  // Biome exits with 1 when it finds something.
  const output = await new Promise<string>((resolve) => {
    execFile(process.execPath, args, { cwd: folder, maxBuffer: 1 << 26 }, (_, stdout) => resolve(stdout))
  })
  diagnostics = JSON.parse(output).diagnostics
})
afterAll(() => rm(folder, { recursive: true, force: true }))

it.each(Object.entries(BAD))("the project's lint rules reject the bad sample file %s", (path, [says]) => {
  expect(messagesOf(path)).toContainEqual(expect.stringMatching(says))
})

it.each(Object.keys(GOOD))("the project's lint rules accept the good sample file %s", (path) => {
  expect(messagesOf(path)).toEqual([])
})
