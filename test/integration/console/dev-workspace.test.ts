import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createDevCode } from '../../../src/console/dev/dev-code.ts'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { CONSUMER_MARK } from '../../../src/deployment/settings.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { openWorkspace, SOURCES, tsconfig } from '../../support/workspace.ts'

const source = (path: string): string => JSON.stringify(join(import.meta.dirname, '../../../src', path))
const IMPORTS = `import { createConsumer, on } from ${source('consumer/index.ts')}`

function openFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'dev-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const write = (path: string, text: string): string => {
    mkdirSync(join(folder, path, '..'), { recursive: true })
    writeFileSync(join(folder, path), text)
    return join(folder, path)
  }
  return { folder, write }
}

async function start(file: string, command: readonly string[] = []) {
  let printed = ''
  const print = (text: string): void => {
    printed += text
  }
  const dev = await startDev({
    files: [file],
    tables: {},
    port: 0,
    command,
    print,
    page: new URL('file:///'),
    explain: String,
  })
  onTestFinished(dev.stop)
  const until = (isThere: (text: string) => boolean) =>
    waitFor(() => isThere(printed) && printed, { describe: () => printed })
  return { dev, until }
}

it('`dev` reloads a workspace package whose dist folder was deleted and rebuilt', async () => {
  const { folder, write } = openFolder()
  write('packages/rules/package.json', '{ "name": "rules", "type": "module", "exports": "./dist/index.js" }')
  write('packages/rules/dist/index.js', 'export const limit = }')
  const handler = `${IMPORTS}
    import { limit } from 'rules'
    console.log('limit', limit)
    export const handler = createConsumer({ name: 'desk', handlers: [on('t', 'h', () => {})] })`
  const file = write('apps/desk/handler.mjs', handler)
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(join(folder, 'packages/rules'), join(folder, 'node_modules/rules'))
  const { until } = await start(file)
  await until((text) => text.includes('handler: Unexpected token'))
  write('packages/rules/dist/index.js', 'export const limit = 1')
  await until((text) => text.includes('limit 1'))
  rmSync(join(folder, 'packages/rules/dist'), { recursive: true })
  await until((text) => text.includes(': Cannot find module'))
  write('packages/rules/dist/index.js', 'export const limit = 2')
  await until((text) => text.includes('limit 2'))
})

it.each([
  ['advises compiling a TypeScript file first', 'src/main.ts', true],
  ['gives no advice to compile a JavaScript file', 'dist/main.js', false],
])('if tsconfig sets emitDecoratorMetadata, `dev` %s', async (_, path, advises) => {
  const { write } = openFolder()
  write('tsconfig.base.json', '{ "compilerOptions": { "emitDecoratorMetadata": true } }')
  write('mail/tsconfig.json', '{ "extends": "../tsconfig.base.json" }')
  const { until } = await start(write(`mail/${path}`, 'console.log("started")'))
  expect((await until((text) => text.includes('started'))).includes('on the compiled .js file')).toBe(advises)
})

it('`dev` attributes log output to the right event when handlers run concurrently', async () => {
  const { folder, write } = openFolder()
  const handler = `${IMPORTS}
    import { appendFileSync, readFileSync } from 'node:fs'
    import { waitFor } from ${source('testing/wait.ts')}
    const calls = ${JSON.stringify(join(folder, 'calls'))}
    const send = on('t', 'send', async ({ id }) => {
      appendFileSync(calls, '.')
      await waitFor(() => readFileSync(calls).length >= 50)
      console.log('sent', id, process.pid)
    })
    export const handler = createConsumer({ name: 'mail', handlers: [send] })`
  const app = `import { createOutbox } from ${source('index.ts')}
    for (const _ of [1, 2]) await createOutbox().transact({ events: Array(60).fill({ source: 's', type: 't', data: 1 }) })`
  const { dev, until } = await start(write('mail.mjs', handler), [process.execPath, write('app.mjs', app)])
  const printed = await until((text) => text.match(/: handled$/gm)?.length === 120)
  const sent = [...printed.matchAll(/^sent (\S+) (\d+)$/gm)]
  expect(new Set(sent.map(([, , pid]) => pid)).size).toBe(5)
  for (const [line, id] of sent.slice(0, 3)) {
    const [address = '', token] = dev.url(`/api/event?id=${id}`).split('#')
    const answer = await fetch(address, { headers: { authorization: `Bearer ${token}` } })
    const outputs = JSON.stringify(await answer.json()).match(/"output":"[^"]+"/g)
    expect(new Set(outputs)).toEqual(new Set([`"output":"${line}\\n"`]))
  }
})

it("`dev` falls back to the syntax of the consumer's package, decides again at each reload, and prints a mistake once", async () => {
  const { folder, write } = openWorkspace({
    'app/tsconfig.json': tsconfig({ experimentalDecorators: true, paths: { lib: ['../lib/name.ts'] } }),
    'app/main.ts': `import { name } from 'lib'
      Object.assign(globalThis, { [Symbol.for('${CONSUMER_MARK}')]: true })
      export const handler = () => console.log('runs', name)`,
    'lib/name.ts': SOURCES.legacy,
  })
  const { until } = await start(join(folder, 'app/main.ts'))
  await until((text) => text.includes('runs legacy'))
  write('lib/name.ts', SOURCES.standard)
  await until((text) => text.includes('runs standard'))
  write('lib/name.ts', "console.log('connecting'); throw new Error('no database')")
  const printed = await until((text) => text.includes('main: no database'))
  expect(printed.match(/set TSX_TSCONFIG_PATH|^connecting/gm)).toEqual(['set TSX_TSCONFIG_PATH', 'connecting'])
})

it.each(['commonjs', 'module'])('`dev` reloads a changed mail template in a package of the type %s', async (type) => {
  const { folder, write } = openWorkspace({
    'package.json': { type },
    'mail.hbs': 'Dear {{name}}',
    'main.ts': `import text from './mail.hbs'
      Object.assign(globalThis, { [Symbol.for('${CONSUMER_MARK}')]: true })
      export const handler = () => console.log('sends', text)`,
  })
  const { until } = await start(join(folder, 'main.ts'))
  await until((text) => text.includes('sends Dear {{name}}'))
  write('mail.hbs', 'Hello {{name}}')
  expect(await until((text) => text.includes('sends Hello {{name}}'))).not.toContain('SyntaxError')
})

it('`dev` delivers the events and timers of another Region, also with "Send now"', async () => {
  const { write } = openFolder()
  const handler = `${IMPORTS}
    export const handler = createConsumer({ name: 'desk', handlers: [on('t', 'h', ({ key }) => console.log('got', key))] })`
  const app = `import { createOutbox } from ${source('index.ts')}
    process.env.AWS_REGION = 'eu-west-2'
    const event = (key, ms) => ({ source: 'shop', type: 't', key, data: {}, deliverAt: ms && Date.now() + ms })
    await createOutbox().transact({ events: [event('now'), event('soon', 500), event('tomorrow', 86_400_000)] })`
  const { dev, until } = await start(write('handler.mjs', handler), [process.execPath, write('app.mjs', app)])
  await until((text) => text.includes('got now') && text.includes('got soon'))
  const { origin, hash } = new URL(dev.url())
  const headers = { origin, authorization: `Bearer ${hash.slice(1)}` }
  const { events } = Object(await (await fetch(`${origin}/api/timers`, { headers })).json())
  await fetch(`${origin}/api/send-now`, { method: 'POST', headers, body: JSON.stringify({ id: events[0].id }) })
  expect(await until((text) => text.includes('got tomorrow'))).not.toContain('Region')
})

it('`dev` names only a file that is still loading after 15 seconds', async () => {
  const { write } = openFolder()
  await using aws = await startLocalAws()
  const printed: string[] = []
  const load = (file: string) => {
    const code = createDevCode(aws, {
      file,
      env: {},
      onLoad: () => {},
      onOutput: () => {},
      onIdleEnd: () => {},
      print: (text) => printed.push(text),
    })
    onTestFinished(code.shared.stop)
    return code.load()
  }
  await load(write('quick.mjs', 'export const handler = () => {}'))
  load(write('stuck.mjs', 'await new Promise(() => {})')).catch(() => {})
  await aws.advanceTime(1000)
  expect(printed).toEqual([])
  await aws.advanceTime(15_000)
  expect(printed).toEqual([expect.stringContaining('stuck.mjs is still loading after 15 seconds')])
})
