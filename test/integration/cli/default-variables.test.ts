import { mkdtempSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { expect, inject, it, onTestFinished, vi } from 'vitest'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'

type Shell = Record<string, string>

const folder = mkdtempSync(join(inject('testFiles'), 'profiles-'))
const profile = (heading: string, key: string, region?: string): string =>
  `[${heading}]\naws_access_key_id = ${key}\naws_secret_access_key = secret\n${region ? `region = ${region}\n` : ''}`
writeFileSync(
  join(folder, 'config'),
  profile('default', 'DEFAULT', 'eu-west-1') +
    profile('profile test', 'TEST', 'eu-west-2') +
    profile('profile nowhere', 'NOWHERE') +
    profile('profile mistyped', 'MISTYPED', 'eu west 1'),
)

const KEYS = { AWS_ACCESS_KEY_ID: 'SHELL', AWS_SECRET_ACCESS_KEY: 'secret' }
const LIST = ['list', '--state', 'dead', '--outbox-table', 'outbox']

/** Runs a command in a shell with only these AWS variables. `signers` has the access key and Region of its requests. */
async function runIn(shell: Shell, argv: readonly string[]) {
  const signers = new Set<string | undefined>()
  const server = createServer((request, response) => {
    signers.add(/Credential=(\w+)\/\d+\/([\w-]+)/.exec(String(request.headers.authorization))?.slice(1).join(' '))
    request.resume()
    if (String(request.headers['x-amz-target']).endsWith('.Query')) response.end('{"Items":[]}')
    else response.writeHead(400).end('{"__type":"AccessDeniedException"}')
  })
  onTestFinished(() => {
    server.close().closeAllConnections()
    vi.unstubAllEnvs()
  })

  const env = {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${await listen(server)}`,
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_CONFIG_FILE: join(folder, 'config'),
    AWS_SHARED_CREDENTIALS_FILE: join(folder, 'none'),
    ...shell,
  }
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined)
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)

  // The CLI is told of no endpoint, so `install` treats the one that the SDK finds as AWS.
  const ran = await runCommand(argv, shell)
  return { ...ran, signers: [...signers] }
}

const REGION = { AWS_DEFAULT_REGION: 'us-west-2' }
const PROFILE = { AWS_DEFAULT_PROFILE: 'test' }
const ABOUT_REGION = /AWS_DEFAULT_REGION is us-west-2, .* Add --region us-west-2 or --region eu-west-\d\./
const ABOUT_PROFILE = /ignores AWS_DEFAULT_PROFILE.* Add --profile test,/

it.each<[Shell, string[], RegExp]>([
  [REGION, [], ABOUT_REGION],
  [REGION, ['--profile', 'test'], ABOUT_REGION],
  [{ ...REGION, AWS_PROFILE: 'test' }, [], ABOUT_REGION],
  [PROFILE, [], ABOUT_PROFILE],
  [{ ...PROFILE, AWS_REGION: 'eu-west-3' }, [], ABOUT_PROFILE],
  [{ ...PROFILE, ...KEYS }, [], /ignores AWS_DEFAULT_PROFILE.* Add --region\./],
])('the CLI sends no request in the shell %j, with the flags %j', async (shell, flags, advice) => {
  const { code, signers, err } = await runIn(shell, [...LIST, ...flags])
  expect({ code, signers }).toEqual({ code: EXIT.refused, signers: [] })
  expect(err.replaceAll(/\s+/g, ' ')).toMatch(advice)
})

it.each<[Shell, string[], string]>([
  [REGION, ['--region', 'us-west-2'], 'DEFAULT us-west-2'],
  [REGION, ['--region', 'eu-west-1'], 'DEFAULT eu-west-1'],
  [{ ...REGION, AWS_REGION: 'eu-west-3' }, [], 'DEFAULT eu-west-3'],
  [{ AWS_DEFAULT_REGION: 'eu-west-1' }, [], 'DEFAULT eu-west-1'],
  [PROFILE, ['--profile', 'test'], 'TEST eu-west-2'],
  [{ ...PROFILE, AWS_PROFILE: 'default' }, [], 'DEFAULT eu-west-1'],
  [{ ...PROFILE, ...KEYS }, ['--region', 'eu-west-2'], 'SHELL eu-west-2'],
  [{ AWS_DEFAULT_PROFILE: 'default' }, [], 'DEFAULT eu-west-1'],
  [{ AWS_DEFAULT_PROFILE: '', AWS_DEFAULT_REGION: '' }, [], 'DEFAULT eu-west-1'],
])('the CLI runs in the shell %j, with the flags %j', async (shell, flags, signer) => {
  expect(await runIn(shell, [...LIST, ...flags])).toMatchObject({ code: EXIT.ok, err: '', signers: [signer] })
})

it.each([[LIST], [['status']], [['map']], [['install', '--yes']]])(
  '%j uses AWS_DEFAULT_REGION only if nothing else sets a Region',
  async (argv) => {
    const inProfile = (name: string, shell: Shell) => runIn(shell, [...argv, '--profile', name])

    expect(await inProfile('nowhere', {})).toMatchObject({ signers: [], err: expect.stringContaining('No Region') })
    expect(await inProfile('nowhere', REGION)).toMatchObject({
      signers: ['NOWHERE us-west-2'],
      err: expect.not.stringContaining('AWS_DEFAULT_REGION'),
    })
    expect(await inProfile('test', REGION)).toMatchObject({
      signers: [],
      err: expect.stringContaining('AWS_DEFAULT_REGION is us-west-2'),
    })
    expect(await inProfile('mistyped', REGION)).toMatchObject({
      signers: [],
      err: expect.stringContaining('Invalid Region'),
    })
  },
)
