import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { createServer, get, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, inject, it, onTestFinished, vi } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { DEV_SYSTEM_PATH, UNLOADED_PATH } from '../../../src/console/views/dev-system.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { runCommand } from '../../support/command-line.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'

/* A command for the system of `dev` reaches that system from any shell, or fails. */

const source = (path: string): string => join(import.meta.dirname, '../../../src', path)

let dynamo: TestDynamo
let dev: Awaited<ReturnType<typeof startDev>>
let folder: string
let port: string
/** The environment of `dev … -- bash`. */
let devShell: NodeJS.ProcessEnv

beforeAll(async () => {
  dynamo = await startDynamo()
  folder = await mkdtemp(join(inject('testFiles'), 'dev-'))
  const [file, saved] = [join(folder, 'shop.mjs'), join(folder, 'env.json')]
  await writeFile(
    file,
    `import { createConsumer, on } from '${source('consumer/index.ts')}'
     export const handler = createConsumer({ name: 'shop', handlers: [on('order.placed', 'ship', () => {})] })`,
  )

  let printed = ''
  const print = (line: string): void => {
    printed += line
  }
  const command = [process.execPath, '-e', `fs.writeFileSync(process.argv[1], JSON.stringify(process.env))`, saved]
  vi.stubEnv('DYNAMODB_ENDPOINT', dynamo.endpoint.replace('//', '//ann:hunter2@'))
  dev = await startDev({
    files: [file],
    tables: {},
    port: 0,
    command,
    print,
    page: new URL('file:///'),
    explain: String,
  })
  port = new URL(dev.url()).port

  await waitFor(() => printed.includes('has ended'))
  devShell = JSON.parse(await readFile(saved, 'utf8'))
}, 120_000)

afterAll(async () => {
  await dev.stop()
  await dynamo.stop()
  vi.unstubAllEnvs()
})

function paste(line: string, env: NodeJS.ProcessEnv): Promise<string> {
  return new Promise((resolve) =>
    execFile(process.execPath, [source('cli/bin.ts'), ...line.split(' ')], { env }, (_, out, err) =>
      resolve(out + err),
    ),
  )
}

/** Stands for the user's AWS account, or for another program. It refuses each request. */
async function serveOther(): Promise<{ readonly port: number; readonly requests: readonly unknown[] }> {
  const requests: unknown[] = []
  const server = createServer((request, response) => {
    requests.push(request.headers['x-amz-target'] ?? request.url)
    response.writeHead(400).end('{}')
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return { port: (server.address() as AddressInfo).port, requests }
}

async function askRoute(path: string, headers = {}): Promise<readonly [status: unknown, body: string]> {
  const asked = get({ hostname: '127.0.0.1', port, path, headers })
  const [answer] = (await once(asked, 'response')) as [IncomingMessage]
  return [answer.statusCode, await text(answer)]
}

it("--dev ignores the shell's profile, endpoints and deployed system", async () => {
  const account = await serveOther()
  const url = `http://127.0.0.1:${account.port}`
  const config = join(folder, 'config')
  await writeFile(config, `[profile prod]\nregion = eu-west-1\nendpoint_url = ${url}\ncredential_process = false\n`)
  const services = ['', '_DYNAMODB', '_SQS', '_CLOUDWATCH', '_LAMBDA', '_SSM', '_STS']
  const shell = {
    ...Object.fromEntries(services.map((service) => [`AWS_ENDPOINT_URL${service}`, url])),
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_CONFIG_FILE: config,
    AWS_PROFILE: 'prod',
    AWS_DEFAULT_PROFILE: 'prod',
    DYNAMODB_OUTBOX_SYSTEM: 'Prod/Outbox',
    OUTBOX_TABLE: 'prod-outbox',
    LEDGER_TABLE: 'prod-ledger',
  }

  expect(await paste(`pause shop/ship --dev ${port} --yes`, shell)).toContain('shop/ship is paused')
  expect(await paste(`status --dev ${port} --worker-source mail`, shell)).toContain(
    `resume shop/ship --dev ${port} --worker-source mail\n`,
  )
  expect(account.requests).toEqual([])
})

it('a command that is suggested in the shell of `dev` has --dev', async () => {
  expect(await paste('pause shop --yes', devShell)).toContain(`resume shop --yes --dev ${port}`)
})

it('--dev fails if another program has the port, or if a flag names a deployed system', async () => {
  const other = await serveOther()
  for (const [flags, message] of [
    [`--dev ${other.port}`, `No \`dev\` is running on port ${other.port}`],
    ['--dev shop', '--dev must be the port'],
    [`--dev ${port} --profile prod`, 'cannot be used with'],
    [`--dev ${port} --outbox-table prod`, 'cannot be used with'],
  ] as const)
    expect(await runCommand(['status', ...flags.split(' ')])).toMatchObject({
      code: 2,
      err: expect.stringContaining(message),
    })
})

it('the routes of --dev tell no password, and nothing to another site', async () => {
  const [status, body] = await askRoute(DEV_SYSTEM_PATH)
  expect([status, Object.keys(JSON.parse(body))]).toEqual([200, ['address', 'consumers']])
  expect(body).not.toMatch(/ann:|hunter2/)
  expect(await askRoute(UNLOADED_PATH)).toEqual([200, '[]'])

  for (const path of [DEV_SYSTEM_PATH, UNLOADED_PATH])
    for (const headers of [{ host: `other.example:${port}` }, { origin: 'http://other.example' }])
      expect(await askRoute(path, headers)).toEqual([403, expect.not.stringContaining('outbox-')])
})
