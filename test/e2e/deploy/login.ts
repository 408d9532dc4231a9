import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { TIME_LIMITS } from './clients.ts'
import { run } from './shell.ts'

/** The Region of the environment or of its profile. */
export const currentRegion = (): Promise<string> => new DynamoDBClient(TIME_LIMITS).config.region()

/** Moves the emulator's keys and Region from the environment into a profile, which is how most people log in to AWS. */
export async function logInWithProfile(folder: string): Promise<void> {
  const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_REGION: region } = process.env
  const files = { AWS_CONFIG_FILE: join(folder, 'config'), AWS_SHARED_CREDENTIALS_FILE: join(folder, 'credentials') }
  await writeFile(files.AWS_CONFIG_FILE, `[profile owner]\nregion = ${region}\n`)
  await writeFile(
    files.AWS_SHARED_CREDENTIALS_FILE,
    `[owner]\naws_access_key_id = ${id}\naws_secret_access_key = ${secret}\n`,
  )
  for (const name of [
    'ACCESS_KEY_ID',
    'SECRET_ACCESS_KEY',
    'SESSION_TOKEN',
    'REGION',
    'DEFAULT_REGION',
    'DEFAULT_PROFILE',
  ])
    delete process.env[`AWS_${name}`]
  Object.assign(process.env, files, { AWS_PROFILE: 'owner' })
}

/** Returns an environment in which programs have only the permissions of this role. */
export async function assumeRole(arn: string): Promise<NodeJS.ProcessEnv> {
  const { Credentials, AssumedRoleUser } = await sts(['assume-role', '--role-arn', arn, '--role-session-name', 'ann'])
  // The SDK prefers a profile to the keys in the environment.
  const { AWS_PROFILE: _, ...withoutProfile } = process.env
  const region = await currentRegion()
  const env = {
    ...withoutProfile,
    AWS_REGION: region,
    AWS_DEFAULT_REGION: region,
    AWS_ACCESS_KEY_ID: Credentials.AccessKeyId,
    AWS_SECRET_ACCESS_KEY: Credentials.SecretAccessKey,
    AWS_SESSION_TOKEN: Credentials.SessionToken,
  }
  await assertCaller(env, AssumedRoleUser.Arn)
  return env
}

const SDK_USES_KEYS = `const { DynamoDBClient } = require('@aws-sdk/client-dynamodb')
new DynamoDBClient(${JSON.stringify(TIME_LIMITS)}).config.credentials()
  .then(({ accessKeyId }) => process.exit(accessKeyId === process.env.AWS_ACCESS_KEY_ID ? 0 : 1))`

/** The AWS CLI tells whose keys these are. It chooses credentials in another order than the SDK, so we ask both. */
async function assertCaller(env: NodeJS.ProcessEnv, arn: string): Promise<void> {
  assert.equal((await sts(['get-caller-identity'], env)).Arn, arn)
  const { code, err } = await run(process.execPath, ['-e', SDK_USES_KEYS], { env })
  assert.equal(code, 0, `The SDK does not act as ${arn}. ${err}`)
}

async function sts(args: readonly string[], env = process.env) {
  const { code, out, err } = await run('aws', ['sts', ...args, '--output', 'json'], { env })
  assert.equal(code, 0, err)
  return JSON.parse(out)
}

/** On a local endpoint, `install` ignores the profile and uses dummy keys, which this emulator rejects. */
export async function environmentForInstall(): Promise<NodeJS.ProcessEnv> {
  if (!process.env['AWS_ENDPOINT_URL']) return process.env
  const { accessKeyId, secretAccessKey } = await new DynamoDBClient(TIME_LIMITS).config.credentials()
  const keys = { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey }
  return { ...process.env, ...keys, AWS_REGION: await currentRegion() }
}
