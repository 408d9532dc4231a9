import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'

/* Runs each command that loads a file from the root of a monorepo. A consumer's name shows which files its imports have found. */

const cwd = 'monorepo'
const tsconfig = (compilerOptions: object, more = {}): string => JSON.stringify({ compilerOptions, ...more })
const named = (name: string): string => `export const name: string = '${name}'`
const consumer = (code: string, name: string): string => `import { createConsumer, on } from 'dynamodb-outbox/consumer'
  ${code}
  export const options = { name: ${name}, handlers: [on('sent', 'note', () => {})] }
  export const handler = createConsumer(options)
  console.log('loaded', options.name)`

const FILES = {
  'tsconfig.json': tsconfig({ paths: { '@root/*': ['./lib/*'], '~/*': ['./lib/*'] } }),
  'lib/name.ts': named('root'),
  'lib/index.ts': "export { name } from '~/name'",

  // The alias `~` has another meaning in each of three packages.
  'mail/tsconfig.json': tsconfig({ paths: { '~/*': ['./generated/*', './src/*'] } }),
  'mail/src/name.ts': named('mail'),
  'mail/src/main.ts': consumer(
    `import { name } from '~/name.js'
     import { name as shared } from '../../shared'
     import { name as root } from '@root/index'`,
    "[name, shared, root].join('-')",
  ),
  'shared/tsconfig.json': `\uFEFF// Saved on Windows\r\n${tsconfig({ paths: { '~/*': ['./*'] } })}`,
  'shared/name.ts': named('shared'),
  'shared/index.ts': "export { name } from '~/name'",

  // As in Nx, the tsconfig.json includes no file itself. Parameter decorators need `experimentalDecorators`.
  'my billing/base.json': tsconfig({ baseUrl: '.', experimentalDecorators: true }),
  'my billing/tsconfig.json': tsconfig({}, { extends: './base.json', include: [] }),
  'my billing/src/name/index.ts': named('billing'),
  'my billing/src/main.ts': consumer(
    `import { name } from 'src/name'
     const inject = () => {}
     class Service { constructor(@inject readonly name: string) {} }`,
    'new Service(name).name',
  ),

  'old/tsconfig.json': tsconfig({}, { extends: 'not-installed' }),
  'old/main.ts': consumer("import { name } from '~/name'", "'old-' + name"),
}
const ENTRIES = ['mail/src/main.ts', 'my billing/src/main.ts', 'old/main.ts']
const NAMES = ['mail-shared-root', 'billing', 'old-root']

const run = (...args: string[]): string => execFileSync('dynamodb-outbox', args, { cwd, encoding: 'utf8' })

async function main(): Promise<void> {
  for (const [path, text] of Object.entries({ ...FILES, 'package.json': readFileSync('package.json') })) {
    mkdirSync(join(cwd, dirname(path)), { recursive: true })
    writeFileSync(join(cwd, path), text)
  }
  const { consumers } = JSON.parse(run('template', ...ENTRIES, '--out', 'infra', '--json'))
  assert.deepEqual(new Set(consumers.map(({ name }: { name: string }) => name)), new Set(NAMES))

  const args = ['dev', ...ENTRIES, '--port', '0']
  const dev = spawn('dynamodb-outbox', args, { cwd, stdio: ['ignore', 'pipe', 'inherit'], timeout: 120_000 })
  const missing = new Set(NAMES.map((name) => `loaded ${name}`))
  for await (const line of createInterface(dev.stdout)) {
    process.stdout.write(`${line}\n`)
    if (missing.delete(line) && missing.size === 0) dev.kill()
  }
  assert.deepEqual([...missing], [])

  rmSync(join(cwd, 'tsconfig.json'))
  assert.match(run('map', 'my billing/src/main.ts', '--json'), /"billing/)
}

void main()
