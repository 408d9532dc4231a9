import { afterAll, beforeAll, expect, it } from 'vitest'
import { permanentError } from '../../../../src/base/errors.ts'
import { on } from '../../../../src/handler/define/handler.ts'
import { EXIT, runCommand } from '../../../support/command-line.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { enlargeAll } from '../../../support/setups/large-table.ts'
import { startSystemWithCli } from '../../../support/setups/system-with-cli.ts'
import { upTo } from '../../../support/up-to.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/** The handlers `pay` and `mail` have run for these keys. The key `bad` is a dead letter. */
async function openShop(keys: readonly string[], source = 'shop') {
  const runs: string[] = []
  const handlers = ['pay', 'mail'].map((name) =>
    on(
      'order.placed',
      name,
      ({ key }) => {
        if (key === 'bad') throw permanentError('refused')
        runs.push(`${name} ${key}`)
      },
      name === 'mail' ? { emits: ['mail.sent'] } : {},
    ),
  )
  const world = await startSystemWithCli(engine.client, { shop: { handlers } })
  const ids: string[] = []
  for (const key of keys) ids.push(await world.write({ source, key }))
  await world.run()
  runs.length = 0
  const type = async (...args: readonly string[]) => {
    const result = await runCommand(['replay', ...args, '--force', ...world.where])
    return { ...result, said: (result.out + result.err).replaceAll(/\s+/g, ' ') }
  }
  /** The events of a dry run, as `key handlers`. */
  const planned = async (...args: readonly string[]): Promise<string[]> => {
    const { code, out, err } = await type(...args, '--json')
    expect(code, `${args}: ${out}${err}`).toBe(EXIT.ok)
    return JSON.parse(out)
      .events.map(({ key, handlers }: Record<string, unknown>) => `${key} ${handlers}`)
      .sort()
  }
  return { ...world, runs, ids: ids as [string, string, ...string[]], type, planned }
}

const PAY = ['--handler', 'shop/pay']

it('`replay` takes ids, or a source and keys, before or after --handler', async () => {
  const { ids, planned } = await openShop(['order/1', 'order/2', 'order/3'])
  const [a, b] = ids
  for (const args of [
    [a, b, ...PAY],
    [...PAY, a, b],
    [a, ...PAY, b, a],
    [`\uFEFF${a}\r\n${b}\r\n`, ...PAY],
    [`${a}\r`, `${b}\r`, '\r', ...PAY],
    [...PAY, `${a} ${b}`],
    [a.slice(0, 8), b.slice(0, 8), ...PAY],
    ['shop', 'order/1', 'order/2', ...PAY],
    ['shop', 'order/1\r\norder/2\r\n', ...PAY],
    [...PAY, 'shop', 'order/1', 'order/2'],
    ['shop', ...PAY, 'order/1', 'order/2'],
  ])
    expect(await planned(...args), `${args}`).toEqual(['order/1 shop/pay', 'order/2 shop/pay'])
  for (const args of [
    [...PAY, 'shop/mail', a],
    [...PAY, a, '--handler', 'shop/mail'],
  ])
    expect(await planned(...args)).toEqual(['order/1 shop/pay,shop/mail'])
})

it('`replay` recognizes a source and a key that look like ids', async () => {
  const key = '3fa9c1d2-5b0e-4c47-9a53-0d1f6c2e8b74'
  const { planned } = await openShop([key], 'facade')
  expect(await planned('facade', key, ...PAY)).toEqual([`${key} shop/pay`])
})

it('`replay` takes a key after --handler, although it looks like a handler of that consumer', async () => {
  const { planned } = await openShop(['17', 'shop/9'], 'web shop')
  expect(await planned(...PAY, 'web shop', '17', 'shop/9')).toEqual(['17 shop/pay', 'shop/9 shop/pay'])
  expect(await planned('web shop', '17', ...PAY, 'shop/mail')).toEqual(['17 shop/pay,shop/mail'])
})

it('`replay` does not take the first of two lists of id prefixes for a source', async () => {
  const { ids, planned } = await openShop(['1', '2'])
  const [a, b] = ids.map((id) => `${id.slice(0, 8)}\n`.repeat(200))
  expect(await planned(`${a}`, ...PAY, 'shop/mail', `${b}`)).toEqual(['1 shop/pay,shop/mail', '2 shop/pay,shop/mail'])
})

it('`replay` says that a key needs its source', async () => {
  const { type } = await openShop(['order/1'])
  expect((await type('order/1', ...PAY)).said).toContain('A key needs its source')
  for (const args of [['abcdef01'], ['shop', 'order/2']])
    expect((await type(...args, ...PAY)).said).not.toContain('needs its source')
})

it("`replay` takes another program's id after --handler, although it looks like a handler", async () => {
  const shop = await openShop([])
  const event = { specversion: '1.0', id: 'e1', source: 'shop', type: 'order.placed', data: {} }
  shop.send(JSON.stringify(event))
  await shop.run()
  const { code, out } = await shop.type(...PAY, 'shop/e1', '--json')
  expect(code).toEqual(EXIT.incomplete)
  expect(JSON.parse(out).events).toMatchObject([{ id: 'shop/e1', handlers: ['shop/pay'] }])
})

it('`replay` refuses an empty list, and names together with a filter', async () => {
  const { ids, type, queue } = await openShop(['1'])
  const filters = ['--source shop', '--group g', '--from 1h', '--to 1h'].map((filter) => filter.split(' '))
  for (const [args, text] of [
    [PAY, 'Name the events'],
    [['', ...PAY], 'is empty'],
    [[...PAY, '\r\n'], 'is empty'],
    [['', '--source', 'shop', ...PAY], 'cannot be combined with --source'],
    [['--source', 'shop', ...PAY, ids[0]], 'cannot be combined with --source'],
    [[ids[0], '--handler', 'shop/pay,shop/mail'], 'no comma'],
    ...filters.map((filter) => [[ids[0], ...filter, ...PAY], `cannot be combined with ${filter[0]}`] as const),
  ] as const)
    expect(await type(...args, '--yes'), `${args}`).toMatchObject({
      code: EXIT.refused,
      said: expect.stringContaining(text),
    })
  expect(queue.receive(1)).toEqual([])
})

it('`replay` lists what it leaves out, sends the rest, and exits with 1', async () => {
  const { ids, type, run, runs } = await openShop(['1', 'bad'])
  for (const more of [[], ['--yes']]) {
    const { code, said } = await type('shop', '1', 'bad', 'a,b', ...PAY, ...more)
    expect(code).toBe(EXIT.incomplete)
    expect(said).toMatch(/1 event (would be )?replayed; 2 left out: 1 dead, 1 not found\./)
    expect(said).toContain(`Use \`redrive\`. ${ids[1]} order.placed shop bad`)
    expect(said).toMatch(/not found\..* commas or other columns\. shop a,b/)
  }
  await run()
  expect(await type('shop', '1', ...PAY, '--yes')).toMatchObject({
    code: EXIT.ok,
    said: expect.stringMatching(/0 events replayed; 1 skipped\. Skipped for shop\/pay: .* add --again/),
  })
  await run()
  expect(runs).toEqual(['pay 1'])
})

it('`replay` scans a large table for an id only with --scan, even with --yes', async () => {
  const { type, write, relayPending, queue } = await openShop(['1'])
  const lost = await write({ key: 'lost' })
  await relayPending()
  queue.purge()
  const restore = enlargeAll(1024)
  expect(await type(lost, ...PAY, '--yes')).toMatchObject({
    code: EXIT.incomplete,
    said: expect.stringMatching(/1 not found.* needs a scan \(--scan/),
  })
  expect((await type('--source', 'shop', ...PAY)).said).toMatch(
    /reads the whole table, .*: about .* read units, on demand \$0\.\d\d/,
  )
  expect((await type(`${lost},ann`, ...PAY)).said).not.toContain('scan')

  restore()
  enlargeAll()
  expect(await type(lost, ...PAY, '--yes', '--scan')).toMatchObject({ code: EXIT.ok })
  expect(queue.receive(10)).toHaveLength(1)
})

it('a dry run of `replay` lists the first 20 events, and --json has the others', async () => {
  const { ids, type, planned } = await openShop(upTo(22).map(String))
  for (const args of [ids, ['--source', 'shop', '--scan']]) {
    const { out } = await type(...args, ...PAY)
    expect(ids.filter((id) => out.includes(`\n  ${id}  order.placed  shop `))).toHaveLength(20)
    expect(out).toContain('… and 2 more')
    expect(await planned(...args, ...PAY)).toHaveLength(22)
  }
})

it('`replay` answers a list with a second column or with quoted keys with the expected form', async () => {
  const { ids, type } = await openShop(['1', '2'])
  const lists = [',', ';', '\t', ' ', ' | '].flatMap((between) => [
    [ids.map((id) => `${id}${between}ann`).join('\r\n')],
    ['shop', `1${between}ann\n2${between}bob`],
  ])
  for (const args of [...lists, ['shop', '"1"\n"2"'], ['shop', "'1'", '“2”']]) {
    const { code, said } = await type(...args, ...PAY)
    expect(code, said).toEqual(EXIT.incomplete)
    expect(said.match(/without quotes, commas or other columns/g)?.length, said).toEqual(1)
    expect(said).not.toMatch(/never written|needs its source|scan|--yes/)
  }
  expect((await type('shop', '3', ...PAY)).said).toContain('never written')
})

it('`replay --again` says to repeat only the names that it has left out', async () => {
  const { type } = await openShop(['1'])
  const says = async (...args: string[]) => (await type('shop', ...args, ...PAY)).said.includes('Repeat only the names')
  expect(await says('1', 'typo', '--yes')).toBe(false)
  expect(await says('1', 'typo', '--again')).toBe(false)
  expect(await says('1', '--again', '--yes')).toBe(false)
  expect(await says('typo', '--again', '--yes')).toBe(false)
  expect(await says('1', 'typo', '--again', '--yes')).toBe(true)
})

it('`replay` prints the verdict, the list, each warning once, and last the next step', async () => {
  const { type } = await openShop(['1'])
  const dry = await type('shop', '1', '--handler', 'shop/mail')
  expect(dry.said).toMatch(
    /^1 event would be replayed\..* no follow-up [^!]*![^!]*--with-events.*applies its change twice.*Add --yes to do it\. $/,
  )
  const done = await type('shop', '1', '--handler', 'shop/mail', '--yes')
  for (const { said } of [dry, done]) expect(said.match(/--with-events/g)).toHaveLength(1)
  expect(done.out).not.toContain('handled')
  expect((await type('--source', 'other', '--scan', ...PAY)).said).not.toContain('--yes')
})

it('`replay --with-events` warns before it offers --yes for a source that it has not read', async () => {
  const { type } = await openShop(['1'])
  expect((await type('--source', 'shop', ...PAY, '--with-events')).said).toMatch(/written again.* --yes/)
  expect((await type('--source', 'shop', ...PAY)).said).not.toContain('written again')
})

it.each([[['--source', 'shop']], [['--source', 'shop', '--scan']], [['shop', '1']]])(
  '`replay %j` without --force does not offer --yes for a handler that is not `replayable`, and refuses it',
  async (args) => {
    const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
    await world.write({ key: '1' })
    await world.run()

    const line = ['replay', ...args, ...PAY, ...world.where]
    const { out } = await runCommand(line)
    expect(out).toContain('This replay would be refused')
    expect(out).not.toContain('--yes')
    expect(await runCommand([...line, '--yes'])).toMatchObject({
      code: EXIT.refused,
      err: expect.stringContaining('--force'),
    })
  },
)

it('`replay --with-events` says that it corrects no follow-up event that has a key', async () => {
  const { type } = await openShop(['1'])
  expect((await type('--source', 'shop', ...PAY, '--with-events')).said).toMatch(
    /never corrected: other data throws EVENT_CONFLICT, after the handler has repeated its calls\. Unless the handler skips/,
  )
})
