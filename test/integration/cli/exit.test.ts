import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, request as forward, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, inject, it, type TestContext } from 'vitest'
import { EXIT } from '../../../src/cli/io.ts'
import type { DynamoItem } from '../../../src/testing/dynamodb/dynamo-values.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { orderedRow, relayedRow } from '../../support/outbox-rows.ts'
import { startTablesAndQueues } from '../../support/setups/tables-and-queues.ts'

const BIN = join(import.meta.dirname, '../../../src/cli/bin.ts')
const TABLE = ['--outbox-table', 'outbox']
const LIST = ['list', '--state', 'pending', ...TABLE]

/**
 * Runs the CLI's timers ten times as fast, and counts its time in ticks, as the CLI does. So a busy machine slows both
 * down alike. The file `clock` gets the milliseconds since the start, or since the signal.
 */
const FAST_TIMERS = `import { renameSync, writeFileSync } from 'node:fs'
  for (const name of ['setTimeout', 'setInterval']) {
    const real = globalThis[name]
    globalThis[name] = (call, ms = 0, ...more) => real(call, ms / Number(process.env.SPEED), ...more)
  }
  let ms = 0
  const save = () => (writeFileSync('next', String(ms)), renameSync('next', 'clock'))
  save()
  setInterval(() => (ms += 250) % 1000 || save(), 250).unref()
  process.once('SIGTERM', () => (ms = 0)).on('exit', save)`

type Answer = (request: IncomingMessage, response: ServerResponse) => unknown
type Setup = { readonly answer?: Answer; readonly files?: Record<string, string>; readonly env?: object }

/** Starts the CLI as a process. Its AWS is a server on loopback, `$AWS` in `argv`, which by default never answers. */
async function start({ onTestFinished }: TestContext, argv: readonly string[], setup: Setup = {}) {
  const requests: string[] = []
  const server = createServer((request, response) => {
    requests.push(actionOf(request))
    setup.answer?.(request, response)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const cwd = mkdtempSync(join(inject('testFiles'), 'exit-'))
  for (const [name, content] of Object.entries({ 'timers.mjs': FAST_TIMERS, config: '', ...setup.files }))
    writeFileSync(join(cwd, name), content)
  const env = {
    PATH: process.env['PATH'],
    NODE_COMPILE_CACHE: join(inject('testFiles'), 'exit-compiled'),
    SPEED: '10',
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_REGION: 'eu-central-1',
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_CONFIG_FILE: join(cwd, 'config'),
    AWS_SHARED_CREDENTIALS_FILE: join(cwd, 'none'),
    ...setup.env,
  }
  const args = argv.map((arg) => arg.replaceAll('$AWS', env.AWS_ENDPOINT_URL))
  const child = spawn(process.execPath, ['--import', './timers.mjs', BIN, ...args], { cwd, env })
  onTestFinished(() => {
    child.kill('SIGKILL')
    server.close().closeAllConnections()
  })
  const numberIn = (file: string): number => (existsSync(join(cwd, file)) ? +readFileSync(join(cwd, file), 'utf8') : 0)
  return { child, requests, numberIn, cwd }
}

const actionOf = ({ headers }: IncomingMessage): string => String(headers['x-amz-target']).replace(/^.*\./, '')
const until = (check: () => boolean) => waitFor(check, { timeoutMs: 120_000 })

async function endOf(child: ChildProcessWithoutNullStreams) {
  const [[code], out, err] = await Promise.all([once(child, 'exit'), text(child.stdout), text(child.stderr)])
  return { code, out, err }
}

function isAlive(pid: number): boolean {
  try {
    // A process that has ended stays listed until its new parent has collected it.
    return (
      process.kill(pid, 0) && !(process.platform === 'linux' && /\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8')))
    )
  } catch {
    return false
  }
}

/** A profile whose `credential_process` answers when the file `go` exists. `&& true` keeps its shell in between. */
const SLOW_PROFILE = {
  config: `[profile slow]\ncredential_process = "${process.execPath}" login.cjs && true`,
  'login.cjs': `const { existsSync, writeFileSync } = require('node:fs')
    writeFileSync('pid', String(process.pid))
    const timer = setInterval(() => {
      if (!existsSync('go')) return
      clearInterval(timer)
      console.log(JSON.stringify({ Version: 1, AccessKeyId: 'test', SecretAccessKey: 'test' }))
    }, 50)`,
}
const noItems: Answer = (_, response) => response.end('{"Items":[],"Count":0}')

describe.concurrent('if AWS has never answered', () => {
  it.for(['status', 'list --state pending'])(
    '`%s` reports that and exits within a minute',
    async (command, context) => {
      const { child, numberIn } = await start(context, [...command.split(' '), ...TABLE])
      const err = context.expect.stringContaining('AWS is not responding')
      context.expect(await endOf(child)).toEqual({ code: EXIT.refused, out: '', err })
      context.expect(numberIn('clock')).toBeLessThan(60_000)
    },
  )

  it('the time in `credential_process` does not count', async (context) => {
    const setup = { files: SLOW_PROFILE, answer: noItems }
    const { child, numberIn, cwd } = await start(context, [...LIST, '--profile', 'slow'], setup)
    const ended = endOf(child)
    await until(() => numberIn('clock') > 60_000)
    writeFileSync(join(cwd, 'go'), '')
    context.expect(await ended).toMatchObject({ code: EXIT.ok })
  })

  it('`console` keeps running, and reaches AWS once it answers', async (context) => {
    let isUp = false
    let answered = 0
    const answer: Answer = (request, response) => isUp && ++answered && noItems(request, response)
    const { child, requests, numberIn } = await start(context, ['console', '--port', '0', '--json', ...TABLE], {
      answer,
    })
    const url = new URL(JSON.parse(String(await once(child.stdout, 'data'))).url)
    const headers = { authorization: `Bearer ${url.hash.slice(1)}` }
    const ask = (): Promise<Response> => fetch(`${url.origin}/api/event?source=shop&key=a`, { headers })
    void ask().catch(() => {})
    await until(() => requests.length > 0)
    const askedAt = numberIn('clock')
    await until(() => numberIn('clock') > askedAt + 65_000)
    isUp = true
    context.expect(await (await ask()).text()).not.toContain('is not responding')
    context.expect(answered).toBeGreaterThan(0)
    child.kill('SIGTERM')
    context.expect(await once(child, 'exit')).toEqual([EXIT.interrupted, null])
  })
})

describe.concurrent('after SIGTERM', () => {
  it('a command ends within ten seconds, although its requests get no answer', async (context) => {
    const { child, requests, numberIn } = await start(context, LIST)
    await until(() => requests.length > 0)
    child.kill('SIGTERM')
    context.expect(await endOf(child)).toMatchObject({ code: EXIT.interrupted })
    context.expect(numberIn('clock')).toBeLessThan(10_000)
  })

  it('a stuck `credential_process` ends with the command', async (context) => {
    const { child, numberIn } = await start(context, ['status', ...TABLE, '--profile', 'slow'], { files: SLOW_PROFILE })
    await until(() => numberIn('pid') > 0)
    context.onTestFinished(() => void (isAlive(numberIn('pid')) && process.kill(numberIn('pid'))))
    child.kill('SIGTERM')
    context.expect(await endOf(child)).toMatchObject({ code: EXIT.interrupted })
    context.expect(numberIn('clock')).toBeLessThan(10_000)
    await until(() => !isAlive(numberIn('pid')))
  })

  it.for([
    ['read', /GetItem|Query/],
    ['send', /SendMessage/],
  ] as const)('a replay whose %s gets no answer saves its checkpoint, and continues', async ([, stuck], context) => {
    const { aws, system, putRow } = await startTablesAndQueues()
    context.onTestFinished(aws.stop)
    for (const n of [1, 2, 3]) await putRow(relayedRow(orderedRow('g', n, { source: 'shop' })))
    const { ledgerTable, queueUrl, deadLetterQueueUrl } = system.consumers[0] ?? context.expect.fail()
    const consumer = `shop=${ledgerTable},$AWS${new URL(queueUrl).pathname},${deadLetterQueueUrl}`
    const replay = 'replay --source shop --group g --handler shop/count --force --yes --json'.split(' ')
    const argv = [...replay, '--outbox-table', aws.outboxTable, '--consumer', consumer]
    const env = { SPEED: '1' }
    const toEngine: Answer = (request, response) => {
      const { method, headers } = request
      const service = String(headers['x-amz-target']).startsWith('AmazonSQS') ? 'SQS' : 'DYNAMODB'
      request.pipe(
        forward(aws.env[`AWS_ENDPOINT_URL_${service}`] ?? '', { method, headers }, (answer) =>
          answer.pipe(response.writeHead(answer.statusCode ?? 500, answer.headers)),
        ),
      )
    }
    let isStuck = false
    const answer: Answer = (request, response) => {
      if (aws.queue(queueUrl).depth().visible > 0 && stuck.test(actionOf(request))) isStuck = true
      else toEngine(request, response)
    }
    const { child } = await start(context, argv, { answer, env })
    await until(() => isStuck)
    child.kill('SIGTERM')
    context.expect(await endOf(child)).toMatchObject({ code: EXIT.interrupted })

    const sent = aws.queue(queueUrl).depth().visible
    const { out } = await endOf((await start(context, argv, { answer: toEngine, env })).child)
    context.expect(JSON.parse(out)).toMatchObject({ replayed: 3 - sent, whole: true })
  })

  it.for([
    ['its child', [process.execPath, 'app.cjs']],
    ['the child of a shell', [`"${process.execPath}" app.cjs && true`]],
  ] as const)('`dev` stops an app that ignores signals, and is %s', async ([, app], context) => {
    const files = {
      'ship.mjs': `import { createConsumer, on } from '${join(BIN, '../../consumer/index.ts')}'
        export const handler = createConsumer({ name: 'ship', handlers: [on('order.placed', 'ship', () => {})] })`,
      'app.cjs': `process.on('SIGTERM', () => {}).on('SIGHUP', () => {})
        require('node:fs').writeFileSync('pid', String(process.pid))
        setInterval(() => {}, 1000)`,
    }
    const argv = ['dev', 'ship.mjs', '--port', '0', '--', ...app]
    const { child, numberIn } = await start(context, argv, { files, env: { SPEED: '1' } })
    await until(() => numberIn('pid') > 0)
    context.onTestFinished(() => void (isAlive(numberIn('pid')) && process.kill(numberIn('pid'), 'SIGKILL')))
    child.kill('SIGTERM')
    context.expect(await once(child, 'exit')).toEqual([EXIT.interrupted, null])
    context.expect(isAlive(numberIn('pid'))).toBe(false)
  })
})

describe.runIf(process.platform === 'linux').concurrent('if the output cannot be written', () => {
  const inShell = (line: string) =>
    endOf(
      spawn('sh', ['-c', line, 'sh', process.execPath, BIN], { cwd: mkdtempSync(join(inject('testFiles'), 'full-')) }),
    )

  it.for([
    ['a full disk', '"$@" --help > /dev/full', 'ENOSPC'],
    ['a file that takes only a part', 'ulimit -f 1; printf %510s x > out; "$@" --version >> out', 'EFBIG'],
  ] as const)('the CLI fails for %s', async ([, line, code], { expect }) => {
    expect(await inShell(line)).toMatchObject({ code: EXIT.incomplete, err: expect.stringContaining(code) })
  })

  it('a closed pipe does not change the exit code', async (context) => {
    const { child } = await start(context, LIST, { answer: noItems, env: { SPEED: '1' } })
    child.stdout.destroy()
    context.expect(await once(child, 'exit')).toEqual([EXIT.ok, null])
  })
})

it.concurrent('a slow pipe gets the whole output before the CLI exits', async (context) => {
  const fake = createFakeDynamo()
  for (let n = 1; n <= 3000; n++) fake.table('outbox').put(orderedRow('g'.repeat(120), n) as DynamoItem)
  const answer: Answer = async (request, response) =>
    response.end(JSON.stringify(await fake.execute(actionOf(request), JSON.parse(await text(request)))))
  const { child, numberIn } = await start(context, [...LIST, '--limit', '3000', '--json'], {
    answer,
    env: { SPEED: '1' },
  })
  const exited = once(child, 'exit')
  await once(child.stdout, 'readable')
  const writtenAt = numberIn('clock') + 1000
  await until(() => child.exitCode !== null || numberIn('clock') > writtenAt)
  context.expect(child.exitCode).toBeNull()
  context.expect(JSON.parse(await text(child.stdout)).rows).toHaveLength(3000)
  context.expect(await exited).toEqual([EXIT.ok, null])
})
