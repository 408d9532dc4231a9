import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, inject, it, onTestFinished, vi } from 'vitest'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { freePort } from '../../support/free-port.ts'

describe('`install`', () => {
  it.each<[string, readonly string[], Record<string, string>, RegExp]>([
    ['requires --yes to create tables in AWS', [], {}, /create the tables in AWS\. .*--yes/],
    [
      'requires --yes if --endpoint points to another machine',
      ['--endpoint', 'http://10.0.0.7:8000'],
      {},
      /another machine\. .*--yes/,
    ],
    [
      'requires --yes if AWS_ENDPOINT_URL points to another machine',
      [],
      { AWS_ENDPOINT_URL: 'http://127.0.0.1.example.org' },
      /another machine/,
    ],
    ['rejects an endpoint that is not a URL', ['--endpoint', 'here'], {}, /must be a URL/],
  ])('%s', async (_, more, env, message) => {
    const refused = { code: EXIT.refused, out: '', err: expect.stringMatching(message) }
    expect(await runCommand(['install', ...more], env)).toEqual(refused)
  })
})

describe('`demo`', () => {
  it('handles each event once and in order despite injected faults, with any AWS settings', async () => {
    onTestFinished(() => void vi.unstubAllEnvs())
    const config = join(inject('testFiles'), 'demo-config')
    writeFileSync(config, '[default]\nuse_fips_endpoint = true\n')
    vi.stubEnv('AWS_CONFIG_FILE', config)
    vi.stubEnv('AWS_USE_DUALSTACK_ENDPOINT', 'true')
    const orders = 60
    const [events, unpaid] = [3 * orders, orders / 10]
    const { code, out, err } = await runCommand(['demo', '--orders', String(orders), '--seed', '2', '--json'])
    expect(code, err + out).toBe(EXIT.ok)
    expect(err).toContain('SQS is down')
    expect(process.env['AWS_CONFIG_FILE']).toBe(config)
    const some = expect.toSatisfy((figure: number) => figure > 0)
    expect(JSON.parse(out)).toEqual({
      ...{ orders, handled: orders, events, delivered: events, paid: orders - unpaid, unpaid, canceled: unpaid },
      ...{ lost: 0, doubled: 0, outOfOrder: 0, deadLettered: 1, redriven: 1, outageSeconds: 100 },
      ...{ verified: events + unpaid, unaccounted: 0 },
      ...{ dropped: some, duplicatesSuppressed: some, latencyP50Ms: some, latencyP99Ms: some, seconds: some },
    })
  })

  it.each(['--orders', '--seed'])('rejects a non-numeric value for %s', async (flag) => {
    const refused = { code: EXIT.refused, out: '', err: expect.stringContaining(`${flag} must be`) }
    expect(await runCommand(['demo', flag, 'many'])).toEqual(refused)
  })

  it('prints an error if the DynamoDB emulator is unreachable', async () => {
    onTestFinished(() => void vi.unstubAllEnvs())
    vi.stubEnv('DYNAMODB_ENDPOINT', `http://127.0.0.1:${await freePort()}`)
    const refused = { code: EXIT.refused, out: '', err: expect.stringContaining('No DynamoDB answers') }
    expect(await runCommand(['demo'])).toEqual(refused)
  })
})
