import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'

const env = {
  PATH: process.env['PATH'],
  NODE_OPTIONS: `--require "${join(import.meta.dirname, '../../.ci/npm-handshake-limit.cjs')}"`,
  HANDSHAKE_LIMIT_SECONDS: '1',
}

/** Runs `npm ping` against a registry that stalls this many handshakes, and whose answers take longer than the limit. */
async function ping(stalls: number) {
  const cwd = mkdtempSync(join(tmpdir(), 'outbox-registry-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  const selfSign = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -keyout key -out cert'
  execFileSync('openssl', [...selfSign.split(' '), '-addext', 'subjectAltName=IP:127.0.0.1'], { cwd, stdio: 'pipe' })
  const [key, cert] = ['key', 'cert'].map((name) => readFileSync(join(cwd, name)))
  const registry = createHttpsServer({ key, cert }, (_, response) => setTimeout(() => response.end('{}'), 1500))
  let connections = 0
  await using server = createServer((socket) => {
    connections += 1
    if (connections > stalls) registry.emit('connection', socket)
    else socket.resume()
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  const args = `ping --registry ${url} --cafile cert --no-update-notifier --fetch-retries 3 --fetch-retry-mintimeout 1`
  const options = { cwd, env: { ...env, HOME: cwd }, timeout: 25_000, killSignal: 'SIGKILL' } as const
  return await promisify(execFile)('npm', args.split(' '), options)
}

it('in CI, npm retries a stalled TLS handshake, and still waits for a slow answer', async () => {
  expect((await ping(1)).stderr).toContain('PONG')
})

it('in CI, npm fails with the reason if every TLS handshake stalls', async () => {
  await expect(ping(Number.POSITIVE_INFINITY)).rejects.toThrow('The TLS handshake did not end in 1 s')
})

it.each([
  ['/bin/npm', true],
  ['/bin/npx', true],
  ['/npm/bin/npm-cli.js', true],
  ['/bin/pnpm', false],
  ['/npm/app.js', false],
])('the limit on TLS handshakes applies to %s: %s', (program, applies) => {
  const connectOf = (env: NodeJS.ProcessEnv) =>
    execFileSync(process.execPath, ['--print', 'String(tls.connect)', program], { env, encoding: 'utf8' })
  expect(connectOf(env) !== connectOf({})).toBe(applies)
})
