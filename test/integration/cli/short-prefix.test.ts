import { afterAll, beforeAll, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/consumer/index.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { replay } from '../../../src/ops/index.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { EXIT } from '../../support/command-line.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

async function openShop() {
  const pay = on('order.placed', 'pay', async ({ data }, ctx) => {
    if (data === 'cause') await ctx.commit([], { events: [{ source: 'shop', type: 'order.placed', data: 'bad' }] })
    if (data === 'bad') throw permanentError('refused')
  })
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [pay] } })
  const tableName = world.system.outboxTable
  return {
    ...world,
    stored: async () => [await world.scan(tableName), await world.scan(world.ledger.tableName), world.queue.depth()],
    /** Writes an event whose id starts with `prefix`. */
    writeAs: async (prefix: string, event: Partial<NewEvent> = {}): Promise<void> => {
      const clock = { ...world.clock, id: () => prefix + world.clock.id().slice(prefix.length) }
      const events = [{ source: 'shop', type: 'order.placed', data: {}, ...event }]
      await createOutbox({ client: engine.client, tableName, clock }).transact({ events })
    },
  }
}

const CHANGES = ['forget', 'forget --scan', 'redrive', 'discard', 'discard --related', 'discard --cause']

it.for<[string, string, Partial<NewEvent>, Partial<NewEvent>]>([
  ['a number that begins the id of a finished event', '731904', {}, {}],
  ['a key in uppercase', 'A12345', {}, { key: 'A12345' }],
  ['the key of an event in a group', 'b123456', {}, { key: 'b123456', group: 'ann' }],
  ['a key that begins the id of a dead letter', '731904', { data: 'bad' }, { key: '731904' }],
])('no command changes anything for %s', async ([, name, matched, meant]) => {
  const shop = await openShop()
  await shop.writeAs(name.toLowerCase(), matched)
  await shop.write(meant)
  await shop.run()
  const before = await shop.stored()
  for (const command of CHANGES) {
    const err = expect.stringContaining(`${name} is ambiguous`)
    expect(await shop.type(`${command} ${name} --reason test --yes`), command).toMatchObject({
      code: EXIT.refused,
      err,
    })
  }
  expect(await shop.stored()).toEqual(before)

  const { code, out } = await shop.type(`replay ${name} --handler shop/pay --force --scan --yes`)
  expect(code).toEqual(EXIT.incomplete)
  expect(out).toEqual(expect.stringContaining('ambiguous'))
  expect(shop.queue.depth().visible).toBe(0)
  expect((await shop.type(`show ${name}`)).out).toContain(name.toLowerCase())
})

it('finds the key of an event that no handler has started', async () => {
  const shop = await openShop()
  await shop.writeAs('a12345')
  await shop.run()
  await shop.write({ key: 'A12345', group: 'ann' })
  await shop.relayPending()
  expect((await shop.type('forget A12345 --yes')).err).toContain('is ambiguous')
})

it('other prefixes name their event', async () => {
  const shop = await openShop()
  await shop.writeAs('111111', { data: 'bad' })
  await shop.writeAs('22222222')
  await shop.writeAs('c33333')
  await shop.writeAs('d44444', { key: 'd44444' })
  await shop.run()
  await shop.writeAs('555555')
  await shop.relayPending()
  await shop.writeAs('666666')
  for (const prefix of ['111111', '22222222', 'C33333', 'd44444', '555555', '666666'])
    expect(await shop.type(`forget ${prefix}`), prefix).toMatchObject({ code: EXIT.ok })
})

it('the other names of a list still count', async () => {
  const shop = await openShop()
  await shop.writeAs('111111', { data: 'bad' })
  await shop.writeAs('222222')
  await shop.writeAs('c33333')
  await shop.run()
  const { code, out, err } = await shop.type('redrive 222222 111111 --yes --json')
  expect(code).toEqual(EXIT.incomplete)
  expect(JSON.parse(out).done).toEqual(1)
  expect(err).toContain('222222 is ambiguous')
  const events = [{ id: '222222' }, { id: 'c33333' }]
  const summary = await replay(
    { ...shop.system, clock: shop.clock },
    { force: true, events, handlers: ['shop/pay'], by: 'test', onEstimate: () => true },
  )
  expect(summary).toMatchObject({ replayed: 1, leftBecause: { ambiguous: 1 } })
})

it.each(['', ' --scan'])('redrive%s takes a number for a finished cause, unless it is a key', async (scan) => {
  const shop = await openShop()
  await shop.writeAs('4829137', { data: 'cause' })
  await shop.run()
  await shop.run()
  const refused = { code: EXIT.refused, err: expect.stringContaining('4829137 is ambiguous') }
  expect(await shop.type(`discard --cause 4829137 --reason test --yes${scan}`)).toMatchObject(refused)
  const { code, out } = await shop.type(`redrive --cause 4829137 --yes --json${scan}`)
  expect(code).toEqual(EXIT.ok)
  expect(JSON.parse(out).done).toEqual(1)

  await shop.write({ key: '4829137' })
  await shop.run()
  expect(await shop.type(`redrive --cause 4829137 --yes${scan}`)).toMatchObject(refused)
})
