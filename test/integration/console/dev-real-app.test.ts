import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DynamoDBClient, ListTablesCommand } from '@aws-sdk/client-dynamodb'
import { expect, inject, it, onTestFinished } from 'vitest'
import { startDynamoEngine } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'

const source = (path: string): string => join(import.meta.dirname, '../../../src', path)

const FILES = {
  '.env':
    '\uFEFFGREETING=hello\nSTAGE=file\nOF_SHELL=file\nAWS_PROFILE=production\nAWS_ACCESS_KEY_ID=file\nOUTBOX_TABLE=file\n',
  '.env.local':
    'MAIL=desk@$DOMAIN\nSTAGE="later file"\nTO=http://sqs.invalid/123456789012/jobs\nPAGE=http://shop.invalid/1/jobs\n',
  'part.mjs': `console.log(process.argv[2] + ' has run')`,
  'transport.mjs': `import { writeSync } from 'node:fs'
    import { Writable } from 'node:stream'
    export default () => new Writable({ write: (line, _, done) => done(void writeSync(1, 'pino: ' + JSON.parse(line).msg + '\\n')) })`,
  'ship.mjs': `import { fork, spawnSync } from 'node:child_process'
    import { once } from 'node:events'
    import { Worker } from 'node:worker_threads'
    import { SendMessageCommand, SQSClient } from '@aws-sdk/client-sqs'
    import pino from 'pino'
    import { createConsumer, on } from '${source('consumer/index.ts')}'
    const log = pino({ transport: { target: import.meta.dirname + '/transport.mjs' } })
    const send = (input) => new SQSClient().send(new SendMessageCommand({ MessageBody: 'job', ...input }))
    const { GREETING, STAGE, OF_SHELL, AWS_ACCESS_KEY_ID, JOBS_QUEUE_URL, SLOW_JOBS_QUEUE_URL } = process.env
    const ship = on('order.placed', 'ship', async () => {
      log.info([GREETING, STAGE, OF_SHELL, AWS_ACCESS_KEY_ID].join())
      await once(new Worker('./part.mjs', { argv: ['a thread'] }), 'exit')
      await once(fork('./part.mjs', ['a fork']), 'exit')
      spawnSync(process.execPath, [...process.execArgv, './part.mjs', 'a child'], { stdio: 'inherit' })
      await send({ QueueUrl: JOBS_QUEUE_URL })
      await send({ QueueUrl: SLOW_JOBS_QUEUE_URL, MessageGroupId: 'g' })
    })
    const lost = on('order.placed', 'lost', () => send({ QueueUrl: JOBS_QUEUE_URL + '-unknown' }), { maxAttempts: 1 })
    export const handler = createConsumer({ name: 'shipping', handlers: [ship, lost] })`,
  'app.mjs': `import { createOutbox } from '${source('index.ts')}'
    console.log('app:', process.env.GREETING, process.env.JOBS_QUEUE_URL.split('/').at(-1))
    console.log('local:', ['TO', 'PAGE'].filter((name) => process.env[name] === process.env.JOBS_QUEUE_URL).join())
    await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: 1 }] })`,
}

it('`dev` runs an app that uses worker threads, child processes, its own SQS queues and .env files', async () => {
  const cwd = await mkdtemp(join(inject('testFiles'), 'dev-'))
  for (const [name, text] of Object.entries(FILES)) await writeFile(join(cwd, name), text)
  const flags = '--port 0 --queue jobs slow-jobs.fifo --env-file .env --env-file .env.local'.split(' ')
  const argv = [source('cli/bin.ts'), 'dev', 'ship.mjs', ...flags, '--', process.execPath, 'app.mjs']
  const dev = spawn(process.execPath, argv, {
    cwd,
    env: { ...process.env, OF_SHELL: 'shell', AWS_ACCESS_KEY_ID: 'shell' },
  })
  const ended = once(dev, 'exit')
  onTestFinished(async () => void (dev.kill() && (await ended)))
  let [out, err] = ['', '']
  dev.stdout.on('data', (text) => (out += text))
  dev.stderr.on('data', (text) => (err += text))

  const expected = [
    /^app: hello jobs$/m,
    /^local: TO$/m,
    /^pino: hello,later file,shell,local$/m,
    ...['a thread', 'a fork', 'a child'].map((part) => new RegExp(`^${part} has run$`, 'm')),
    /shipping\/ship \(\d+ ms\): handled/,
    /QueueDoesNotExist.*\nA queue is missing. Start this command with --queue/,
  ]
  const describe = (): string => `${expected.filter((line) => !line.test(out))} in ${out}${err}`
  await waitFor(() => expected.every((line) => line.test(out)), { timeoutMs: 100_000, describe })
  expect(err).toContain('.env.local: the $ references in MAIL are not expanded')
  expect(err).toContain('only DynamoDB and SQS run on this machine')
  expect(err.replace(/\s+/g, ' ')).toContain('dummy credentials that replace those of your shell and env files')
})

const MODE_FILES = {
  'strict.env': 'TURBO_ENV_MODE=strict\n',
  'ship.mjs': `import { createConsumer, on } from '${source('consumer/index.ts')}'
    const ship = on('order.placed', 'ship', () => console.log('handler:', process.env.TURBO_ENV_MODE, process.env.AWS_ACCESS_KEY_ID))
    export const handler = createConsumer({ name: 'shipping', handlers: [ship] })`,
  'app.mjs': `import { createOutbox } from '${source('index.ts')}'
    console.log('app:', process.env.TURBO_ENV_MODE, process.env.AWS_ACCESS_KEY_ID)
    await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: 1 }] })`,
}

it.each([
  ['no mode is set', undefined, []],
  ['the shell says strict', 'strict', []],
  ['an env file says strict', undefined, ['--env-file', 'strict.env']],
])("`dev` sets Turborepo's loose mode for the app and the handlers, if %s", async (_, shell, flags) => {
  const cwd = await mkdtemp(join(inject('testFiles'), 'dev-'))
  for (const [name, text] of Object.entries(MODE_FILES)) await writeFile(join(cwd, name), text)
  const argv = [source('cli/bin.ts'), 'dev', 'ship.mjs', '--port', '0', ...flags, '--', process.execPath, 'app.mjs']
  const dev = spawn(process.execPath, argv, { cwd, env: { ...process.env, TURBO_ENV_MODE: shell } })
  const ended = once(dev, 'exit')
  onTestFinished(async () => void (dev.kill() && (await ended)))
  let out = ''
  for (const stream of [dev.stdout, dev.stderr]) stream.on('data', (text) => (out += text))

  await waitFor(() => /^handler: .*\n/m.test(out), { timeoutMs: 100_000, describe: () => out })
  expect(out).toContain('handler: loose local\n')
  expect(out).toContain('app: loose local\n')
})

/** Starts `dev`, and waits for the console's URL. */
async function startPlain(DYNAMODB_ENDPOINT: string | undefined, envFile = '') {
  const argv = [source('cli/bin.ts'), 'dev', source('base/pool.ts'), '--port', '0', '--table', 'shop=pk']
  const cwd = await mkdtemp(join(inject('testFiles'), 'dev-'))
  await writeFile(join(cwd, '.env'), envFile)
  const env = { ...process.env, DYNAMODB_ENDPOINT }
  const dev = spawn(process.execPath, [...argv, '--env-file', './.env'], { cwd, env })
  const closed = once(dev, 'close')
  const stop = async () => void (dev.kill() && (await closed))
  onTestFinished(stop)
  const said = { out: '', err: '' }
  dev.stdout.on('data', (text) => (said.out += text))
  dev.stderr.on('data', (text) => (said.err += text))
  await waitFor(() => said.out.includes('Ctrl-C'), { timeoutMs: 100_000, describe: () => said.err })
  return { said, stop }
}

it('`dev` prints the endpoint of its database, which takes any credentials and Region', async () => {
  const { said } = await startPlain('')
  const endpoint = await waitFor(() => /DynamoDB runs at (http:\/\/127\.0\.0\.1:\d+)\n/.exec(said.err)?.[1])
  const credentials = { accessKeyId: 'other', secretAccessKey: 'other' }
  const client = new DynamoDBClient({ endpoint, region: 'eu-west-1', credentials })
  expect((await client.send(new ListTablesCommand())).TableNames).toContain('shop')
})

it.each(['your shell', './.env'])('`dev` prints an endpoint from %s, and where it came from', async (origin) => {
  const engine = await startDynamoEngine('')
  onTestFinished(engine.stop)
  const { said, stop } = await (origin === 'your shell'
    ? startPlain(engine.endpoint, 'DYNAMODB_ENDPOINT=http://127.0.0.1:9')
    : startPlain(undefined, `DYNAMODB_ENDPOINT=${engine.endpoint}`))
  await stop()
  expect(said.err).toContain(`dev: DynamoDB runs at ${engine.endpoint} (DYNAMODB_ENDPOINT from ${origin})\n`)
})

it.each([
  ['a URL as the value of --queue', ['--queue', 'https://example.com/1/jobs'], '--queue must be the name of a queue'],
  ['a --queue name that a consumer already uses', ['--queue', 'pool.fifo'], 'which dev uses for a consumer'],
  ['a folder as the value of --env-file', ['--env-file', 'src'], 'There is no file src. Check --env-file.'],
])('`dev` rejects %s', async (_, flags, message) => {
  const { code, err } = await runCommand(['dev', 'src/base/pool.ts', ...flags])
  expect(code).toEqual(EXIT.refused)
  expect(err).toEqual(expect.stringContaining(message))
})
