import { afterAll, beforeAll, expect, it } from 'vitest'
import { consentToScan } from '../../../src/cli/render.ts'
import { describeVerified } from '../../../src/cli/render-verified.ts'
import { render } from '../../../src/cli/report.ts'
import { runCommand } from '../../support/command-line.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { createRecorder } from '../../support/setups/lossy-system.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/** Sets up a group whose first event was lost in a queue purge, and whose second event was handled. */
async function open() {
  const { handler, runs } = createRecorder()
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [handler('pay')] } })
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
  expect(young).toMatchObject({ code: 0, out: expect.stringMatching(/^Nothing was looked up/) })
  expect(young.out).toContain('Not looked up: 2 (sent in the last 6 h)')
  expect(young.out).not.toMatch(/Every event|on the way/)
  expect(young.out).toContain('  dynamodb-outbox verify --after-seconds 0 --outbox-table')
  const found = await type()
  expect(found).toMatchObject({ code: 1, words: expect.stringContaining(`${id} 1 shop/pay`) })
  expect(found.words).toContain('may only be late')
  expect(JSON.parse((await type('--json')).out)).toMatchObject({ ok: false, checked: 2, events: [{ id }] })

  const plan = await type('--repair', '--out-of-order')
  expect(plan.words).toMatch(/^Looked up .* 1 delivery would be sent again\. .* Add --yes to do it\. $/)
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
  const sent = await type('--repair', '--out-of-order', '--yes')
  expect(sent).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^1 delivery sent.*\n {2}dynamodb-outbox verify [^\n]*\n$/s),
  })
  expect(sent.out).not.toContain('unaccounted')
  expect(sent.words).toContain('Unless they are `replayable`, it also needs --force')
  await run()
  expect(runs).toEqual(['pay 2', 'pay 1'])
  expect(await type()).toMatchObject({ code: 0, words: expect.stringContaining('Every event is accounted for.') })
})

it('`verify` keeps --after-seconds and --except in suggested commands', async () => {
  const { handler } = createRecorder()
  const services = { shop: { handlers: [handler('pay')] }, audit: { handlers: [handler('log')] } }
  const world = await startSystemWithCli(engine.client, services)
  await world.write({ key: '1' })
  await world.relayPending()
  const same = 'verify --after-seconds 0 --except audit'
  const type = async (line: string) => (await runCommand([...line.split(' '), ...world.where])).out
  const printed = (flags: string) => `\n  dynamodb-outbox ${same}${flags} --outbox-table ${world.system.outboxTable} `
  const found = await type(same)
  expect(found).toContain(printed(' --repair'))
  expect(await type(`${same} --repair --yes`)).toContain(printed(''))
})

it.each([0, 1])("`verify` ends with the repair's command, and names --accept only in prose (%i recent)", (young) => {
  const events = [{ id: 'a', consumer: 'shop', handlers: ['shop/pay'] }]
  const result = {
    ok: false,
    whole: true,
    checked: 1,
    unaccounted: 1,
    waiting: 0,
    unknown: 0,
    skipped: {},
    events,
    young,
  }
  const report = describeVerified(result, { action: undefined, afterSeconds: 60, flags: {} })
  const text = render(report, { width: 999, systemFlags: '' })
  expect(text).toMatch(/\n {2}dynamodb-outbox verify --repair\n$/)
  expect(text.match(/.*--accept/g)).toEqual([expect.stringMatching(/^Only if no handler needs/)])
})

it("`verify --repair` resends events that were purged from a paused consumer's queue", async () => {
  const { handler, runs } = createRecorder()
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [handler('pay')] } })
  const { type } = world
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
  expect(code).toEqual(0)
  expect(JSON.parse(out)).toMatchObject({ ok: true, repaired: 0, resent: 2 })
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

it('the cost of a scan is printed unless it is tiny', () => {
  const printed: string[] = []
  const consent = consentToScan({
    err: (text: string) => printed.push(text),
    columns: 100,
    signal: AbortSignal.any([]),
  } as never)
  for (const rows of [200, 1_000_000]) expect(consent({ rows, bytes: rows * 1024, readUnits: rows / 8 })).toBe(true)
  expect(printed).toEqual(['Reading the whole table: about 1,000,000 rows, 976.6 MB, 125,000 read units.\n'])
})

it('`verify` rejects invalid flags before scanning the outbox table', async () => {
  const { type } = await open()
  for (const [flags, message] of [
    ['--yes', '--yes needs --repair or --accept'],
    ['--accept --yes', '--accept needs --reason'],
    ['--repair --accept', 'not both'],
    ['--after-seconds 6h', '--after-seconds must be a whole number'],
    ['--except shp', "--except must be a list of the system's consumers: shop"],
  ] as const) {
    const { code, err, out } = await type(...flags.split(' '))
    expect(code, flags).toEqual(2)
    expect(err, flags).toEqual(expect.stringContaining(message))
    expect(out).toBe('')
  }
})

it('the help of `verify` says that it does not check the events of workers', async () => {
  const { out } = await runCommand(['verify', '--help'])
  expect(out.replace(/\s+/g, ' ')).toContain('For workers, it finds only long stops')
})
