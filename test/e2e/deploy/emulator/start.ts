import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, openSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import { freePort } from '../../../support/free-port.ts'
import { eventually, ROOT, type } from '../shell.ts'

const REGION = 'eu-central-1'
const ACCOUNT = '000000000000'
/** Python of the virtual environment. The AWS CLI is beside it. */
export const PYTHON = join(ROOT, '.venv/ministack/bin/python')

/** Installs the pinned version of MiniStack, unless it is there. Needs `python3` with its `venv` module. */
export async function installEmulator(): Promise<void> {
  await type('bash install.sh', import.meta.dirname)
}

export type Emulator = {
  readonly log: string
  /** While this file exists, DynamoDB refuses the statements that match the regular expression in it. */
  readonly refusedStatements: string
  /** What other processes need in their environment to use it. */
  readonly env: Readonly<Record<string, string>>
  readonly stop: () => Promise<void>
}

/**
 * Starts MiniStack on a free port of 127.0.0.1, with all its files in `folder`. It uses TLS and checks IAM policies, so
 * that it refuses what lacks a permission. Functions run on the Node that runs this.
 */
export async function startEmulator(folder: string): Promise<Emulator> {
  if (!existsSync(PYTHON)) throw new Error('The emulator is not installed. Add --install.')
  const port = await freePort()
  const home = join(folder, 'ministack')
  await mkdir(home, { recursive: true })
  const log = join(home, 'ministack.log')
  const output = openSync(log, 'a')
  const child = spawn(PYTHON, [join(import.meta.dirname, 'start.py')], {
    cwd: home,
    env: emulatorEnvironment(home, port),
    stdio: ['ignore', output, output],
    // In a process group of its own, so that the processes of the functions end with it.
    detached: true,
  })
  closeSync(output)
  const kill = () => void (child.pid !== undefined && child.exitCode === null && process.kill(-child.pid, 'SIGKILL'))
  process.once('exit', kill)
  await eventually('the emulator to start', async () => {
    const text = await readFile(log, 'utf8')
    if (child.exitCode !== null) process.stderr.write(text)
    return child.exitCode !== null || text.includes('Running on https://127.0.0.1:')
  })
  if (child.exitCode !== null) throw new Error('The emulator did not start.')
  const refusedStatements = join(home, 'refused-statements')
  return { log, refusedStatements, env: await clientEnvironment(home, port), stop: () => stop(child, kill) }
}

async function stop(child: ChildProcess, kill: () => void): Promise<void> {
  process.removeListener('exit', kill)
  if (child.exitCode !== null || child.signalCode !== null) return
  const ended = once(child, 'exit')
  kill()
  await ended
}

/** Also lets this process trust the certificate of the emulator. */
async function clientEnvironment(home: string, port: number): Promise<Record<string, string>> {
  const own = await readFile(join(home, 'ministack-tls/server.crt'), 'utf8')
  setDefaultCACertificates([...getCACertificates('default'), own])
  // `npm install` may need the certificates that this machine trusts already.
  const others = process.env['NODE_EXTRA_CA_CERTS']
  const trusted = join(home, 'trusted.pem')
  await writeFile(trusted, others ? `${own}\n${await readFile(others, 'utf8')}` : own)
  return {
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
    AWS_REGION: REGION,
    AWS_DEFAULT_REGION: REGION,
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ENDPOINT_URL: `https://127.0.0.1:${port}`,
    AWS_CA_BUNDLE: trusted,
    NODE_EXTRA_CA_CERTS: trusted,
    CDK_DEFAULT_ACCOUNT: ACCOUNT,
    CDK_DEFAULT_REGION: REGION,
    // CDK's check of the templates takes most of a synthesis, and only warns. The sample's own test keeps it.
    CDK_VALIDATION: 'false',
    // pip has compiled nothing, so the AWS CLI must be able to cache the modules that it loads.
    PYTHONDONTWRITEBYTECODE: '',
  }
}

function emulatorEnvironment(home: string, port: number): NodeJS.ProcessEnv {
  return {
    PATH: [dirname(process.execPath), process.env['PATH']].join(delimiter),
    // Lambda's Node runtimes have the AWS SDK.
    NODE_PATH: join(ROOT, 'node_modules'),
    HOME: home,
    TMPDIR: home,
    STATE_DIR: join(home, 'state'),
    BIND_HOST: '127.0.0.1',
    MINISTACK_HOST: '127.0.0.1',
    GATEWAY_PORT: String(port),
    MINISTACK_REGION: REGION,
    MINISTACK_ACCOUNT_ID: ACCOUNT,
    LAMBDA_EXECUTOR: 'local',
    AUTH: 'true',
    USE_SSL: '1',
    IOT_MTLS_ENABLED: '0',
    SFTP_ENABLED: '0',
  }
}
