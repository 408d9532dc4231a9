import { afterAll, beforeAll, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { discard } from '../../../src/ops/index.ts'
import { createPublisher, createSweeper } from '../../../src/relay/index.ts'
import { runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { through } from '../../support/faults/through.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

it('`dead-letters` and `show` name the destination that rejected an event, and the reason keeps its text', async () => {
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
  const { dynamo: client, outboxTable: tableName } = world.system
  const rejecting = (name: string) =>
    createPublisher({ name, send: async () => ({ status: 'refused', reason: 'too large' }) })
  const routes = [
    { to: [createPublisher({ name: 'kafka', send: async () => ({ status: 'accepted' }) }), rejecting('strict')] },
    { type: 'order.paid', to: rejecting('unasked') },
  ]
  // The sweeper sends only events that are overdue.
  const clock = { ...world.clock, now: () => Date.now() - 3 * MINUTE }
  const events = [{ source: 'shop', type: 'order.placed', key: 'k', data: {} }]
  await createOutbox({ client, tableName, clock }).transact({ events })
  await createSweeper({ client, tableName, routes, clock: world.clock })()

  const run = async (...args: string[]) => (await runCommand([...args, ...world.where])).out.replace(/\s+/g, ' ')
  expect(await run('dead-letters')).toContain('too large (not accepted by strict)')
  expect(await run('dead-letters', '--each')).toContain('relay: too large (not accepted by strict)')
  expect(await run('show', 'shop', 'k')).toMatch(/accepted by:? kafka failure:? too large not accepted by:? strict/)
  expect(JSON.parse(await run('dead-letters', '--each', '--json')).items).toMatchObject([{ reason: 'too large' }])
})

it('a failure that is pasted with its destinations selects only the rows of those', async () => {
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
  const { dynamo: client, outboxTable: tableName } = world.system
  const reasons = { a: 'too large', ab: 'too large', c: 'invalid' }
  const routes = Object.entries(reasons).map(([name, reason]) => ({
    type: name,
    to: createPublisher({ name, send: async () => ({ status: 'refused', reason }) }),
  }))
  routes.push(...routes.slice(0, 2).map((route) => ({ ...route, type: 'both' })))
  for (const type of [...Object.keys(reasons), 'both']) await world.write({ type, key: type })
  world.skip(3 * MINUTE)
  await createSweeper({ client, tableName, routes, clock: world.clock })()

  const run = async (...args: string[]) => (await runCommand([...args, ...world.where])).out
  const [printed = ''] = /too large \(not accepted by (a, ab|ab, a)\)/.exec(await run('dead-letters')) ?? []
  for (const [failure, keys] of [
    [printed, 'a,ab,both'],
    ['too large (not accepted by a)', 'a'],
    [' too large (not  │\n│ accepted by ab) ', 'ab'],
    ['too large (not accepted by c)', ''],
    ['too large (not accepted by ba)', ''],
    ['too small (not accepted by a)', ''],
    ['too large (not accepted by ab', ''],
    ['too large (not accepted by c), invalid (not accepted by c, a)', ''],
    ['not too large (not accepted by a)', ''],
    [' (not accepted by a)', ''],
    ['too large (limit 256)', ''],
  ] as const)
    for (const command of ['dead-letters --each', 'redrive', 'discard --reason test']) {
      const { items, outcomes = items } = JSON.parse(await run(...command.split(' '), '--failure', failure, '--json'))
      expect(String(outcomes.map(({ key }: { key: string }) => key).sort()), `${command} ${failure}`).toBe(keys)
    }
  expect(await run('redrive', '--failure', printed)).not.toContain('Nothing matches')

  for (const name of ['AccessDeniedException', 'InternalServerError']) {
    const dynamo = through(client, (request, send) =>
      JSON.stringify(request.input).includes('"H#') ? Promise.reject(awsError(name)) : send(),
    )
    const plan = (failure: string) =>
      discard({ ...world.system, dynamo }, { select: { failure }, by: 'ann', reason: 'test', dryRun: true })
    expect([(await plan(printed)).planned, (await plan('too large')).planned], name).toEqual([0, 3])
  }
})

it.each([
  ['is a dead row too', 'refused', 'mail', 'kept'],
  ['is still pending', 'failed', 'mail', 'kept'],
  ['has reached only the same destination', 'refused', 'stock', 'planned'],
] as const)(
  '`redrive` checks the order for each destination, if the later event %s',
  async (_, status, taker, outcome) => {
    const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
    const { dynamo: client, outboxTable: tableName } = world.system
    const destination = (name: string) =>
      createPublisher({
        name,
        send: async ({ body }) => {
          const isOld = JSON.parse(body).subject === 'old'
          if (name === (isOld ? 'stock' : taker)) return { status: 'accepted' }
          if (isOld || status === 'refused') return { status: 'refused', reason: 'too large' }
          throw new Error('down')
        },
      })
    for (const key of ['old', 'new']) await world.write({ key, group: 'g' })
    world.skip(3 * MINUTE)
    await createSweeper({
      client,
      tableName,
      routes: [{ to: ['mail', 'stock'].map(destination) }],
      clock: world.clock,
    })()

    const plan = async (...flags: string[]) => {
      const { out } = await runCommand(['redrive', '--handler', 'relay', '--json', ...flags, ...world.where])
      const [oldest] = JSON.parse(out).outcomes
      return oldest
    }
    expect(await plan()).toMatchObject({ outcome })
    expect(await plan('--out-of-order')).toMatchObject({ outcome: 'planned' })
  },
)
