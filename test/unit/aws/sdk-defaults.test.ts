import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createDynamoClient } from '../../../src/aws/dynamo-client.ts'
import { sdkDefaults } from '../../../src/aws/sdk-defaults.ts'

let home = ''
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'outbox-home-'))
  for (const name of Object.keys(process.env))
    if (/^AWS_(?!REGION|ENDPOINT_URL|EC2_|ACCESS_|SECRET_)/.test(name)) vi.stubEnv(name, undefined)
  vi.stubEnv('HOME', home)
  vi.stubEnv('AWS_LAMBDA_FUNCTION_NAME', 'shop')
})
afterEach(() => {
  vi.unstubAllEnvs()
  rmSync(home, { recursive: true })
})

async function setting({ config }: DynamoDBClient, name: string) {
  const value = Reflect.get(config, name)
  // The SDK caches one setting for the whole process, in which an earlier test file may have applied `aws.env`.
  return typeof value === 'function' ? value({ forceRefresh: true }) : value
}

describe('an AWS SDK client that the package creates on Lambda', () => {
  it("is explicitly configured with the same values as the SDK's defaults", async () => {
    const names = Object.keys(sdkDefaults())
    const settings = (client: DynamoDBClient) => Promise.all(names.map((name) => setting(client, name)))
    expect(names).toContain('useFipsEndpoint')
    expect(await settings(createDynamoClient())).toEqual(await settings(new DynamoDBClient()))
  })

  it.each([
    ['AWS_USE_FIPS_ENDPOINT', 'true', 'useFipsEndpoint', true],
    ['AWS_USE_DUALSTACK_ENDPOINT', 'true', 'useDualstackEndpoint', true],
    ['AWS_RETRY_MODE', 'adaptive', 'retryMode', 'adaptive'],
    ['AWS_DEFAULTS_MODE', 'standard', 'defaultsMode', 'standard'],
    ['AWS_ACCOUNT_ID_ENDPOINT_MODE', 'disabled', 'accountIdEndpointMode', 'disabled'],
    ['AWS_AUTH_SCHEME_PREFERENCE', 'sigv4a', 'authSchemePreference', ['sigv4a']],
    ['AWS_SDK_UA_APP_ID', 'shop', 'userAgentAppId', 'shop'],
  ])('honors the environment variable %s', async (variable, text, name, value) => {
    vi.stubEnv(variable, text)
    expect(await setting(createDynamoClient(), name)).toEqual(value)
  })

  it.each(['AWS_CONFIG_FILE', 'AWS_SHARED_CREDENTIALS_FILE', 'AWS_DISABLE_CLOCK_SKEW_CORRECTION'])(
    'lets the SDK resolve its own settings if %s is set',
    (variable) => {
      vi.stubEnv(variable, 'set')
      expect(sdkDefaults()).toEqual({})
    },
  )

  it('lets the SDK resolve its own settings if ~/.aws exists', () => {
    mkdirSync(join(home, '.aws'))
    expect(sdkDefaults()).toEqual({})
  })
})

it('outside Lambda, an SDK client honors AWS_USE_FIPS_ENDPOINT set after the client was created', async () => {
  vi.stubEnv('AWS_LAMBDA_FUNCTION_NAME', undefined)
  const client = createDynamoClient()
  vi.stubEnv('AWS_USE_FIPS_ENDPOINT', 'true')
  expect(await client.config.useFipsEndpoint()).toBe(true)
})
