import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { EXIT, type Ran, runCommand } from '../../support/command-line.ts'

type Answer = (response: ServerResponse, tries: number) => unknown

/** Runs `status` in simulated time. Its first request, to SSM, must succeed before it sends another. */
async function runStatus(answer: Answer): Promise<{ readonly tries: number; readonly ms: number }> {
  let tries = 0
  const server = createServer((request, response) => {
    tries += 1
    request.resume()
    answer(response, tries)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    vi.useRealTimers()
    vi.unstubAllEnvs()
    server.close().closeAllConnections()
  })
  const environment = {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_REGION: 'eu-central-1',
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_CONFIG_FILE: '/dev/null',
    AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
  }
  for (const [name, value] of Object.entries(environment)) vi.stubEnv(name, value)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] })

  let ran: Ran | undefined
  void runCommand(['status']).then((result) => (ran = result))
  await once(server, 'request')
  let ms = 0
  for (; ran === undefined && ms < 120_000; ms += 10) {
    vi.advanceTimersByTime(10)
    await nextTurn()
  }
  expect(ran).toEqual({ code: EXIT.refused, out: '', err: expect.stringContaining('AWS is not responding') })
  return { tries, ms }
}

const SILENCES: [string, Answer][] = [
  ['does not respond', () => {}],
  ['stalls in the middle of a response', (response) => response.writeHead(200).write('{')],
]

it.each(SILENCES)('the CLI gives up within a minute if AWS %s from the start', async (_, answer) => {
  const { tries, ms } = await runStatus(answer)
  expect(tries).toBe(2)
  expect(ms).toBeLessThan(60_000)
})

it.each(SILENCES)('after a first answer, the CLI makes three 30-second attempts if AWS %s', async (_, answer) => {
  const firstPage = '{"Parameters":[],"NextToken":"more"}'
  const { tries, ms } = await runStatus((response, n) => (n === 1 ? response.end(firstPage) : answer(response, n)))
  expect(tries).toBe(1 + 3)
  expect(ms).toBeGreaterThanOrEqual(90_000)
})
