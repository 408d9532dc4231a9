import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { splitArguments } from '../../../src/cli/commands/dev.ts'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { watchSources } from '../../../src/console/dev/watch-sources.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { sampleOf } from '../../model/runs.ts'

const folder = mkdtempSync(join(tmpdir(), 'dev-'))
afterAll(() => rmSync(folder, { recursive: true }))
const [entry, app, called] = [join(folder, 'handler.mjs'), join(folder, 'app.mjs'), join(folder, 'called')]
const source = (path: string) => `'${new URL(`../../../src/${path}`, import.meta.url)}'`

writeFileSync(
  app,
  `import { createOutbox } from ${source('index.ts')}
   await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: 1 }] })`,
)
const PRODUCER = `import { writeFileSync } from 'node:fs'
  export const handler = () => writeFileSync(${JSON.stringify(called)}, '')`
const consumer = (handle: string) => `import { createConsumer, on } from ${source('consumer/index.ts')}
  const ship = on('order.placed', 'ship', ${handle}, { maxAttempts: 2, backoff: { firstSeconds: 1 } })
  export const handler = createConsumer({ name: 'shipping', handlers: [ship] })`
const SAVE = `(_, { commit }) => commit([{ Put: { TableName: 'shipments', Item: { id: '1' } } }])`
const FAIL = `() => { throw new Error('full') }`
const FAIL_AS_CLASS = `() => { console.log('own line'); throw new (class OutOfStock extends Error {})('no tea') }`
const FAIL_ONCE = `(_, { attempt }) => { if (attempt === 1) throw new Error('full') }`
const FAIL_LATER = `() => void setTimeout(() => { throw new Error('late') }, 300)`
const FAIL_AFTER_COMMIT = `async (_, { commit }) => { await commit([]); throw new Error('late') }`

const MISTAKES = [
  [
    'the file is a producer, not a consumer',
    PRODUCER,
    'This file creates no consumer, so its handler is not called. Name',
  ],
  [
    'the file imports from the wrong entry point',
    consumer(FAIL).replace('consumer/index', 'index'),
    'Import createConsumer, on and permanentError',
  ],
  ['an event type is misspelled', consumer(FAIL).replace('placed', 'palced'), 'No handler takes the type order.placed'],
  ['a table is missing', consumer(SAVE), '\nA table is missing. Start this command with --table'],
  [
    'the ledger has the name of a deployed table',
    consumer(FAIL)
      .replace('on }', 'createLedger, on }')
      .replace('[ship]', "[ship], ledger: createLedger({ tableName: 'deployed' })"),
    '`process.env.LEDGER_TABLE ?? <name>` for the ledger',
  ],
  ['a handler lacks an await', consumer(FAIL_LATER), 'Is an await missing in your handler?'],
  [
    'a handler crashes the process',
    consumer('() => process.exit(3)'),
    'ms): retrying after a minute, its process crashed',
  ],
  ['the last attempt fails', consumer(FAIL), 'ms): dead, gave up after 2 attempts: Error: full'],
  [
    'a handler throws a custom error class',
    consumer(FAIL_AS_CLASS),
    'gave up after 2 attempts: Error: no tea\n  thrown as OutOfStock\n',
  ],
  ['a retry succeeds', consumer(FAIL_ONCE), 'ms): handled\n'],
  ['a handler throws after ctx.commit', consumer(FAIL_AFTER_COMMIT), 'handled, but it threw after ctx.commit'],
] as const

it.each(sampleOf(MISTAKES, 3))('`dev` prints a clear message when %s', async (_, code, message) => {
  writeFileSync(entry, code)
  const printed: string[] = []
  const print = (text: string): void => void printed.push(text)
  const [page, command] = [new URL('file:///'), [process.execPath, app]]
  const dev = await startDev({ files: [entry], tables: {}, port: 0, command, print, page, explain: String })
  const describe = (): string => `${message} in ${printed.join('')}`
  try {
    await waitFor(() => printed.join('').includes(message), { describe })
  } finally {
    await dev.stop()
  }
  expect(existsSync(called)).toBe(false)
  // `dev` prints each failure as plain text and hides the duplicate JSON log line. The handler's own output is kept.
  expect(printed.join('')).not.toMatch(/"handler failed"|"event became a dead letter"|no attempt is used up/)
  expect(printed.join('').includes('own line')).toBe(code.includes('own line'))
})

it('`dev` cancels a pending code reload when its file watcher is stopped', async () => {
  const clock = createManualClock()
  const { stop } = watchSources(folder, clock, expect.fail, () => {})
  await waitFor(() => clock.sleepers() > 0 || writeFileSync(entry, ''))
  await stop()
  expect(clock.sleepers()).toBe(0)
})

it.each([
  [
    'takes several file arguments as consumer files',
    'src/base/pool.ts src/base/chunks.ts',
    ['src/base/pool.ts', 'src/base/chunks.ts'],
    [],
  ],
  [
    'counts two paths to the same consumer file as one file',
    'src/base/pool.ts ./src/base/pool.ts',
    ['./src/base/pool.ts'],
    [],
  ],
  [
    "takes a file after `--` as the app's command",
    'src/base/pool.ts -- src/base/chunks.ts',
    ['src/base/pool.ts'],
    ['src/base/chunks.ts'],
  ],
  [
    "finds the app's command after the consumer files even without `--`",
    'src/base/pool.ts src/base/chunks.ts node app.js',
    ['src/base/pool.ts', 'src/base/chunks.ts'],
    ['node', 'app.js'],
  ],
  [
    "keeps a second `--` as part of the app's command",
    'src/base/pool.ts -- npm start -- x.ts',
    ['src/base/pool.ts'],
    ['npm', 'start', '--', 'x.ts'],
  ],
])('`dev` %s', (_, line, files, command) => {
  expect(splitArguments(line.replace(' --', '').split(' '), ['dev', ...line.split(' ')])).toEqual({ files, command })
})

it.each([
  ['plain', '', 0o644],
  ['executable', '', 0o755],
  ['script', '#!/usr/bin/env node\n', 0o755],
])('`dev` takes a consumer file without an extension after the dashes: %s', (name, shebang, mode) => {
  const file = join(folder, name)
  writeFileSync(file, shebang + consumer(SAVE), { mode })
  expect(splitArguments([file], ['--', file])).toEqual({ files: [file], command: [] })
})

it.each([
  ['start.sh', 'node app.js'],
  ['start', '#!/bin/sh\nnode app.js'],
  ['server', '\x7fELF\0'],
  ['node_modules/.bin/tsx', '#!/usr/bin/env node\n'],
])("`dev -- ./%s` says that the consumer's file is missing", (name, content) => {
  const file = join(folder, name)
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(file, content, { mode: 0o755 })
  expect(() => splitArguments([file], ['--', file])).toThrow("The consumer's file is missing")
})
