import { mkdtempSync, writeFileSync } from 'node:fs'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { afterEach, expect, inject, it, onTestFinished, vi } from 'vitest'
import { refuseAwsEndpoint } from '../../../src/testing/dynamodb/check-endpoint.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'

afterEach(() => void vi.unstubAllEnvs())

it.each([
  'https://dynamodb.eu-west-1.amazonaws.com',
  'http://DynamoDB-FIPS.us-east-1.AmazonAWS.com.:80/',
  ' dynamodb.eu-west-1.amazonaws.com:443',
  'https://111111111111.ddb.eu-west-1.amazonaws.com',
  'https://vpce-1.dynamodb.eu-west-1.vpce.amazonaws.com',
  'https://dynamodb.eu-west-1.api.aws',
  'https://dynamodb.cn-north-1.amazonaws.com.cn',
  'https://dynamodb.eusc-de-east-1.amazonaws.eu',
])('%s is an endpoint of AWS', (endpoint) => {
  expect(() => refuseAwsEndpoint('dynamoEndpoint', endpoint)).toThrow(/^dynamoEndpoint names .* an endpoint of AWS/)
})

it.each([
  'http://127.0.0.1:8000',
  'http://dynamodb:8000',
  'http://dynamodb.amazonaws.com.test',
  'http://ec2-192-0-2-1.compute-1.amazonaws.com:8000',
  'http://emulator-1.eu-west-1.elb.amazonaws.com',
])('%s can be an emulator', (endpoint) => {
  expect(() => refuseAwsEndpoint('dynamoEndpoint', endpoint)).not.toThrow()
})

/** In AWS's domain, but in no Region. */
const AWS = 'https://dynamodb.no-region.amazonaws.com'

/** Makes each connection fail before its DNS lookup. A loopback address proves that first. */
async function cutNetwork() {
  const connect = vi.spyOn(Socket.prototype, 'connect').mockImplementation(() => {
    throw new Error('no network')
  })
  onTestFinished(() => connect.mockRestore())

  for (const dynamoEndpoint of ['http://127.0.0.1:9', 'https://127.0.0.1:9'])
    await expect(startLocalAws({ dynamoEndpoint })).rejects.toMatchObject({ cause: { message: 'no network' } })
  return connect.mockClear()
}

it('the test kit refuses an endpoint of AWS without connecting, and names the setting', async () => {
  const connect = await cutNetwork()
  await expect(startLocalAws({ dynamoEndpoint: AWS })).rejects.toThrow(/^dynamoEndpoint names/)

  vi.stubEnv('DYNAMODB_ENDPOINT', AWS)
  await expect(startLocalAws()).rejects.toThrow(/^DYNAMODB_ENDPOINT names/)
  expect(connect).not.toHaveBeenCalled()
})

it.each([
  ['your shell', AWS],
  ['later.env', undefined],
])('`dev` refuses an endpoint of AWS from %s without connecting', async (origin, inShell) => {
  const connect = await cutNetwork()
  const folder = mkdtempSync(join(inject('testFiles'), 'endpoint-'))
  const flags = Object.entries({ 'first.env': 'http://127.0.0.1:9', 'later.env': AWS }).flatMap(([name, endpoint]) => {
    writeFileSync(join(folder, name), `DYNAMODB_ENDPOINT=${endpoint}`)
    return ['--env-file', join(folder, name)]
  })
  vi.stubEnv('DYNAMODB_ENDPOINT', inShell)

  const { code, err } = await runCommand(['dev', 'src/base/pool.ts', ...flags])
  expect(code).toBe(EXIT.refused)
  expect(err).toContain(`${origin} names dynamodb.no-region.amazonaws.com, an endpoint of AWS`)
  expect(connect).not.toHaveBeenCalled()
})
