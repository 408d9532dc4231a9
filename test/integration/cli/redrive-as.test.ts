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

it('`redrive --as` reports a dead letter that the new name has discarded, and its advice runs the event', async () => {
  const options = { onDeadLetter: 'hold' } as const
  const paid: (string | undefined)[] = []
  const retrying = on('order.placed', 'pay', () => Promise.reject(new Error('down')), options)
  const renamed = on('order.placed', 'charge', () => Promise.reject(permanentError('declined')), options)
  const fixed = on('order.placed', 'pay', ({ key }) => void paid.push(key), options)
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [retrying] } })
  const command = (...args: string[]) => runCommand([...args, ...world.where])
  const redrive = (...flags: string[]) => command('redrive', '--handler', 'shop/charge', '--as', 'shop/pay', ...flags)

  const id = await world.write({ type: 'order.placed', key: '1', group: 'g' })
  await world.write({ type: 'order.placed', key: '2', group: 'g' })
  await world.run()
  world.deploy({ handlers: [renamed] })
  await world.run(60_000)
  await command('discard', '--handler', 'shop/pay', '--retrying', '--reason', 'renamed', '--yes')
  world.deploy({ handlers: [fixed] })

  for (const flags of [[], [id], ['--yes'], ['--yes'], [id, '--yes']]) {
    const { code, out, err } = await redrive(...flags)
    const text = `${out} ${err}`.replace(/\s+/g, ' ')
    expect(code).toBe(EXIT.ok)
    expect(text).toContain('; 1 left under the former name.')
    expect(text).toContain('`replay` with --handler shop/pay --with-discarded')
    expect(text).not.toMatch(/not selected|Nothing matches|No selected|do not run before/)
    await world.run()
  }

  const replayed = await command('replay', id, '--handler', 'shop/pay', '--with-discarded', '--force', '--yes')
  expect(replayed.code).toBe(EXIT.ok)
  await world.run()
  expect(await redrive('--out-of-order', '--yes')).toMatchObject({ code: EXIT.ok })
  await world.run()
  expect(paid).toEqual(['2', '1'])
  expect(JSON.parse((await command('dead-letters', '--json')).out)).toMatchObject({ total: 0 })
})
