import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, expect, inject, it, onTestFinished, vi } from 'vitest'
import { createCredentials } from '../../../src/cli/credentials.ts'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { classifyError } from '../../../src/transaction/failures/classify-error.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'

const LIST = ['list', '--state', 'pending', '--outbox-table', 'outbox']
const ROLE = 'role_arn = arn:aws:iam::000000000000:role/admin'
const MFA = 'mfa_serial = arn:aws:iam::000000000000:mfa/ann'
const PRINTS_KEYS = `console.log(JSON.stringify({ Version: 1, AccessKeyId: 'BASE', SecretAccessKey: 'SECRET' }))`
const FAILS = `console.log('SECRET'); console.error('SECRET'); process.exitCode = 3`

/**
 * Writes a config file, in which `$LOGIN` runs `program`. Starts a fake AWS with an empty table, whose STS wants the MFA
 * code 123456 if the request names a device.
 */
async function openProfiles(config: string, program = FAILS) {
  const folder = mkdtempSync(join(inject('testFiles'), 'profiles-'))
  const setProgram = (code: string) => writeFileSync(join(folder, 'login.cjs'), code)
  setProgram(program)
  const login = `"${process.execPath}" "${join(folder, 'login.cjs')}" --password SECRET`
  writeFileSync(join(folder, 'config'), config.replaceAll('$LOGIN', login))

  const signers: string[] = []
  const server = createServer(async (request, response) => {
    const form = new URLSearchParams(await text(request))
    signers.push(/Credential=(\w+)/.exec(String(request.headers.authorization))?.[1] ?? '')
    if (form.get('Action') !== 'AssumeRole') return response.end('{"Items":[],"Count":0}')
    if (form.get('RoleArn')?.endsWith('/denied'))
      return response.writeHead(403).end('<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>')
    if (form.has('SerialNumber') && form.get('TokenCode') !== '123456') return response.writeHead(403).end()
    return response.end(`<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLE</AccessKeyId>
      <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
      <Expiration>${new Date(Date.now() + 3_600_000).toISOString()}</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`)
  })
  onTestFinished(() => server.close().closeAllConnections())

  const env = {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${await listen(server)}`,
    AWS_CONFIG_FILE: join(folder, 'config'),
    AWS_SHARED_CREDENTIALS_FILE: join(folder, 'none'),
    AWS_REGION: 'eu-west-1',
    HOME: folder,
    AWS_EC2_METADATA_DISABLED: 'true',
  }
  onTestFinished(() => void vi.unstubAllEnvs())
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined)
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  return { signers, setProgram }
}

const DIRECT = '[profile admin]\ncredential_process = $LOGIN'
const viaBase = (base: string, more = '') => `[profile admin]\n${ROLE}\nsource_profile = base\n${more}\n${base}`
const BASE = '[profile base]\ncredential_process = $LOGIN'

describe.each(['--profile', 'AWS_PROFILE', 'the default profile'])('with %s', (way) => {
  const name = way === 'the default profile' ? 'default' : 'admin'
  const list = async (config: string, program?: string) => {
    const named = config.replace('[profile admin]', name === 'default' ? '[default]' : '$&')
    const { signers } = await openProfiles(named, program)
    if (way === 'AWS_PROFILE') vi.stubEnv(way, name)
    return { ...(await runCommand([...LIST, ...(way === '--profile' ? [way, name] : [])])), signers }
  }

  it.each([
    ['a failing process', DIRECT, FAILS, `\`credential_process\` of profile ${name} failed with exit status 3.`],
    ['a source whose process fails', viaBase(BASE), FAILS, 'of profile base failed with exit status 3.'],
    ['a missing program', DIRECT.replace('$LOGIN', './no-SECRET'), '', 'exit status 127 (command not found)'],
    ['a process that prints no JSON', DIRECT, `console.log('SECRET')`, 'printed invalid or expired credentials'],
    ['a killed process', '[profile admin]\ncredential_process = kill $$', '', 'was ended by SIGTERM'],
    ['a missing source', viaBase(''), '', `Profile ${name} needs the \`source_profile\` base, which does not exist`],
    ['a source without credentials', viaBase('[profile base]\nregion = eu-west-1'), '', '`source_profile` base,'],
    ["the source's source", viaBase(`[profile base]\n${ROLE}\nsource_profile = root`), '', '`source_profile` root,'],
    ['a cycle of sources', viaBase(`[profile base]\n${ROLE}\nsource_profile = base`), '', 'form a cycle'],
  ])('the CLI names %s as the cause', async (_, config, program, cause) => {
    const { code, out, err, signers } = await list(config, program)
    expect({ code, out, signers }).toEqual({ code: EXIT.refused, out: '', signers: [] })
    expect(err).toContain(cause)
    expect(err).not.toMatch(/SECRET|login/)
  })

  it('a working process signs the requests', async () => {
    const { code, err, signers } = await list(viaBase(BASE), PRINTS_KEYS)
    expect({ code, err }).toEqual({ code: EXIT.ok, err: '' })
    expect([...new Set(signers)]).toEqual(['BASE', 'ROLE'])
  })
})

it('the CLI advises signing in if there is no profile at all, and names an unknown AWS_PROFILE', async () => {
  await openProfiles('')
  expect((await runCommand(LIST)).err).toContain('Sign in (`aws login`')

  vi.stubEnv('AWS_PROFILE', 'amdin')
  expect((await runCommand(LIST)).err).toContain('There is no profile amdin')
})

it('the CLI advises signing in with a profile that has only a Region', async () => {
  await openProfiles('[profile admin]\nregion = eu-west-1')
  vi.stubEnv('AWS_PROFILE', 'admin')
  expect((await runCommand(LIST)).err).toMatch(/no profile admin with credentials.* sign in with it/)
})

it('the CLI does not blame a working process if STS denies the role', async () => {
  await openProfiles(viaBase(BASE).replace('role/admin', 'role/denied'), PRINTS_KEYS)
  const { code, err } = await runCommand([...LIST, '--profile', 'admin'])
  expect({ code, err }).toEqual({ code: EXIT.refused, err: expect.stringContaining('A permission is missing') })
})

it('the CLI advises signing in if the source profile has no SSO session', async () => {
  const sso = 'sso_start_url = http://127.0.0.1/start\nsso_region = eu-west-1\nsso_account_id = 1\nsso_role_name = r'
  await openProfiles(viaBase(`[profile base]\n${sso}`))
  expect((await runCommand([...LIST, '--profile', 'admin'])).err).toContain('`aws sso login`')
})

it.each([
  ['a failing process', DIRECT],
  ['a missing source', viaBase('')],
])('a request does not count as possibly sent after %s', async (_, config) => {
  await openProfiles(config)
  const error = await createCredentials({} as never, 'admin', {})().catch((thrown) => thrown)
  expect(classifyError(error, 0).kind).toBe('unavailable')
})

it.each([
  ['fails', FAILS, 'a `credential_process` has failed'],
  ['prints no JSON', `console.log('SECRET')`, 'invalid JSON'],
])('a renewal whose process %s warns without its command or output', async (_, program, warning) => {
  const { setProgram } = await openProfiles(viaBase(BASE), PRINTS_KEYS)
  const printed: string[] = []
  const err = (line: string) => void printed.push(line)
  const spy = vi.spyOn(console, 'warn').mockImplementation(err)
  const credentials = createCredentials({ err } as never, 'admin', {})
  await credentials()
  expect(printed).toEqual([])

  setProgram(program)
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3_590_000 })
  onTestFinished(() => {
    vi.useRealTimers()
    spy.mockRestore()
  })
  expect((await credentials()).accessKeyId).toBe('ROLE')
  expect(printed).toEqual([expect.stringContaining(warning)])
  expect(printed.join()).not.toMatch(/SECRET|login/)
})

describe('a profile with MFA', () => {
  /** Runs the real CLI, because an unhandled rejection ends a process. Its prompt waits until `answer` is given. */
  async function listInTerminal(answer?: string) {
    const asTerminal = 'data:text/javascript,process.stdin.isTTY = process.stderr.isTTY = true'
    const bin = join(import.meta.dirname, '../../../src/cli/bin.ts')
    const child = spawn(process.execPath, ['--import', asTerminal, bin, ...LIST, '--profile', 'admin'])
    onTestFinished(() => void child.kill('SIGKILL'))

    let err = ''
    child.stderr.on('data', (chunk) => {
      err += chunk
      if (answer !== undefined && err.endsWith('mfa/ann: ')) child.stdin.write(`${answer}\n`)
    })
    const [[code], out] = await Promise.all([once(child, 'close'), text(child.stdout)])
    return { code, out, err }
  }

  it.each([
    ['process fails', BASE, /^error: The `credential_process` of profile base failed with exit status 3\..*\n$/],
    ['does not exist', '', /^error: Profile admin needs the `source_profile` base,.*\n$/],
  ])('ends with one message, and needs no code, if its source %s', async (_, base, message) => {
    await openProfiles(viaBase(base, MFA))
    const { code, out, err } = await listInTerminal()
    expect({ code, out }).toEqual({ code: EXIT.refused, out: '' })
    expect(err).toMatch(message)
    expect(err).not.toMatch(/SECRET|login/)
  })

  it('prompts once, and assumes the role, if the process of its source works', async () => {
    const { signers } = await openProfiles(viaBase(BASE, MFA), PRINTS_KEYS)
    const { code, err } = await listInTerminal('123456')
    expect(code).toBe(EXIT.ok)
    expect(err.match(/MFA code for/g)).toHaveLength(1)
    expect([...new Set(signers)]).toEqual(['BASE', 'ROLE'])
  })

  it('names the failing process without a terminal too', async () => {
    await openProfiles(viaBase(BASE, MFA))
    const err = expect.stringContaining('failed with exit status 3')
    expect(await runCommand([...LIST, '--profile', 'admin'])).toEqual({ code: EXIT.refused, out: '', err })
  })
})
