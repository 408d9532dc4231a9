import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../src/handler/define/handler.ts'
import { runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { declared } from '../../support/setups/fan-out.ts'
import { serveParameters, startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: Awaited<ReturnType<typeof startDynamo>>
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/** Sets up four mail events in one group. The first has failed, and the rate limit delays its retry. */
async function openBacklog() {
  const events = ['a', 'b', 'c', 'd'].map((key) => ({ source: 'mail', type: 'mail', key, group: 'g', data: {} }))
  const refuse = () => Promise.reject(new Error('no credit'))
  const handlers = [
    on('order.placed', 'fan-out', (_, ctx) => ctx.commit([], { events })),
    on('mail', 'send', refuse, { rateLimit: { runs: 1, perSeconds: 3600 } }),
  ]
  const world = await startSystemWithCli(engine.client, { shop: { handlers } })
  await world.write({ key: 'spring' })
  await world.run(3 * MINUTE)
  return world.type
}

it("`list` shows a failed event's error while a rate limit delays the retry", async () => {
  const { code, words } = await (await openBacklog())('list --state retrying')
  expect(code).toBe(0)
  expect(words).toMatch(/shop\/send, failed: Error: no credit. Its retry is waiting .* 1 of them has failed/)
  expect(words).toMatch(/only queued.* about 3 more messages for shop/)
  expect(words).not.toContain('--related')
})

it('`discard --related` exits with 1 when a DynamoDB write is denied', async () => {
  const type = await openBacklog()
  let mayWrite = false
  const proxy = createServer(async (request, response) => {
    const [target, body] = [String(request.headers['x-amz-target']), await text(request)]
    const headers = { 'x-amz-target': target, 'content-type': 'application/x-amz-json-1.0' }
    const signed = {
      authorization: String(request.headers.authorization),
      'x-amz-date': String(request.headers['x-amz-date']),
    }
    const answer =
      mayWrite || !target.endsWith('TransactWriteItems')
        ? await fetch(engine.endpoint, { method: 'POST', headers: { ...headers, ...signed }, body })
        : Response.json({ __type: 'AccessDeniedException', message: 'not allowed' }, { status: 400 })
    response.writeHead(answer.status, headers).end(await answer.text())
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void proxy.close().closeAllConnections())
  vi.stubEnv('AWS_ENDPOINT_URL_DYNAMODB', `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`)

  const line = 'discard shop spring --related --reason test --yes'
  expect(await type(line)).toMatchObject({
    code: 1,
    words: expect.stringMatching(/permission is missing.* might still be running/),
  })
  mayWrite = true
  expect(await type(line)).toMatchObject({ code: 0, words: expect.stringContaining('4 rows discarded') })
})

it('`discard --related` warns about a scheduled follow-up event that has no known handler', async () => {
  const events = [{ source: 'mail', type: 'mail', data: {}, deliverAt: new Date(Date.now() + 60 * MINUTE) }]
  const handlers = [on('order.placed', 'fan-out', (_, ctx) => ctx.commit([], { events }))]
  const world = await startSystemWithCli(engine.client, { shop: { handlers } })
  await world.write({ key: 'spring' })
  await world.run()
  const { code, out } = await world.type('discard shop spring --related --reason test --yes')
  expect(code).toEqual(0)
  expect(out).toEqual(expect.stringContaining('1 unfinished event has no known handler'))
})

it.each([
  [
    'finished',
    0,
    /Region: \S+ The event has 2 effects\. No unfinished work .* 6 rows closed only as a precaution[^.]*\. ! 1 event was already handled[^:]*: \S+ $/,
  ],
  ['unfinished', 1, /Region: \S+ Types: 1 mail\..* 1 row discarded.* 6 more rows closed only as a precaution/],
])('`discard --related` does not present precautions as stopped work if the fan-out is %s', async (_, open, says) => {
  const events = [0, 1].map((data) => ({ source: 'mail', type: 'mail', data }))
  const handlers = [
    on('order.placed', 'fan-out', (_, ctx) => ctx.commit([], { events })),
    on('mail', 'send', ({ data }) => Number(data) < open && Promise.reject(new Error('no credit'))),
    on('user.added', 'welcome', () => {}),
  ]
  const world = await startSystemWithCli(engine.client, { shop: { handlers } })
  await world.write({ key: 'spring' })
  await world.run()
  const { outboxTable, consumers } = declared(world.system, [{ name: 'shop', handlers }], 'names')
  await serveParameters({
    'Shop/Outbox': {
      kind: 'outbox',
      outboxTable,
      relay: 'relay',
      sweeper: 'sweeper',
      queues: [consumers[0]?.queueUrl],
    },
    'Shop/Consumer': { kind: 'consumer', handler: 'function', ...consumers[0] },
  })
  const type = (flag: string) => runCommand(['discard', 'shop', 'spring', '--related', '--reason', 'test', flag])
  expect(JSON.parse((await type('--json')).out)).toMatchObject({
    rows: 6 + open,
    precautions: 6,
    counts: { 'shop/welcome': { 'not started': 3 } },
  })
  const { code, out } = await type('--yes')
  expect(code).toEqual(0)
  expect(out.replace(/\s+/g, ' ')).toEqual(expect.stringMatching(says))
})
