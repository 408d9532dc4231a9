import { mkdirSync, mkdtempSync, realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, inject, it, onTestFinished, vi } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { waitFor } from '../../../src/testing/wait.ts'

const CONSUMER = JSON.stringify(join(import.meta.dirname, '../../../src/consumer/index.ts'))

/** Starts `dev` in the folder `app`, on a consumer that runs `code` when it loads. */
async function startWith(code: string, handler = '() => {}') {
  const root = realpathSync(mkdtempSync(join(inject('testFiles'), 'reload-')))
  const app = join(root, 'app')
  mkdirSync(app)
  const write = (path: string, text = '') => writeFileSync(join(app, path), text)
  write('../rules.mjs')
  write(
    'handler.mjs',
    `import { writeFileSync } from 'node:fs'
    import { createConsumer, on } from ${CONSUMER}
    import '../rules.mjs'
    ${code}
    console.log('loaded')
    export const handler = createConsumer({ name: 'desk', handlers: [on('t', 'h', ${handler})] })`,
  )

  const cwd = vi.spyOn(process, 'cwd').mockReturnValue(app)
  onTestFinished(() => cwd.mockRestore())
  let printed = ''
  const print = (text: string) => {
    printed += text
  }
  const files = [join(app, 'handler.mjs')]
  const dev = await startDev({
    files,
    tables: {},
    port: 0,
    command: [],
    print,
    page: new URL('file:///'),
    explain: String,
  })
  onTestFinished(dev.stop)
  await waitFor(() => printed.includes('loaded'), { describe: () => printed })

  const reloads = () => printed.match(/^dev: the code has changed.*/gm) ?? []
  const reload = (n: number) => waitFor(() => reloads()[n], { describe: () => printed })
  const request = (name: string, init?: RequestInit) => {
    const { origin, hash } = new URL(dev.url())
    return fetch(`${origin}/api/${name}`, { ...init, headers: { origin, authorization: `Bearer ${hash.slice(1)}` } })
  }
  const send = (event: object) =>
    request('send', { method: 'POST', body: JSON.stringify({ source: 'desk', type: 't', data: {}, ...event }) })
  const problems = async () => (await (await request('dev-problems')).json()) as { running?: number; warning?: string }
  const says = (text: string) => waitFor(() => printed.includes(text), { describe: () => printed })
  return { write, reloads, reload, send, problems, says, printed: () => printed }
}

const lineFor = (files: string) => `dev: the code has changed in ${files}. New attempts run the new code.`

it('each reload names the file that a module rewrites when it loads', async () => {
  const dev = await startWith(`writeFileSync(new URL('generated.ts', import.meta.url), '// ' + process.pid)`)
  expect([await dev.reload(0), await dev.reload(1)]).toEqual([lineFor('generated.ts'), lineFor('generated.ts')])
})

it('a reload names only the files that have changed since the last one, also outside the folder', async () => {
  const dev = await startWith('')
  expect(dev.reloads()).toEqual([])

  dev.write('a\u001b[2J.ts')
  expect(await dev.reload(0)).toBe(lineFor(String.raw`$'a\x1B[2J.ts'`))

  dev.write('../rules.mjs', '// new')
  expect(await dev.reload(1)).toBe(lineFor('../rules.mjs'))

  for (const n of [1, 2, 3, 4, 5]) dev.write(`${n}.ts`)
  // On a busy machine, these changes can be spread over several reloads.
  const later = () => dev.reloads().slice(2)
  const named = (line: string) => line.match(/\d\.ts/g)?.length ?? 0
  const counted = (line: string) => named(line) + Number(/and (\d) more/.exec(line)?.[1] ?? 0)
  await waitFor(() => later().reduce((sum, line) => sum + counted(line), 0) >= 5)
  expect(Math.max(...later().map(named))).toBeLessThanOrEqual(3)
})

it('saves that end a healthy run use no attempt, and its group stays in order', async () => {
  const handler = `async ({ key }, { idempotencyKey }) => {
    console.log(key + ' begins in version ' + version + ' as ' + idempotencyKey)
    if (version < 3) await new Promise((done) => setTimeout(done, 30_000))
    console.log(key + ' ends')
  }, { maxAttempts: 1 }`
  const dev = await startWith(`import * as rules from '../rules.mjs'\nconst { version = 0 } = rules`, handler)
  for (const key of ['first', 'second']) await dev.send({ key, group: 'g' })

  for (const version of [0, 1, 2]) {
    await dev.says(`first begins in version ${version}`)
    dev.write('../rules.mjs', `export const version = ${version + 1}`)
  }
  await dev.says('second ends')
  expect(dev.printed().match(/^\w+ ends$/gm)).toEqual(['first ends', 'second ends'])
  expect(new Set(dev.printed().match(/(?<=^first begins .* as ).*/gm)).size).toBe(1)
  expect(dev.printed()).not.toMatch(/crash|dead/)
})

it('a slow handler that writes a watched file is not restarted without end', async () => {
  const handler = `async () => {
    console.log('begins')
    writeFileSync(new URL('report.js', import.meta.url), '// ' + process.pid)
    while (!existsSync(new URL('go', import.meta.url))) await new Promise((done) => setTimeout(done, 20))
    console.log('ends')
  }`
  const dev = await startWith(`import { existsSync } from 'node:fs'`, handler)
  await dev.send({ key: 'one' })
  const runs = () => dev.printed().match(/^begins$/gm)?.length ?? 0
  for (const n of [0, 1, 2, 3, 4, 5]) await dev.reload(n)

  // The sixth run outlasts its own reload, and a save that comes after its first second.
  const isRunningBesideNewCode = async () => {
    const { running, warning = '' } = await dev.problems()
    return running === 1 && !warning.includes('loading')
  }
  await waitFor(isRunningBesideNewCode)
  dev.write('../rules.mjs', '// new')
  await dev.reload(6)
  await waitFor(isRunningBesideNewCode)

  dev.write('go')
  await dev.says('ends')
  expect(runs()).toBe(6)
})
