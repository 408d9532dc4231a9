import { afterAll, expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { discard, listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'
import { openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

const dynamo = await startDynamo()
afterAll(dynamo.stop)

async function openShop(name: string) {
  const pay = on('order.placed', 'pay', () => Promise.reject(permanentError('no')))
  const world = await startSystemWithCli(dynamo.client, { [name]: { handlers: [pay] } })
  await world.write({ key: '1' })
  await world.run()
  const type = async (line: string) => {
    const { code, out } = await runCommand([...line.split(' '), ...world.where])
    return { code, out: out.replace(/\s+/g, ' ') }
  }
  return { type, dead: async () => (await listDeadLetters(world.system)).items.length }
}

it.each(['worker', 'relay'])('`--handler %s` says how to select a consumer of that name', async (name) => {
  const { type, dead } = await openShop(name)
  const advice = `Name the handler in full, as in --handler ${name}/pay.`
  for (const command of ['dead-letters', 'redrive --yes', 'discard --reason test --yes']) {
    const { code, out } = await type(`${command} --handler ${name}`)
    expect(code).toBe(EXIT.ok)
    expect(out).toContain(advice)
    expect(out).not.toContain('No dead letters.')
  }
  expect((await type('dead-letters --handler relay --handler worker')).out).toContain(advice)
  expect(await dead()).toBe(1)

  const listed = await type(`dead-letters --handler ${name}/pay`)
  expect(listed.out).toContain('1 dead letter')
  expect(listed.out).not.toContain('Not checked')
  await type(`discard --reason test --yes --handler ${name}/pay`)
  expect(await dead()).toBe(0)
})

it('`--handler worker` does not warn if no consumer has that name', async () => {
  const { type } = await openShop('workers')
  expect(await type('dead-letters --handler worker')).toEqual({ code: EXIT.ok, out: 'No dead letters. ' })
})

it('the library also warns if only `createConsumer` has that name', async () => {
  const shop = openWiredShop({ name: 'worker' })
  await shop.order([1])
  const select = { handler: 'worker' }
  const warned = { unchecked: [expect.stringContaining('--handler worker/pay')] }
  expect(await listDeadLetters(shop.system, { select })).toMatchObject({ ...warned, items: [] })
  for (const act of [redrive, discard]) expect(await act(shop.system, { ...WHY, select })).toMatchObject(warned)
  expect(await shop.listed()).toEqual(['1 dead'])
})

it('dead rows are still listed if the ledger cannot be read', async () => {
  const shop = openWiredShop({ consumers: ['worker'] })
  shop.operator.always(asks('Query', shop.ledgerTable), refused('InternalServerError'))
  expect(await listDeadLetters(shop.system, { select: { handler: 'worker' } })).toMatchObject({
    unchecked: [expect.stringContaining('--handler worker/<handler>')],
  })
})
