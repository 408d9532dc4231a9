import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { loadAdvice } from '../../../src/console/loader/loader.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { runCommand } from '../../support/command-line.ts'
import { type Files, openWorkspace } from '../../support/workspace.ts'

const source = (path: string): URL => new URL(`../../../src/${path}`, import.meta.url)

/** A consumer's file, with `start` as its start-up code and `wrapper` before each call of the consumer. */
const consumer = ({ start = '', wrapper = '' }): string => `
  import fs from 'node:fs'
  import { createConsumer, on } from '${source('consumer/index.ts')}'
  const shipping = createConsumer({ name: 'shipping', handlers: [on('order.placed', 'ship', () => {})] })
  ${start}
  export const handler = async (event, context) => {
    ${wrapper}
    return shipping(event, context)
  }`
const failTimes = (times: number): string => `
  const starts = new URL('starts', import.meta.url)
  fs.appendFileSync(starts, '.')
  if (fs.readFileSync(starts).length <= ${times}) throw new Error('no secret yet')`
/** Start-up code that listens on the same port at each start. */
const LISTEN = `
  const port = new URL('port', import.meta.url)
  const server = (await import('node:net')).createServer()
  server.listen(fs.existsSync(port) ? Number(fs.readFileSync(port)) : 0, '127.0.0.1')
  await (await import('node:events')).once(server, 'listening')
  fs.writeFileSync(port, String(server.address().port))`
const SEND = `for (const message of ['ready', null, { ready: true }, { error: 'x' }, { file: 1 }]) process.send(message)`
const READ_ARN = "context.invokedFunctionArn.split(':')"
const READ_RECORD = 'event.Records[0].messageId'
const EXPLAINED = /calls its function with an empty batch, and that call failed: .*'messageId'.*`event\.Records\[0\]`/s
const AWAIT_ADVICE = /to \.mts .* or set "type": "module"/
const DONE = 'ms): handled'

function open(files: Files, { hasTsx = true } = {}) {
  const workspace = openWorkspace(files)
  if (!hasTsx) rmSync(join(workspace.folder, 'node_modules'), { recursive: true })
  return { ...workspace, path: (file: string) => join(workspace.folder, file) }
}

/** Runs `dev` with an app that publishes one event. Returns a function that waits for a text, and returns all output. */
async function runDev(file: string): Promise<(text: string) => Promise<string>> {
  let printed = ''
  const print = (text: string): void => {
    printed += text
  }
  const app = `import { createOutbox } from '${source('index.ts')}'
    await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: 1 }] })`
  const command = [process.execPath, '--input-type=module', '-e', app]
  const page = new URL('file:///')
  const dev = await startDev({ files: [file], tables: {}, port: 0, command, print, page, explain: String })
  onTestFinished(dev.stop)
  return (text) => waitFor(() => printed.includes(text) && printed, { describe: () => `${text} in ${printed}` })
}

describe('`dev`', () => {
  it('runs a wrapper that reads the context, in a file that calls process.send', async () => {
    const { path } = open({ 'main.mjs': consumer({ start: SEND, wrapper: `${READ_ARN}; ${SEND}` }) })
    expect(await (await runDev(path('main.mjs')))(DONE)).not.toMatch(/Error|empty batch/)
  })

  it('explains the empty batch to a wrapper that reads the first record', async () => {
    const { path } = open({ 'main.mts': consumer({ wrapper: READ_RECORD }) }, { hasTsx: false })
    const printed = await (await runDev(path('main.mts')))('Save a source file')
    expect(printed).toMatch(EXPLAINED)
    expect(printed).not.toContain('tsx')
  })

  it('explains the empty batch to a wrapper that skips it', async () => {
    const { path } = open({ 'main.mjs': consumer({ wrapper: 'if (event.Records.length === 0) return' }) })
    expect(await (await runDev(path('main.mjs')))(DONE)).toContain('did not pass it on')
  })

  it.each([
    ['start-up code that throws once, with tsx', true, { start: failTimes(1) }],
    ['start-up code that throws twice, without tsx', false, { start: failTimes(2) }],
    ['start-up code that opens a port, and then throws once', false, { start: LISTEN + failTimes(1) }],
    ['a wrapper that throws once', false, { wrapper: failTimes(1) }],
  ])('recovers from %s', async (_, hasTsx, code) => {
    const { path } = open({ 'main.mjs': consumer(code) }, { hasTsx })
    const printed = await (await runDev(path('main.mjs')))(DONE)
    expect(printed).toContain('is started again after an error')
    expect(printed).not.toContain('tsconfig')
  })

  it('stops after three failed starts, and tries again when the file is saved', async () => {
    const code = consumer({ start: failTimes(3) })
    const { path, write } = open({ 'main.mjs': code }, { hasTsx: false })
    const until = await runDev(path('main.mjs'))
    const printed = await until('Save a source file to try again.')
    expect(printed).toMatch(/no secret yet \(at .*main\.mjs:\d+:\d+\)\nSave a source file/)
    expect(printed.match(/Error: no secret yet/g)).toHaveLength(1)
    expect(readFileSync(path('starts'), 'utf8')).toBe('...')
    write('main.mjs', `${code}\n`)
    await until(DONE)
  })

  it('says how to use a top-level await', async () => {
    const { path } = open({ 'package.json': {}, 'main.ts': 'await 1; export const handler = () => {}' })
    expect(await (await runDev(path('main.ts')))('Save a source file')).toMatch(AWAIT_ADVICE)
  })
})

describe('`map`', () => {
  const MAPPED = { code: 0, err: '', out: expect.stringContaining('shipping/ship') }

  it.each([
    ['has a wrapper that reads the context', { wrapper: READ_ARN }],
    ['calls process.send', { start: SEND }],
    ['removes process.send', { start: 'process.send = undefined' }],
    ['throws at its first start', { start: failTimes(1) }],
  ])('reads a file that %s', async (_, code) => {
    expect(await runCommand(['map', open({ 'main.mjs': consumer(code) }).path('main.mjs')])).toMatchObject(MAPPED)
  })

  it('starts a file three times without tsx', async () => {
    const { path } = open({ 'main.mjs': consumer({ start: failTimes(2) }) }, { hasTsx: false })
    expect(await runCommand(['map', path('main.mjs')])).toMatchObject(MAPPED)
  })

  it('says that a wrapper may have skipped the empty batch', async () => {
    const { path } = open({ 'main.mjs': consumer({ wrapper: 'if (event.Records.length === 0) return' }) })
    const { out, err } = await runCommand(['map', path('main.mjs')])
    expect((out + err).replaceAll(/\s+/g, ' ')).toContain('does not pass an empty batch on')
  })

  it('works with the variable that `node --watch` sets', async () => {
    const { node } = open({ 'main.mjs': consumer({}) })
    const args = [join(import.meta.dirname, '../../../src/cli/bin.ts'), 'map', 'main.mjs']
    expect((await node(args, '.', { WATCH_REPORT_DEPENDENCIES: '1' })).stdout).toContain('shipping/ship')
  })

  it('explains the empty batch to a wrapper that reads the first record', async () => {
    const { path } = open({ 'main.mjs': consumer({ wrapper: READ_RECORD }) }, { hasTsx: false })
    const { code, err } = await runCommand(['map', path('main.mjs')])
    expect(code).toBe(2)
    expect(err.replaceAll(/\s+/g, ' ')).toMatch(EXPLAINED)
    expect(err).not.toContain('could not be loaded')
  })
})

describe('a top-level await in CommonJS', () => {
  const COMMONJS = { 'package.json': { type: 'commonjs' } }

  it.each<[string, boolean, string, Files]>([
    ['map', true, 'main.ts', { 'main.ts': 'await 1; export {}' }],
    ['map', true, 'main.mts', { 'main.mts': "import './secret.ts'", 'secret.ts': 'await 1; export {}' }],
    ['map', false, 'main.js', { ...COMMONJS, 'main.js': "import 'node:fs'; await 1" }],
    ['map', false, 'main.ts', { ...COMMONJS, 'main.ts': 'export const secret = await 1' }],
    ['template', false, 'main.cjs', { 'main.cjs': 'await 1' }],
    ['template', false, 'main.cjs', { 'main.cjs': "require('./secret.mjs')", 'secret.mjs': 'await 1' }],
    ['template --edit', true, 'edit.ts', { 'edit.ts': 'await 1; export default () => {}' }],
  ])('gets advice from `%s` (tsx: %s, file: %s)', async (command, hasTsx, file, files) => {
    const { path } = open({ 'package.json': {}, ...files }, { hasTsx })
    const out = command === 'map' ? [] : ['--out', path('out')]
    const { err } = await runCommand([...command.split(' '), path(file), ...out])
    expect(err.replaceAll(/\s+/g, ' ')).toMatch(AWAIT_ADVICE)
    expect(err).not.toContain('variables')
  })
})

it('`template --edit` ignores what the edit passes to process.send', async () => {
  const { path } = open({ 'edit.mjs': `export default () => { ${SEND}; process.exit(3) }` })
  const { err } = await runCommand(['template', '--edit', path('edit.mjs'), '--out', path('out')])
  expect(err.replaceAll(/\s+/g, ' ')).toContain('exit code 3 before the edit had finished')
})

it('a CommonJS file with `import` gets the advice to install tsx only if it is TypeScript', () => {
  const { path } = open({ 'main.ts': '', 'main.js': '' }, { hasTsx: false })
  const advice = (file: string): string => loadAdvice(path(file), 'Cannot use import statement outside a module').join()
  expect(advice('main.ts')).toContain('tsx')
  expect(advice('main.js')).not.toContain('tsx')
})
