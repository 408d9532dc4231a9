import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, createLedger, type HandlerOptions, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { gapsIn } from '../../support/gaps.ts'

async function start() {
  const aws = await startLocalAws({ tables: { loans: ['id'] } })
  const warn = vi.spyOn(console, 'warn').mockReturnValue()
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  onTestFinished(async () => {
    await aws.stop()
    warn.mockRestore()
    vi.unstubAllEnvs()
  })
  const said = (): string[] => gapsIn(warn.mock.calls.splice(0).flat())
  const write = (type: string) =>
    createOutbox()
      .transact({ events: [event(type)] })
      .then(() => aws.idle())
  return { aws, said, write }
}

const event = (type: string) => ({ source: 'shop', type, data: {} })

it('runHandler warns about a handler that writes or cancels events without declaring `emits`', async () => {
  const { aws, said } = await start()
  const timer = { ...event('due'), timer: 't', deliverAt: Date.now() + 60_000 }
  const handlers = (options: (...emits: string[]) => HandlerOptions) => [
    on('a', 'remind', (_, ctx) => ctx.commit([], { events: [timer] }), options('due')),
    on('a', 'cancel', (_, ctx) => ctx.commit([], { cancels: [{ source: 'shop', timer: 't' }] }), options()),
    on(
      'a',
      'page',
      (_, { commit, cursor = 0 }) =>
        commit([], { events: [event(cursor < 2 ? 'mail' : "it's over")], next: cursor < 2 && cursor + 1 }),
      options("it's over", 'mail'),
    ),
    on('a', 'save', (_, ctx) => ctx.commit([{ Put: { TableName: 'loans', Item: { id: '1' } } }], { events: [] })),
  ]
  for (const handler of [...handlers(() => ({})), ...handlers(() => ({}))]) await aws.runHandler(handler, { data: {} })
  expect(said()).toEqual([
    expect.stringMatching(/^remind commits 'due' .* unless .* `emits: \['due'\]`/),
    expect.stringMatching(/^cancel commits a cancel .* `emits: \[\]`/),
    expect.stringMatching(/^page commits 'mail' /),
    expect.stringContaining("`emits: ['it\\'s over', 'mail']`"),
  ])
  for (const handler of handlers((...emits) => ({ emits }))) await aws.runHandler(handler, { data: {} })
  expect(said()).toEqual([])
})

it('the test kit warns once about a committed event type that is missing from `emits`', async () => {
  const { aws, said, write } = await start()
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const ship = on('placed', 'ship', (_, ctx) => ctx.commit([], { events: [event('b')] }), { emits: ['a'] })
  await aws.deliverTo(createConsumer({ name: 'shipping', handlers: [ship], ignore: ['b'], logger }))
  await write('placed')
  await aws.runHandler(ship, { data: {} })
  expect(said()).toEqual([
    expect.stringMatching(/^shipping\/ship commits 'b' .* unless a route takes it.* `emits: \['a', 'b'\]`\.$/),
  ])
  expect((await aws.events()).length).toEqual(3)
  expect(logger.warn.mock.calls).toEqual([])
})

it("runHandler warns about a missing `emits` option even if the handler's commit fails", async () => {
  const { aws, said } = await start()
  const ConditionCheck = { TableName: 'loans', Key: { id: '1' }, ConditionExpression: 'attribute_exists(id)' }
  const lend = on('a', 'lend', (_, ctx) =>
    ctx.commit([{ ConditionCheck }], { events: [event('lent')] }).catch(() => {}),
  )
  expect((await aws.runHandler(lend, { data: {} })).events).toEqual([])
  expect(said()).toEqual([expect.stringMatching(/^lend commits 'lent' /)])
})

it('deliverTo warns that consumers sharing a rate limit name may together exceed the limit', async () => {
  const { aws, said } = await start()
  const send = (name: string, limit: string) =>
    on('a', name, () => {}, { rateLimit: { name: limit, runs: 1, perSeconds: 1 } })
  await aws.deliverTo(
    createConsumer({ name: 'c', handlers: [send('send', 'mail')] }),
    { name: 'b', handlers: [send('send', 'mail')] },
    { name: 'a', handlers: [send('send', 'mail'), send('one', 'sms'), send('two', 'sms')] },
  )
  expect(said()).toEqual([expect.stringMatching(/^a\/send, b\/send and c\/send have the rate limit 'mail'.* 3 times/)])
})

it('deliverTo warns if handlers use the same rate limit name with different rates', async () => {
  const { aws, said } = await start()
  const send = (runs: number) => on('a', 'send', () => {}, { rateLimit: { name: 'mail', runs, perSeconds: 1 } })
  await aws.deliverTo({ name: 'a', handlers: [send(1)] }, { name: 'b', handlers: [send(5)] })
  expect(said()).toContainEqual(
    expect.stringMatching(/'mail' is 1 in 1 s for a\/send and 5 in 1 s for b\/send.*if they share/),
  )
})

it('deliverTo does not warn about a consumer that sets both the `ledger` and `outbox` options', async () => {
  const { aws, said, write } = await start()
  const client = aws.dynamo
  const ship = on('placed', 'ship', (_, ctx) => ctx.commit([], { events: [event('b')] }), { emits: ['b'] })
  const options = { name: 'shipping', handlers: [ship], ignore: ['b'], ledger: createLedger({ client }) }
  await aws.deliverTo({ ...options, outbox: createOutbox({ client }) })
  await write('placed')
  expect(said()).toEqual([])
  expect((await aws.events()).length).toEqual(2)
})
