import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/consumer/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { enlargeAll } from '../../support/setups/large-table.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const UNKNOWN = '00000000-0000-4000-8000-000000000000'
const UNKNOWN_TOO = '00000000-0000-4000-8000-000000000001'

/** Two consumers take each order. The data `timer` makes `shop/pay` set a named timer, and `bad` makes it fail. */
async function openShop() {
  const runs: string[] = []
  const pay = on('order.placed', 'pay', async ({ key, data }, ctx) => {
    runs.push(`pay ${key}`)
    if (data === 'bad') throw permanentError('refused')
    const deliverAt = new Date(Date.now() + 60 * MINUTE)
    const events = [{ source: 'shop', type: 'order.unpaid', timer: 'unpaid/1', data: {}, deliverAt }]
    if (data === 'timer') await ctx.commit([], { events })
  })
  const send = on('order.placed', 'send', ({ key }) => void runs.push(`send ${key}`), {
    when: ({ data }) => data !== 'bad',
  })
  const world = await startSystemWithCli(engine.client, {
    shop: { handlers: [pay, on('order.unpaid', 'remind', () => {})] },
    mail: { handlers: [send] },
  })
  await world.write({ key: 'first' })
  await world.run()
  runs.length = 0
  const cli = async (...args: readonly string[]) => {
    const { code, out, words } = await world.type('discard --reason test', ...args)
    const json = args.includes('--json') && out !== '' ? JSON.parse(out) : undefined
    return { code, json, words }
  }
  return {
    ...world,
    cli,
    stop: (...args: readonly string[]) => cli('--related', '--json', '--yes', ...args),
    /** Writes events, and sends them to the queues. */
    queued: async (...keys: readonly string[]) => {
      const ids = []
      for (const key of keys) ids.push(await world.write({ key }))
      await world.relayPending()
      return ids as [string, string, string, ...string[]]
    },
    ran: () => world.run().then(() => runs.toSorted()),
  }
}

describe('`discard --related` with a list', () => {
  it('stops each event once, however its id was pasted', async () => {
    const shop = await openShop()
    const [a, b, c, d = ''] = await shop.queued('a', 'b', 'c', 'd', 'kept')
    const list = [a, '', `${b}\r`, `"${c}"\r`, '\r', a, `'${a}'`, d.toUpperCase(), d]
    const counts = { 'mail/send': { 'not started': 4 }, 'shop/pay': { 'not started': 4 } }
    expect((await shop.cli('--related', ...list)).words).toMatch(/The 4 events have 0 effects so far\. 8 rows .*--yes/)
    const { code, json } = await shop.stop(...list)
    expect(code).toBe(EXIT.ok)
    expect(json).toEqual({
      ...{ stopped: true, effects: 0, rows: 8, counts, types: { 'order.placed': 8 }, running: 0 },
      target: expect.anything(),
    })
    expect(await shop.ran()).toEqual(['pay kept', 'send kept'])
    expect(await shop.stop(...list)).toMatchObject({ code: EXIT.ok, json: { stopped: true, rows: 0 } })
  })

  it('does not split the id of another program that has two lines', async () => {
    const shop = await openShop()
    const event = { specversion: '1.0', id: 'one\ntwo', source: 'other', type: 'order.placed', data: 'bad' }
    shop.queue.accept({ MessageBody: JSON.stringify(event), MessageGroupId: 'g', MessageDeduplicationId: 'd' })
    await shop.run()
    const id = 'other/one\ntwo'
    expect(await shop.stop(id)).toMatchObject({ code: EXIT.ok, json: { id } })
  })

  it('takes the lines of a file as one argument', async () => {
    const shop = await openShop()
    const ids = await shop.queued('a', 'b', 'c')
    expect(await shop.stop(`${ids.join('\r\n')}\r`)).toMatchObject({ code: EXIT.ok, json: { rows: 6 } })
    expect(await shop.ran()).toEqual([])
  })

  it('names the handled and the missing ids, and discards the others', async () => {
    const shop = await openShop()
    const [done] = await shop.queued('done')
    const dead = await shop.write({ key: 'dead', data: 'bad' })
    const before = await shop.ran()
    const [a, b] = await shop.queued('a', 'kept')
    const list = [done, dead, a, `"${UNKNOWN}"\r`, UNKNOWN, b.slice(0, 8)]
    const { words } = await shop.cli('--related', ...list)
    expect(words).toMatch(
      new RegExp(`1 event was already handled.*: ${done} .*Not found: ${UNKNOWN} ${b.slice(0, 8)} `),
    )
    expect(await shop.stop(...list)).toMatchObject({
      code: EXIT.incomplete,
      json: { stopped: false, rows: 3, handled: [done], missing: [UNKNOWN, b.slice(0, 8)] },
    })
    expect(await shop.ran()).toEqual([...before, 'pay kept', 'send kept'].sort())
    expect(shop.deadLetters.depth().visible).toBe(0)
  })

  it('keeps other problems beside a missing id, and names no single event', async () => {
    const shop = await openShop()
    const [id] = await shop.queued('a')
    const { json } = await shop.stop(id, UNKNOWN, '--handler', 'shop/typo')
    expect(json.problems).toEqual([expect.stringContaining('No handler'), expect.stringContaining('not found')])
    expect(json.id).toBeUndefined()
  })

  it('exits with 1 if all ids are missing', async () => {
    const shop = await openShop()
    const missing = [UNKNOWN, UNKNOWN_TOO, 'other']
    expect(await shop.stop(...missing, '--handler', 'shop/pay')).toMatchObject({
      code: EXIT.incomplete,
      json: { rows: 0, missing, problems: [expect.stringContaining('3 ids were not found')] },
    })
  })

  it('with `--handler`, leaves the events to the other handlers, and ignores what those have handled', async () => {
    const shop = await openShop()
    await shop.type('pause mail/send --yes')
    shop.skip(MINUTE)
    const ids = await shop.queued('a', 'b', 'c')
    expect(await shop.ran()).toEqual(['pay a', 'pay b', 'pay c'])
    expect((await shop.cli('--related', '--json', ...ids)).json.handled).toEqual(ids)
    const more = await shop.queued('d')
    const { code, json } = await shop.stop(...ids, ...more, '--handler', 'mail/send')
    expect({ code, ...json }).toMatchObject({ code: EXIT.ok, rows: 4, spared: { 'shop/pay': { 'not started': 1 } } })
    expect(json.handled).toBeUndefined()
    await shop.type('resume mail/send --yes')
    await shop.run(10 * MINUTE)
    expect(await shop.ran()).toEqual(['pay a', 'pay b', 'pay c', 'pay d'])
  })

  it('changes nothing if some ids need `--scan`', async () => {
    const shop = await openShop()
    const dead = await shop.write({ key: 'dead', data: 'bad' })
    await shop.run()
    const ids = await shop.queued('a', 'b')
    const later = await shop.write({ key: 'later', deliverAt: new Date(Date.now() + 60 * MINUTE) })
    enlargeAll()
    const before = await shop.scan(shop.ledger.tableName)
    for (const list of [[dead, later, ...ids], ids])
      expect(await shop.stop(...list)).toMatchObject({
        code: EXIT.refused,
        words: expect.stringMatching(/Nothing was discarded.* 2 ids .*Add --scan/),
      })
    expect(await shop.stop(ids[0])).toMatchObject({ code: EXIT.refused, words: expect.stringContaining('add --scan') })
    expect(await shop.scan(shop.ledger.tableName)).toEqual(before)
    expect(await shop.stop(dead, later)).toMatchObject({ code: EXIT.ok, json: { rows: 3 } })
    expect(await shop.stop(dead, later, ...ids, '--scan')).toMatchObject({ code: EXIT.ok, json: { rows: 4 } })
  })

  it('finds the rows of another program', async () => {
    const shop = await openShop()
    for (const id of ['one', 'two']) {
      const body = JSON.stringify({ specversion: '1.0', id, source: 'shop', type: 'order.placed', data: {} })
      const texts = { pk: `K#shop/${id}`, sk: '-', id, body, type: 'order.placed', shard: 'p#00', region: 'us-east-1' }
      const numbers = { v: { N: '1' }, due: { N: '1' }, created: { N: String(Date.now()) } }
      const Item = { ...Object.fromEntries(Object.entries(texts).map(([name, S]) => [name, { S }])), ...numbers }
      await engine.client.send(new PutItemCommand({ TableName: shop.system.outboxTable, Item }))
    }
    expect((await shop.cli('--related', '--json', 'shop/one', 'one', 'two')).json.rows).toBe(4)
    expect(await shop.stop('shop/one\r', 'two')).toMatchObject({ code: EXIT.ok, json: { rows: 4 } })
    expect(await shop.ran()).toEqual([])
  })

  it.for([[[]], [['']], [['', '\r']], [['\r\n', ' ', '']]])('refuses the empty list %j', async ([list = []]) => {
    const shop = await openShop()
    await shop.queued('a')
    const words = expect.stringContaining('needs at least one event id')
    expect(await shop.stop(...list)).toMatchObject({ code: EXIT.refused, words })
    expect((await shop.stop(...list, '--type', 'order.placed')).code).toBe(EXIT.refused)
    expect(await shop.ran()).toEqual(['pay a', 'send a'])
  })
})

describe('`discard --related` with two arguments', () => {
  it('prefers a source and a key, even if both are also ids', async () => {
    const shop = await openShop()
    const [source, key] = await shop.queued('a', 'b')
    const id = await shop.write({ source, key })
    expect(await shop.stop(source, key)).toMatchObject({ code: EXIT.ok, json: { id, rows: 2 } })
    expect(await shop.ran()).toEqual(['pay a', 'pay b', 'send a', 'send b'])
  })

  it('takes them as ids otherwise', async () => {
    const shop = await openShop()
    const [a, b, c, d = '', e = ''] = await shop.queued('a', 'b', 'c', 'd', 'e')
    expect(await shop.stop(`${a}\r`, `${b}\r`)).toMatchObject({ code: EXIT.ok, json: { rows: 4 } })
    expect(await shop.stop(UNKNOWN, c)).toMatchObject({ code: EXIT.incomplete, json: { missing: [UNKNOWN] } })
    expect(await shop.stop(d, d)).toMatchObject({ code: EXIT.ok, json: { id: d, rows: 2 } })
    expect(await shop.stop('\r', e)).toMatchObject({ code: EXIT.ok, json: { id: e, rows: 2 } })
    expect(await shop.ran()).toEqual([])
  })

  it('takes the lines of two files, which are too long for a source and a key', async () => {
    const shop = await openShop()
    const [a, b] = await shop.queued('a', 'b')
    const lines = (id: string) => `${id}\n`.repeat(50)
    expect(await shop.stop(lines(a), lines(b))).toMatchObject({ code: EXIT.ok, json: { rows: 4 } })
  })

  it('refuses an empty source or key, as from an unset variable', async () => {
    const shop = await openShop()
    const [cause] = await shop.queued('a')
    const refusal = { code: EXIT.refused, words: expect.stringContaining('cannot be empty') }
    expect(await shop.stop('', cause)).toMatchObject(refusal)
    expect(await shop.stop(cause, '')).toMatchObject(refusal)
    expect(await shop.ran()).toEqual(['pay a', 'send a'])
  })

  it.each([UNKNOWN, 'ABCDEF00-0000-4000-8000-000000000000'])(
    'does not take the missing key of the source %s for an id',
    async (source) => {
      const shop = await openShop()
      await shop.write({ source, key: 'other' })
      const [cause] = await shop.queued('a')
      for (const pasted of [source, `"${source}"`])
        expect(await shop.stop(pasted, cause), pasted).toMatchObject({ code: EXIT.refused })
      expect(await shop.ran()).toEqual(expect.arrayContaining(['pay a', 'send a']))
    },
  )

  it('takes two ids as ids, even if the first is also a source', async () => {
    const shop = await openShop()
    const [a, b] = await shop.queued('a', 'b')
    await shop.write({ source: a, key: 'other' })
    expect(await shop.stop(a, b)).toMatchObject({ code: EXIT.ok, json: { rows: 4 } })
  })

  it('does not take the key of a mistyped source for an id', async () => {
    const shop = await openShop()
    const [cause] = await shop.queued('a')
    const refusal = { code: EXIT.refused, words: expect.stringContaining('Event not found. Its source may differ') }
    for (const pair of [
      ['shpo', cause],
      ['shop', 'typo'],
      [UNKNOWN, UNKNOWN_TOO],
    ])
      expect(await shop.stop(...pair), pair.join()).toMatchObject(refusal)
    expect(await shop.ran()).toEqual(['pay a', 'send a'])
  })
})

it('`discard --related` keeps its JSON for one event, and warns of a timer that another event shares', async () => {
  const shop = await openShop()
  const kept = await shop.write({ key: 'kept', data: 'timer' })
  await shop.run()
  const id = await shop.write({ key: 'duplicate', data: 'timer' })
  await shop.run()
  const warning = '! Follow-up events would be discarded too: 1 order.unpaid.'
  for (const args of [[id], [id, '--json'], ['shop', 'duplicate'], [kept, id]])
    expect((await shop.cli('--related', ...args)).words).toContain(warning)
  const { code, json, words } = await shop.stop(id)
  expect(code).toBe(EXIT.ok)
  expect(Object.keys(json)).toEqual([
    'id',
    'stopped',
    'effects',
    'rows',
    'counts',
    'types',
    'running',
    'unchecked',
    'target',
  ])
  expect(words).toContain('Follow-up events were discarded too')
  expect((await shop.stop(id)).words).not.toContain('Follow-up')
  expect((await shop.stop(UNKNOWN)).code).toBe(EXIT.refused)
})

describe.for(['--related', '--unfinished'])('`discard %s`', (flag) => {
  it('names a handled event even if it is the only one, and does not stop its queued replay', async () => {
    const shop = await openShop()
    const [id] = await shop.queued('a')
    await shop.run()
    shop.skip(MINUTE)
    await shop.type(`replay ${id} --handler shop/pay --force --yes`)

    const { code, words } = await shop.cli(flag, id, '--yes')
    expect(code).toBe(EXIT.ok)
    expect(words).toMatch(new RegExp(`1 event was already handled.* or stop a replay of it .*: ${id}`))
    expect((await shop.cli(flag, id, '--json')).json.handled).toEqual(flag === '--related' ? undefined : [id])
    expect(await shop.ran()).toEqual(['pay a', 'pay a', 'send a'])
  })

  it('names the selected handler when it counts handled events', async () => {
    const shop = await openShop()
    const [id] = await shop.queued('a')
    await shop.run()

    expect((await shop.cli(flag, id)).words).toContain('1 event was already handled by at least one handler.')
    expect((await shop.cli(flag, id, '--handler', 'shop/pay')).words).toContain('already handled by shop/pay.')
    expect((await shop.cli(flag, id, '--handler', 'shop')).words).toContain('by at least one handler of shop.')
  })

  it('discards nothing for a source and several keys, which are the ids of other events', async () => {
    const shop = await openShop()
    const keys = await shop.queued('a', 'b')
    for (const key of keys) await shop.write({ source: 'billing', key })
    const before = await shop.scan(shop.ledger.tableName)

    const problems = [expect.stringContaining('the list begins with a source')]
    for (const list of [['billing', ...keys], [['"billing"', ...keys].join('\r\n')]])
      expect(await shop.cli(flag, ...list, '--json', '--yes')).toMatchObject({
        code: EXIT.incomplete,
        json: { stopped: false, rows: 0, missing: ['billing'], problems },
      })
    expect(await shop.scan(shop.ledger.tableName)).toEqual(before)
  })

  it.each([
    [',', 'comma'],
    [';', 'semicolon'],
  ])('names only the separator if `%s` joins the ids', async (separator, name) => {
    const shop = await openShop()
    const [a, b, c] = await shop.queued('a', 'b', 'c')
    const joined = [a, b].join(separator)
    const expectOnlySeparator = async (code: number, ...args: readonly string[]): Promise<void> => {
      const ran = await shop.cli(...args)
      expect(ran).toMatchObject({ code, words: expect.stringContaining(`A ${name} is part of an id.`) })
      expect(ran.words).not.toMatch(/expired|--scan|--retrying|may be handled/)
    }

    await expectOnlySeparator(EXIT.incomplete, joined)
    await expectOnlySeparator(EXIT.refused, flag, joined)
    await expectOnlySeparator(EXIT.refused, flag, joined, c)
    enlargeAll()
    await expectOnlySeparator(EXIT.refused, flag, joined)
    await expectOnlySeparator(EXIT.refused, flag, joined, c, c)

    expect((await shop.cli(flag, `"${UNKNOWN}"${separator}`)).words).toMatch(/expired.*add --scan[^.]*\. $/)
    expect((await shop.cli(flag, a, b, '--scan', '--yes')).code).toBe(EXIT.ok)
    expect(await shop.ran()).toEqual(['pay c', 'send c'])
  })

  it('counts an event with two handlers once among the types, and twice in the JSON', async () => {
    const shop = await openShop()
    const [id] = await shop.queued('a')

    expect((await shop.cli(flag, id)).words).toMatch(/Types: 1 order\.placed\..* 2 rows would be discarded/)
    expect((await shop.cli(flag, id, '--json')).json.types).toEqual({ 'order.placed': 2 })
    expect((await shop.cli(flag, id, '--yes')).words).toContain('Types: 1 order.placed.')
  })

  it('explains commas between ids or handlers', async () => {
    const shop = await openShop()
    const [a, b, c] = await shop.queued('a', 'b', 'c')

    const words = expect.stringContaining('without quotes, commas or other columns')
    expect(await shop.cli(flag, `${a},${b}`)).toMatchObject({ code: EXIT.refused, words })
    expect(await shop.cli(flag, c, `${a},${b}`, '--json')).toMatchObject({ code: EXIT.incomplete, words })
    expect(await shop.cli(flag, a, '--handler', 'shop/pay,mail/send')).toMatchObject({
      code: EXIT.incomplete,
      words: expect.stringContaining('A handler has no comma in its name'),
    })
  })
})

describe('`discard --unfinished`', () => {
  it('says in its help that it also takes events that have not failed', async () => {
    const { out } = await runCommand(['discard', '--help'])

    expect(out.replace(/\s+/g, ' ')).toMatch(/--unfinished [^-]*queued, running or between pages/)
  })

  it('needs ids, and takes no filter but `--handler`', async () => {
    const shop = await openShop()
    const [id] = await shop.queued('a')
    const filters = ['--type', '--source', '--group', '--failure', '--cause'].map((flag) => [id, flag, 'x'])

    for (const args of [[], [''], ['--handler', 'shop/pay'], ['--all'], [id, '--related'], [UNKNOWN], ...filters])
      expect(await shop.cli('--unfinished', '--yes', ...args), args.join()).toMatchObject({
        code: EXIT.refused,
        words: expect.stringContaining('--unfinished'),
      })
    expect(await shop.ran()).toEqual(['pay a', 'send a'])
  })

  it('does not warn that another handler still has an event, and writes follow-up events', async () => {
    const shop = await openShop()
    await shop.type('pause mail/send --yes')
    shop.skip(MINUTE)
    const begun = await shop.write({ key: 'begun', data: 'timer' })
    await shop.run()
    const args = [begun, ...(await shop.queued('a')), '--handler', 'mail/send']
    expect((await shop.cli('--related', ...args)).words).toContain('shop/pay was not selected')

    const { code, words } = await shop.cli('--unfinished', ...args, '--yes')
    expect(code).toBe(EXIT.ok)
    expect(words).toContain('2 rows discarded')
    expect(words).not.toMatch(/!|effect/)

    await shop.type('resume mail/send --yes')
    await shop.run(10 * MINUTE)
    expect(await shop.ran()).toEqual(['pay a', 'pay begun'])
  })
})

it('`discard` without `--related` says why an id is not a dead letter', async () => {
  const shop = await openShop()
  const [id] = await shop.queued('a')
  expect(await shop.cli(id)).toMatchObject({
    code: EXIT.incomplete,
    words: expect.stringContaining(`has the id ${id}. Such an event may be handled, or only queued.`),
  })
})
