import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/index.ts'

afterEach(() => {
  vi.restoreAllMocks()
})

const order = (data: unknown, more: object = {}) => ({ source: 'shop', type: 'order.placed', data, ...more })
const outboxOf = (aws: LocalAws) => createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })

describe('the test kit with an external DynamoDB emulator', () => {
  /**
   * Starts the test kit behind a proxy to a DynamoDB emulator. If `answer` is set, the proxy returns it for all PartiQL
   * requests. `rewrite` changes each request's body.
   */
  async function startBehind(answer?: readonly [status: number, body: string], rewrite = (body: string) => body) {
    const engine = await startLocalAws()
    const server = createServer(async (request, response) => {
      const body = rewrite(await text(request))
      const { host, connection, 'content-length': _, ...headers } = request.headers as Record<string, string>
      const pass = () => fetch(engine.address.dynamoEndpoint, { method: 'POST', headers, body })
      const isPartiQl = answer && headers['x-amz-target']?.endsWith('Statement')
      const result = isPartiQl ? new Response(answer[1], { status: answer[0] }) : await pass()
      response.writeHead(result.status).end(await result.text())
    })
    const warn = vi.spyOn(console, 'warn').mockReturnValue()
    onTestFinished(async () => {
      server.close().closeAllConnections()
      await engine.stop()
    })
    const aws = await startLocalAws({ dynamoEndpoint: `http://127.0.0.1:${await listen(server)}` })
    onTestFinished(aws.stop)
    return { aws, warn }
  }
  const ship = on('order.placed', 'ship', () => {})

  it.each([
    ['fails with an HTML page, as moto 5.2 does', [500, '<!doctype html>']],
    ['accepts a second INSERT of the same key', [200, '{"Responses":[{}]}']],
  ] as const)("warns at startup if the emulator's PartiQL implementation %s", async (_, answer) => {
    const { aws, warn } = await startBehind(answer)
    const lack = expect.stringMatching(/lacks the PartiQL.*moto.*Use dynoxide/)
    expect(warn.mock.calls).toEqual([[lack]])
    await expect(aws.runHandler(ship, { data: {} })).rejects.toMatchObject({ code: 'ENGINE_MISSING', message: lack })
    await outboxOf(aws).transact({ events: [order(1)] })
    expect(await aws.events()).toMatchObject([{ data: 1 }])
  })

  it('logs that PartiQL may be unsupported when a ledger request gets an HTML error page', async () => {
    const { aws, warn } = await startBehind([500, '<!doctype html>'])
    const ledger = createLedger({ client: aws.dynamo, tableName: aws.ledgerTable })
    await processOnce(ledger, { consumer: 'shop', handler: 'ship', eventId: 'e-1' }, () => {})
    expect(warn).toHaveBeenLastCalledWith(expect.stringMatching(/ledger unavailable.*moto.*PartiQL/))
  })

  it('names the emulator as the cause if it creates tables without their stream, as dynalite does', async () => {
    const withoutStream = (body: string) =>
      body && JSON.stringify({ ...JSON.parse(body), StreamSpecification: undefined })
    await expect(startBehind(undefined, withoutStream)).rejects.toMatchObject({
      code: 'INVALID_SETTING',
      message: expect.stringMatching(/created without a stream.* emulator .*dynalite.* Use dynoxide/),
    })
  })

  it('does not warn if the emulator supports PartiQL', async () => {
    const { aws, warn } = await startBehind()
    await aws.runHandler(ship, { data: {} })
    expect(warn).not.toHaveBeenCalled()
  })
})
