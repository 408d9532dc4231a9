import { afterAll, expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

const dynamo = await startDynamo()
afterAll(dynamo.stop)

/** "Old Street" is a dead letter, and the cause is fixed. "New Street" comes after it in the group. */
async function openShop(options: Parameters<typeof on>[3]) {
  const streets: unknown[] = []
  let isFixed = false
  const save = ({ data }: { readonly data: unknown }): void => {
    if (data === 'Old Street' && !isFixed) throw permanentError('no')
    streets.push(data)
  }
  const world = await startSystemWithCli(dynamo.client, { crm: { handlers: [on('moved', 'address', save, options)] } })
  for (const data of ['Old Street', 'New Street']) await world.write({ type: 'moved', group: 'ann', data })
  await world.run()
  isFixed = true

  const type = async (line: string) => {
    const { code, out } = await runCommand([...line.split(' '), ...world.where])
    await world.run()
    return { code, out: out.replace(/\s+/g, ' ') }
  }
  const { items } = JSON.parse((await type('dead-letters --each --json')).out)
  return { streets, type, id: items.find(({ state }: { state: string }) => state === 'dead').id as string }
}

it('`redrive` keeps an overtaken dead letter and exits with 1, until you add --out-of-order', async () => {
  const { streets, type, id } = await openShop(CONTINUE)
  for (const line of ['redrive --all', 'redrive --all --yes', `redrive ${id} --yes`]) {
    const { code, out } = await type(line)
    expect(code).toBe(1)
    expect(out).toContain('; 1 kept.')
    expect(out).toMatch(/! Later events of group ann of shop .* are kept.* add --out-of-order\./)
    expect(out).not.toMatch(/Add --yes|No selected dead letter/)
  }
  expect(streets).toEqual(['New Street'])

  expect(await type('redrive --all --out-of-order')).toEqual({ code: 0, out: expect.stringContaining('can overwrite') })
  expect(streets).toEqual(['New Street'])
  expect((await type('redrive --all --out-of-order --yes')).code).toBe(0)
  expect(streets).toEqual(['New Street', 'Old Street'])
})

it('each command names what holds a group, and the command that `status` prints releases it', async () => {
  const { streets, type, id } = await openShop({})
  for (const line of ['status', 'dead-letters', `show ${id}`]) {
    const { out } = await type(line)
    expect(out).toContain(`crm/address holds group ann of shop: 1 parked event behind ${id}, for crm/address`)
    expect(out).toMatch(/To release a held group, redrive or discard its dead letter.*'continue'/)
  }

  expect((await type('status')).out).toContain(`dynamodb-outbox redrive ${id}`)
  expect((await type(`redrive ${id} --yes`)).code).toBe(0)
  expect(streets).toEqual(['Old Street', 'New Street'])
})

it('`status` and `dead-letters` say that a removed handler blocks a group, and what releases it', async () => {
  const shipped: unknown[] = []
  const mail = on('placed', 'mail', () => Promise.reject(permanentError('no')))
  const ship = on('placed', 'ship', ({ key }) => void shipped.push(key))
  const world = await startSystemWithCli(dynamo.client, { shop: { handlers: [mail, ship] } })
  const type = async (line: string) => (await runCommand([...line.split(' '), ...world.where])).out.replace(/\s+/g, ' ')
  for (const key of ['1', '2', '3']) await world.write({ type: 'placed', group: 'ann', key })
  await world.run()
  expect(await type('dead-letters')).toContain('1 dead letter with 1 kind of failure, and 2 parked events.')

  world.deploy({ handlers: [ship] })
  await world.write({ type: 'placed', group: 'bob', key: 'other' })
  await world.run()
  for (const line of ['status', 'dead-letters'])
    expect(await type(line), line).toContain('shop/mail is no longer deployed')

  const kept = await runCommand(['redrive', '--all', '--yes', ...world.where])
  expect(kept).toMatchObject({ code: 1, out: expect.stringMatching(/its handler is no longer\s+deployed/) })

  const command = 'redrive --handler shop/mail --set-aside'
  expect(await type('status')).toContain(command)
  expect(await type(command)).toMatch(/would be set aside.*Add --yes/)
  const done = await runCommand([...command.split(' '), '--yes', ...world.where])
  expect(done).toMatchObject({ code: 0, out: expect.stringContaining('1 held group continues.') })
  await world.run()
  expect(await type('dead-letters')).toContain('3 dead letters')
  expect(shipped).toEqual(['1', 'other', '2', '3'])
})

it("a discard of a removed handler's dead letter says that its group stays held, also with --yes", async () => {
  const shipped: unknown[] = []
  const mail = on('placed', 'mail', () => Promise.reject(permanentError('no')))
  const ship = on('placed', 'ship', ({ key }) => void shipped.push(key))
  const world = await startSystemWithCli(dynamo.client, { shop: { handlers: [mail, ship] } })
  const type = async (line: string) => (await runCommand([...line.split(' '), ...world.where])).out.replace(/\s+/g, ' ')
  for (const key of ['1', '2']) await world.write({ type: 'placed', group: 'ann', key })
  await world.run()
  world.deploy({ handlers: [ship] })
  await world.write({ type: 'placed', group: 'bob', key: 'other' })
  await world.run()

  for (const flags of ['', ' --yes']) {
    const said = await type(`discard --handler shop/mail --reason test${flags}`)
    expect(said, flags).toMatch(
      /1 group stays held\. shop\/mail is no longer deployed.*--handler shop\/mail --set-aside/,
    )
    expect(said, flags).not.toMatch(/will run|continues/)
  }
  await world.run()
  expect(shipped).toEqual(['1', 'other'])

  await type('redrive --handler shop/mail --set-aside --yes')
  // The consumer retries the discard's message for ten minutes, in case the handler is being deployed.
  await world.run(11 * MINUTE)
  expect(shipped).toEqual(['1', 'other', '2'])
})
