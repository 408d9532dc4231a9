import { afterAll, beforeAll, expect, it } from 'vitest'
import { runCommand } from '../../support/command-line.ts'
import { openCommanded } from '../../support/commanded.ts'
import { startDynamo, type TestDynamo } from '../../support/dynamo.ts'
import { createRecorder } from '../../support/verified.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/** Sets up a group whose first event was lost in a queue purge, and whose second event was handled. */
async function open() {
  const { handler, runs } = createRecorder()
  const world = await openCommanded(engine.client, { shop: { handlers: [handler('pay')] } })
  const id = await world.write({ key: '1', group: 'customer 7' })
  await world.relayPending()
  world.queue.purge()
  await world.write({ key: '2', group: 'customer 7' })
  await world.run()
  const type = async (...flags: string[]) => {
    const ran = await runCommand(['verify', '--after-seconds', '0', ...flags, ...world.where])
    return { ...ran, words: ran.out.replace(/[\s│]+/g, ' ') }
  }
  return { ...world, id, runs, type }
}

it('`verify` resends a lost event only with --repair --yes', async () => {
  const { type, id, run, runs, where } = await open()
  const young = await runCommand(['verify', ...where])
  expect(young).toMatchObject({ code: 0, out: expect.stringMatching(/^Looked up 0 of 2 deliveries: 0 unaccounted.\n/) })
  expect(young.out).toContain('Not looked up: 2 (sent in the last 6 h)')
  expect(young.out).not.toMatch(/Every event|on the way/)
  expect(young.out).toContain('  dynamodb-outbox verify --after-seconds 0 --outbox-table')
  const found = await type()
  expect(found).toMatchObject({ code: 1, words: expect.stringContaining(`${id} shop shop/pay`) })
  expect(found.words).toContain('It may only be late')
  expect(JSON.parse((await type('--json')).out)).toMatchObject({ ok: false, checked: 2, events: [{ id }] })

  const plan = await type('--repair')
  expect(plan.words).toContain('1 delivery would be sent again. Add --yes')
  expect(plan.words).toMatch(
    /overwrite a newer state, or set a timer .* suits only handlers that keep the latest state/,
  )
  expect(plan.out).toMatch(
    /replay --source shop --group 'customer 7' --handler shop\/pay --from \S+ --again --outbox-table/,
  )
  expect(plan.out).not.toMatch(/dynamodb-outbox .*--yes/)
  expect(plan.words).toMatch(/System: .* Region: eu-central-1. shop\/pay: 1 unaccounted/)
  await run()
  expect(runs).toEqual(['pay 2'])
  expect(await type('--repair', '--yes')).toMatchObject({ code: 1, words: expect.stringContaining('1 delivery sent') })
  await run()
  expect(runs).toEqual(['pay 2', 'pay 1'])
  expect(await type()).toMatchObject({ code: 0, words: expect.stringContaining('Every event is accounted for.') })
})

it('`verify` keeps --after-seconds and --except in suggested commands', async () => {
  const { handler } = createRecorder()
  const services = { shop: { handlers: [handler('pay')] }, audit: { handlers: [handler('log')] } }
  const world = await openCommanded(engine.client, services)
  await world.write({ key: '1' })
  await world.relayPending()
  const same = 'verify --after-seconds 0 --except audit'
  const type = async (line: string) => (await runCommand([...line.split(' '), ...world.where])).out
  const printed = (flags: string) => `\n  dynamodb-outbox ${same}${flags} --outbox-table ${world.system.outboxTable} `
  const found = await type(same)
  expect(found).toContain(printed(' --repair'))
  expect(found).toContain(printed(" --accept --reason 'not needed'"))
  expect(await type(`${same} --repair --yes`)).toContain(printed(''))
})

it("`verify --repair` resends events that were purged from a paused consumer's queue", async () => {
  const { handler, runs } = createRecorder()
  const world = await openCommanded(engine.client, { shop: { handlers: [handler('pay')] } })
  const type = (line: string) => runCommand([...line.split(' '), ...world.where])
  await world.write({ key: 'first' })
  await world.run()
  await type('pause shop --yes')
  world.deploy()
  await world.write({ key: 'purged' })
  await world.run()
  world.queue.purge()
  await world.write({ key: 'queued' })
  await world.run()
  const check = 'verify --after-seconds 0'
  expect((await type(check)).out).toContain('Probably on the way: 2')
  expect(await type(check)).toMatchObject({ code: 0, out: expect.stringContaining(`${check} --repair `) })
  expect(await type(`${check} --repair`)).toMatchObject({
    code: 0,
    out: expect.stringContaining('2 more would be sent'),
  })
  const { code, out } = await type(`${check} --repair --yes --json`)
  expect([code, JSON.parse(out)]).toMatchObject([0, { ok: true, repaired: 0, resent: 2 }])
  await type('resume shop --yes')
  await world.run(3_600_000)
  expect(runs.toSorted()).toEqual(['pay first', 'pay purged', 'pay queued'])
})

it('`verify --accept` acknowledges a lost event only when run with --reason and --yes', async () => {
  const { type, id } = await open()
  expect(await type('--accept', '--reason', 'test data')).toMatchObject({ code: 1 })
  expect(await type()).toMatchObject({ code: 1 })
  const { code, out } = await type('--accept', '--reason', 'test data', '--yes', '--json')
  expect(code).toBe(0)
  const counts = { 'shop/pay': { unaccounted: 1 } }
  expect(JSON.parse(out)).toMatchObject({ noted: { events: [{ id }] }, target: { counts } })
  expect(await type()).toMatchObject({ code: 0, words: expect.stringContaining('Accepted: 1.') })
})

it('`verify` rejects invalid flags before scanning the outbox table', async () => {
  const { type } = await open()
  for (const [flags, message] of [
    ['--yes', '--yes needs --repair or --accept'],
    ['--accept --yes', '--accept needs --reason'],
    ['--repair --accept', 'not both'],
    ['--after-seconds 6h', '--after-seconds must be a whole number'],
    ['--except shp', "the system's consumers: shop"],
  ] as const) {
    const { code, err } = await type(...flags.split(' '))
    expect([code, err], flags).toEqual([2, expect.stringContaining(message)])
    expect(err).not.toContain('Reading')
  }
})
