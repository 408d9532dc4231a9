import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { readSection } from '../../support/project/pages.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

it('`redrive --as` warns of the new idempotency key, and its advice charges each card once', async () => {
  const charges = new Map<string, string>()
  const pay = on('order.placed', 'pay', ({ id, group }, { idempotencyKey }) => {
    if (group === 'charged') charges.set(idempotencyKey, id)
    throw permanentError('no response')
  })
  const charge = on('order.placed', 'charge', ({ id }, { idempotencyKey }) => {
    charges.set(idempotencyKey, id)
  })
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [pay] } })
  const redrive = (...flags: string[]) => runCommand(['redrive', '--handler', 'shop/pay', ...flags, ...world.where])
  const charged = await world.write({ type: 'order.placed', key: '1', group: 'charged' })
  const unpaid = await world.write({ type: 'order.placed', key: '2', group: 'unpaid' })
  await world.run()
  expect((await redrive()).err).not.toContain('idempotency key')

  world.deploy({ handlers: [charge] })
  const dryRun = await redrive('--as', 'shop/charge')
  expect(dryRun).toMatchObject({ code: EXIT.ok, err: expect.stringContaining('a new idempotency key') })

  // The provider still has the old key, but the runbook's first step does not apply. Its second leaves only `unpaid`.
  expect(await readSection('docs/operate/runbook.md#a-call-may-have-succeeded')).toMatch(
    /^1\. If the handler has kept its name, .* all events can run again/m,
  )
  const sent = await redrive('--as', 'shop/charge', unpaid, '--yes', '--json')
  expect(sent).toMatchObject({ code: EXIT.ok, err: expect.stringContaining('a new idempotency key') })
  expect(sent.out).not.toContain('idempotency key')

  const retried = await redrive('--as', 'shop/charge', unpaid, '--yes')
  expect(retried.err).toContain('a new idempotency key')

  await world.run()
  expect([...charges.values()]).toEqual([charged, unpaid])
})

it('a dead letter stays with its handler if you rename the namesake that is not deployed yet', async () => {
  const pay = vi.fn().mockRejectedValueOnce(permanentError('declined'))
  const refund = vi.fn()
  const deployed = on('order.placed', 'pay', pay)
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [deployed] } })
  const redrive = () => runCommand(['redrive', '--handler', 'shop/pay', '--yes', ...world.where])
  const addHandler = (name: string) => world.deploy({ handlers: [on('order.placed', name, refund), deployed] })
  await world.write({ type: 'order.placed', key: '1' })
  await world.run()
  expect(() => addHandler('pay')).toThrow('rename the one that is not deployed yet')

  addHandler('refund')
  await redrive()
  await redrive()
  await world.run()

  expect(pay).toHaveBeenCalledTimes(2)
  expect(refund).not.toHaveBeenCalled()
})
