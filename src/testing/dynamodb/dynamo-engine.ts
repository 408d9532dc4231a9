import { spawn } from 'node:child_process'
import { createRequire } from 'node:module'
import { createServer, type Server } from 'node:net'
import { dirname, join } from 'node:path'
import { OutboxError } from '../../base/errors.ts'
import { httpRequest } from '../http-request.ts'
import { refuseAwsEndpoint } from './check-endpoint.ts'

export type Engine = {
  readonly endpoint: string
  /**
   * True if the emulator was already running and was not started by us. It outlives the test, so our tables must be
   * deleted at the end.
   */
  readonly external: boolean
  readonly stop: () => Promise<void>
}

const HOST = '127.0.0.1'
const START_TRIES = 3
const ANSWER_MS = 5000

/**
 * The script of a supervisor process, which starts the DynamoDB emulator and kills it when the supervisor's stdin
 * closes. Stdin closes on `stop`, and also if the test process crashes, so the emulator is never orphaned.
 */
const SUPERVISOR = `
const [file, ...args] = process.argv.slice(1)
const engine = require('node:child_process').spawn(file, args, { stdio: ['ignore', 'ignore', 'inherit'] })
engine.on('error', (error) => { console.error(String(error)); process.exit() })
engine.on('exit', () => process.exit())
process.on('exit', () => engine.kill('SIGKILL'))
process.stdin.on('close', () => process.exit()).resume()
`

/**
 * Starts the in-memory DynamoDB emulator dynoxide on a free port of 127.0.0.1. If `endpoint` is set, uses the server
 * there instead. Throws `ENGINE_MISSING` if the emulator is not installed, or if the endpoint does not respond, and
 * `INVALID_SETTING` for an endpoint of AWS.
 */
export async function startDynamoEngine(given?: string): Promise<Engine> {
  const endpoint = given ?? process.env.DYNAMODB_ENDPOINT
  if (endpoint) refuseAwsEndpoint(given === undefined ? 'DYNAMODB_ENDPOINT' : 'dynamoEndpoint', endpoint)
  if (endpoint) return externalEngine(endpoint)

  const binary = findEngine()
  for (let tries = 1; ; tries += 1) {
    // Another process may take the free port before the emulator binds it. The emulator then exits immediately, and we
    // retry with a new port.
    const started = await start(binary, await freePort())
    if (typeof started !== 'string') return started
    if (tries === START_TRIES)
      throw new OutboxError('ENGINE_MISSING', `The DynamoDB engine ${binary} did not start: ${started}`)
  }
}

async function externalEngine(endpoint: string): Promise<Engine> {
  try {
    // Any HTTP response, even an error status, shows that the server is reachable.
    await httpRequest(endpoint, { signal: AbortSignal.timeout(ANSWER_MS) })
  } catch (cause) {
    throw new OutboxError(
      'ENGINE_MISSING',
      `No DynamoDB answers at ${endpoint}. Start one there, or set dynamoEndpoint or DYNAMODB_ENDPOINT to its URL, such as ` +
        'http://127.0.0.1:8000. Without an endpoint, dynoxide is used.',
      { cause },
    )
  }
  return { endpoint, external: true, stop: async () => {} }
}

/**
 * Starts the emulator, and resolves once it is listening. If it exits before that, returns its stderr output instead.
 */
async function start(binary: string, port: number): Promise<Engine | string> {
  const command = [binary, 'serve', '--host', HOST, '--port', String(port)]
  const child = spawn(process.execPath, ['--input-type=commonjs', '-e', SUPERVISOR, ...command], {
    // Clear NODE_OPTIONS, so that the child process does not inherit the test runner's flags, such as `--inspect`.
    env: { ...process.env, NODE_OPTIONS: '' },
    stdio: ['pipe', 'ignore', 'pipe'],
    windowsHide: true,
  })
  // The emulator shares the stderr pipe of its supervisor (`child`), so `close` fires only after both processes have
  // exited.
  const ended = new Promise<void>((resolve) => child.once('close', () => resolve()))

  let said = ''
  const listening = new Promise<true>((resolve) => {
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      said += text
      if (said.includes('listening on http')) resolve(true)
    })
  })
  if ((await Promise.race([listening, ended])) !== true) return said.trim()

  // Keep draining stderr, because the emulator would block once the pipe is full.
  child.stderr.removeAllListeners('data').resume()
  const stop = async (): Promise<void> => {
    child.stdin.end()
    await ended
  }
  return { endpoint: `http://${HOST}:${port}`, external: false, stop }
}

/** Returns the npm package and file name of the dynoxide binary for a `process.platform` and `process.arch`. */
export function engineFor(platform: string, arch: string): { readonly package: string; readonly file: string } {
  return { package: `@dynoxide/${platform}-${arch}`, file: platform === 'win32' ? 'dynoxide.exe' : 'dynoxide' }
}

/**
 * Finds the binary of the DynamoDB emulator `dynoxide`, searching from this package and from the current project. The
 * binary is in a platform-specific package that `dynoxide` depends on. Some package managers do not hoist that package,
 * so it is resolved from the folder of `dynoxide`.
 */
export function findEngine(folders = [import.meta.dirname, process.cwd()]): string {
  const engine = engineFor(process.platform, process.arch)
  // `import.meta.dirname` is undefined in a CommonJS bundle.
  for (const base of folders.filter((folder) => folder !== undefined).map((folder) => join(folder, 'package.json'))) {
    const launcher = findManifest(base, 'dynoxide')
    const manifest = findManifest(launcher ?? base, engine.package)
    if (manifest !== undefined) return join(dirname(manifest), engine.file)
  }

  throw new OutboxError(
    'ENGINE_MISSING',
    `No DynamoDB engine is installed for ${process.platform} ${process.arch}. Run npm install --save-dev dynoxide. If that fails, ` +
      `run npm install --save-dev ${engine.package}. Or start any ` +
      'DynamoDB, for example docker run -p 127.0.0.1:8000:8000 amazon/dynamodb-local, and set DYNAMODB_ENDPOINT=http://127.0.0.1:8000.',
  )
}

function findManifest(base: string, name: string): string | undefined {
  try {
    return createRequire(base).resolve(`${name}/package.json`)
  } catch {
    return undefined
  }
}

async function freePort(): Promise<number> {
  const server = createServer()
  const port = await listen(server)
  await new Promise((resolve) => server.close(resolve))
  return port
}

/** Lets a server listen on a free port of 127.0.0.1. Returns the port. */
export function listen(server: Server): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen(0, '127.0.0.1', () => {
      const address = server.address()
      if (typeof address === 'object' && address !== null) resolve(address.port)
    })
  })
}
