import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { describeVerified } from '../../../../src/cli/render-verified.ts'
import { render } from '../../../../src/cli/report.ts'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { redrive, replay, type VerifyResult } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { ANN, createRecorder, startLossySystem, startSystemWithVerifier } from '../../../support/setups/lossy-system.ts'

const PLAN = { afterSeconds: 0, repair: ANN, dryRun: true, outOfOrder: true }

const printed = (result: VerifyResult): string =>
  render(describeVerified(result, { action: 'repair', afterSeconds: 0, flags: {} }), { width: 999, systemFlags: '' })

it.for(['is queued', 'is not sent yet', 'is lost too'])(
  '`verify --repair --out-of-order` warns that a resent event will arrive out of order if the next event of its group %s',
  async (state) => {
    const world = await startSystemWithVerifier()
    await world.deliver({ key: '1', group: 'g' })
    await world.lose({ key: '2', group: 'g' })
    await world.write({ key: '4', group: 'g' })
    if (state !== 'is not sent yet') await world.relayPending()
    if (state === 'is lost too') world.queue.purge()
    expect((await world.check(PLAN)).overtaken).toMatchObject([{ group: 'g', late: ['shop/pay'] }])
  },
)

it("`verify --repair` does not warn about ordering if the group's later events go only to another consumer", async () => {
  const { handler } = createRecorder()
  const world = await startLossySystem({
    shop: { handlers: [handler('pay')] },
    mail: { handlers: [handler('thank', 'paid')] },
  })
  await world.deliver({})
  await world.lose({ group: 'g' })
  await world.deliver({ type: 'paid', group: 'g' })
  await world.write({ type: 'paid', group: 'g' })
  expect(await world.check(PLAN)).not.toHaveProperty('overtaken')
})

it("a dry run of `verify --repair` names the dead letter that blocks a lost event's group", async () => {
  const { handler, refusing } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('pay', undefined, { onDeadLetter: 'hold' })] } })
  refusing.add('pay 1')
  const id = await world.deliver({ key: '1', group: 'g' })
  await world.deliver({ key: '2', group: 'g' })
  await world.lose({ key: '3', group: 'g' })
  await world.deliver({ key: '4', group: 'g' })
  const blockedBy = { id, handler: 'shop/pay', state: 'dead' }
  expect((await world.check(PLAN)).overtaken).toMatchObject([{ group: 'g', blockedBy }])
})

it.each([
  ['names', {}, { handler: 'shop/pay', state: 'dead' }],
  ["ignores, for a handler with 'continue',", { onDeadLetter: 'continue' }, undefined],
] as const)("`verify --repair` %s another handler's dead letter that holds the group", async (_, options, expected) => {
  const { handler, refusing } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('ship', 'order.paid', options)] } })
  refusing.add('pay 1')
  const id = await world.deliver({ key: '1', group: 'g' })
  await world.lose({ key: '2', type: 'order.paid', group: 'g' })
  await world.deliver({ key: '3', type: 'order.paid', group: 'g' })
  const { overtaken = [] } = await world.check(PLAN)
  expect(overtaken.map(({ blockedBy }) => blockedBy)).toEqual([expected && { id, ...expected }])
})

it('`verify --repair` warns if the resent event will wait behind an event postponed by `retryLater`', async () => {
  const ship = on('order.paid', 'ship', () => Promise.reject(retryLater({ seconds: 60 })))
  const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay'), ship] } })
  await world.lose({ group: 'g' })
  const id = await world.deliver({ type: 'order.paid', group: 'g' })
  for (const dryRun of [true, false]) {
    const result = await world.check({ ...PLAN, dryRun })
    expect(result.overtaken).toMatchObject([{ blockedBy: { id, handler: 'shop/ship', state: 'waiting' } }])
    expect(printed(result)).toContain(`It queues behind ${id}, which is waiting in shop/ship`)
  }
})

it("`verify --repair` warns about ordering even if the group's outbox rows have expired", async () => {
  const world = await startSystemWithVerifier()
  world.refusing.add('pay 1')
  for (const key of ['1', '2']) await world.expire(await world.deliver({ key, group: 'g' }))
  await redrive(world.system, { select: { all: true }, ...ANN })
  world.queue.purge()
  expect((await world.check(PLAN)).overtaken).toMatchObject([{ group: 'g', late: ['shop/pay'] }])
})

it('`verify --repair` keeps a blocked group in its output when it truncates a long list of groups', async () => {
  const world = await startSystemWithVerifier()
  const group = { consumer: 'shop', source: 'shop', group: 'g', handlers: ['shop/pay'] }
  const blockedBy = { id: 'blocker', handler: 'shop/ship', state: 'waiting' } as const
  const overtaken = [...Array(20).fill(group), { ...group, blockedBy }]
  expect(printed({ ...(await world.check(PLAN)), overtaken })).toContain('It queues behind blocker')
})

it('`verify --repair` returns all out-of-order groups, but prints only the first ten', async () => {
  const world = await startSystemWithVerifier()
  const ids = [await world.lose({ group: 'GROUP' }), await world.lose({ group: 'GROUP' })]
  const { dynamo, outboxTable: TableName } = world.system
  const rows = (await world.scan(TableName)).filter(({ id }) => ids.includes(id?.S ?? ''))
  const copies = Array.from({ length: 149 }, (_, n) => JSON.parse(JSON.stringify(rows).replaceAll('GROUP', `g${n}`)))
  await Promise.all(copies.flat().map((Item) => dynamo.send(new PutItemCommand({ TableName, Item }))))
  const result = await world.check(PLAN)
  expect(new Set(result.overtaken?.map(({ group }) => group)).size).toBe(150)
  expect(printed(result)).toMatch(/In 150 groups.*… and 140 more \(--json lists all\)/s)
})

it('after resending an event out of order, `verify --repair` suggests a `replay` command that restores the order', async () => {
  const { handler, runs, retrying } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('index'), handler('charge')] } })
  await world.deliver({ key: '1', group: 'g' })
  world.skip(MINUTE)
  retrying.add('index 2')
  await world.deliver({ key: '2', group: 'g' })
  world.queue.purge()
  retrying.clear()
  await world.deliver({ key: '3', group: 'g' })
  const result = await world.check({ ...PLAN, dryRun: false })
  await world.run(300 * MINUTE)
  const [, name = '', from = ''] =
    /replay --source shop --group g --handler (\S+) --from (\S+) --again\n/.exec(printed(result)) ?? []
  runs.length = 0
  const selection = { force: true, source: 'shop', group: 'g', handlers: [name], from: Date.parse(from) }
  await replay({ ...world.system, clock: world.clock }, { ...selection, ...ANN })
  await world.run(MINUTE)
  expect(runs).toEqual(['index 2', 'index 3'])
})
