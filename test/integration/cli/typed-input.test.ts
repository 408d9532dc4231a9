import { describe, expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { permanentError } from '../../../src/base/errors.ts'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { findEvents } from '../../../src/console/views/event-lists.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { discard, forget, listDeadLetters, listRetries, redrive, replay, showEvent } from '../../../src/ops/index.ts'
import { EXIT } from '../../support/command-line.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const GROUPS = ['a', 'b', 'c', 'c,d']
/** No handler can take a type with a comma. */
const typeOf = (group: string): string => group.replace(',', '.')

/**
 * Writes one event to each group, with the group's name as its type. If `fail` is given, all three handlers throw the
 * error that it returns.
 */
async function openShop(fail?: () => Error) {
  const ran: string[] = []
  const handlers = ['one', 'two', 'three'].map((name) =>
    on(
      GROUPS.map(typeOf),
      name,
      ({ type }) => {
        if (fail) throw fail()
        ran.push(`${name} ${type}`)
      },
      { onDeadLetter: 'continue' },
    ),
  )
  const world = openWiredShop({ consumers: ['shop'], handlers })
  // The shop's own ids all begin with the same zeros.
  Object.assign(world.clock, { id: systemClock.id })
  const ids: string[] = []
  for (const group of GROUPS) ids.push(await world.write({ type: typeOf(group), key: group, group }))
  await world.run()
  ran.length = 0
  const type = (line: string, ...more: readonly string[]) => {
    world.skip(1000)
    return typeIn(world, [...line.split(' '), ...more])
  }
  const json = async (line: string, ...more: readonly string[]) => JSON.parse((await type(line, ...more, '--json')).out)
  const dead = async () => (await listDeadLetters(world.system)).items.length
  return { ...world, ran, ids, type, json, dead }
}

const refused = () => permanentError('refused')
const REPLAY = 'replay --force --source shop --handler shop/one'

describe('repeatable filter flags such as --type and --group', () => {
  it('`replay` selects events that match any of the values', async () => {
    const { type, json, run, ran, write } = await openShop()
    expect(await type(`${REPLAY} --type a --type b --yes`)).toMatchObject({ code: EXIT.ok })
    await run()
    expect(ran.splice(0).sort()).toEqual(['one a', 'one b'])
    expect(await json(`${REPLAY} --type b --type a --type b --yes`)).toHaveProperty('ended')
    expect(await json(`${REPLAY} --type b --yes`)).toMatchObject({ replayed: 1 })
    await write({ source: 'other', type: 'a', group: 'a' })
    await run()
    expect(await json(`${REPLAY} --group a --group c`)).toMatchObject({ replayed: 2 })
    expect(await json(`${REPLAY} --source other --group a`)).toMatchObject({ replayed: 2 })
    expect(await json(`${REPLAY} --source other --scan`)).toMatchObject({ replayed: 5 })
    expect((await type(`${REPLAY} --type a --type x --scan`)).words).toContain('Nothing matches --type x.')
  })

  it('`replay` recognizes a finished replay that was started from code with the same filters', async () => {
    const { system, json } = await openShop()
    await replay(system, { force: true, source: 'shop', type: 'a', group: 'a', handlers: ['shop/one'], by: 'ann' })
    expect(await json(`${REPLAY} --type a --group a --yes`)).toHaveProperty('ended')
  })

  it('`dead-letters` and `redrive` select events that match any of the values', async () => {
    const { json, type } = await openShop(refused)
    const selection = '--handler shop/one --handler shop/two --group a --group b --failure refused --failure other'
    expect(await json(`dead-letters ${selection}`)).toMatchObject({ total: 4 })
    expect(await json(`redrive ${selection}`)).toMatchObject({ planned: 4 })
    expect((await type(`dead-letters ${selection}`)).words).toContain('Nothing matches --failure other.')
    const first = await json(`dead-letters ${selection} --limit 3`)
    const second = await json(`dead-letters ${selection} --limit 3 --after ${first.next}`)
    const names = [...first.items, ...second.items].map(({ handler, group }) => `${handler} ${group}`)
    expect(names.sort()).toEqual(['shop/one a', 'shop/one b', 'shop/two a', 'shop/two b'])
    expect((await json('dead-letters --handler shop --handler shop/one --limit 50')).items).toHaveLength(12)
  })

  it('`list` shows events that match any of the values', async () => {
    const { json, type, write, system, clock } = await openShop(() => new Error('later'))
    await write({ type: 'a' })
    await write({ type: 'a', deliverAt: clock.now() + 3_600_000 })
    const { rows, items } = await json(
      'list --state pending --state scheduled --state retrying --handler shop/one --handler shop/two',
    )
    expect(rows).toMatchObject([{ state: 'pending' }, { state: 'scheduled' }])
    expect(items).toHaveLength(8)
    expect((await type('list --state pending --state scheduled')).out).toMatch(/^State pending:\n.*State scheduled:\n/s)
    expect((await listRetries(system, { handler: ['shop', 'shop/one'] })).items).toHaveLength(12)
  })

  it('`discard` and `forget` reject a repeated filter flag', async () => {
    const { type, dead, system } = await openShop(refused)
    for (const line of [
      'discard --handler shop/one --handler shop/two',
      'discard --group a --group b',
      'discard --source a --source shop',
      'discard --failure a --failure refused',
      'forget shop --group a --group b',
      'forget shop --key a --key b',
      'forget shop --group a --sequence 1 --sequence 2',
    ]) {
      const { code, err } = await type(`${line} --reason test --yes`)
      expect(code).toEqual(EXIT.refused)
      expect(err).toEqual(expect.stringMatching(/takes only one --\w+\. Run it once for each/))
    }
    const both = discard(system, { select: { group: ['a', 'b'] }, by: 'ann', reason: 'test' })
    await expect(both).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    expect(await dead()).toBe(12)
    expect((await type('discard --group a --group a --reason test')).out).toContain('3 dead letters would be')
  })

  it('the library rejects an empty array as a filter', async () => {
    const { system } = await openShop()
    const invalid = { code: 'INVALID_SETTING' }
    await expect(redrive(system, { select: { handler: [] }, by: 'ann' })).rejects.toMatchObject(invalid)
    await expect(listRetries(system, { handler: [] })).rejects.toMatchObject(invalid)
    const options = { source: 'shop', type: [], handlers: ['shop/one'], by: 'ann', onEstimate: () => true }
    await expect(replay(system, options)).rejects.toMatchObject(invalid)
  })
})

it('the CLI uses the last value when a single-value flag is repeated', async () => {
  const { json, type } = await openShop(refused)
  expect((await json('dead-letters --limit 1 --limit 2')).items).toHaveLength(2)
  expect(await json('show shop --key a --key b')).toMatchObject({ event: { key: 'b' } })
  const paused = await type('pause --handler shop/one --handler shop/two')
  expect(paused.words).toMatch(/shop\/two would be paused.*Only the last one is used: shop\/two/)
  const renamed = await json('redrive --handler shop/one --handler shop/two --as shop/new')
  expect(renamed.target.counts).toEqual({ 'shop/two': { dead: 4 } })
})

describe('a comma in an argument', () => {
  it('is treated as part of the name, not as a separator', async () => {
    const { type } = await openShop(refused)
    for (const [line, text] of [
      [`${REPLAY} --group c,d`, '1 event would be replayed'],
      ['dead-letters --group c,d', '3 dead letters'],
    ] as const) {
      const { words } = await type(line)
      expect(words.includes(text)).toEqual(true)
      expect(words.includes('comma')).toEqual(false)
    }
  })

  it('triggers a hint on passing several values if the argument matches nothing', async () => {
    const { type, ids } = await openShop(refused)
    for (const [line, hint] of [
      [`${REPLAY} --type a,b --yes`, 'repeat the flag: --type a --type b.'],
      [`${REPLAY} --type a,b --scan --json`, 'repeat the flag: --type a --type b.'],
      [`${REPLAY} --group a,b`, 'repeat the flag: --group a --group b.'],
      [`${REPLAY} --source x,y --scan`, 'repeat the flag: --source x --source y.'],
      [`${REPLAY},shop/two`, 'repeat the flag'],
      ['dead-letters --handler shop/one,shop/two', 'repeat the flag: --handler shop/one --handler shop/two.'],
      ['redrive --group a,b', 'repeat the flag: --group a --group b.'],
      ['list --state retrying --handler a,b', 'repeat the flag: --handler a --handler b.'],
      ['list --state pending,dead', 'repeat the flag'],
      ['list --state worker --worker-source a,b', 'repeat the flag: --worker-source a --worker-source b.'],
      ['discard --group a,b --reason test', 'once for each'],
      ['forget shop --group a,b', 'once for each'],
      ['forget shop --group a,b --yes', 'once for each'],
      ['pause shop/one,shop/two', 'once for each'],
      [`show ${ids[0]} ${ids[1]}`, 'once for each'],
      [`redrive ${ids[0]},${ids[1]}`, 'put spaces between them'],
    ] as const)
      expect((await type(line)).words, line).toContain(hint)
  })

  it('is the only reason that is given for a missing id, like a semicolon', async () => {
    const { type, ids } = await openShop(refused)
    for (const command of ['show', 'forget', 'redrive'])
      for (const [separator, name] of Object.entries({ ',': 'comma', ';': 'semicolon' })) {
        const { words } = await type(command, ids.slice(0, 2).join(separator))
        expect(words).toContain(`A ${name} is part of`)
        expect(words).not.toMatch(/expired|--scan|may be handled/)
      }
  })
})

it.each(['redrive', 'discard --reason test'])('`%s` counts an event with three dead letters once', async (command) => {
  const { type } = await openShop(refused)
  expect((await type(`${command} --group a`)).words).toMatch(/3 dead letters would be .* Types: 1 a\./)
})

describe('a pasted event id', () => {
  const pastings = (id: string) => [`${id}\r`, `${id}\uFFFD`, `\uFEFF"${id.toUpperCase()}",\r\n`]

  it('is accepted by the CLI despite quotes, whitespace or uppercase letters', async () => {
    const { json, ids } = await openShop(refused)
    const [id = ''] = ids
    for (const text of [...pastings(id), ` ${id.slice(0, 8).toUpperCase()}\r`]) {
      expect(await json('show', text)).toMatchObject({ id })
      expect(await json('redrive', text)).toMatchObject({ planned: 3 })
      expect(await json('discard --reason test', text)).toMatchObject({ planned: 3 })
      expect(await json('forget', text)).toMatchObject({ events: [{ id }] })
    }
    expect(await json('show shop', 'a\r')).toMatchObject({ id })
    expect(await json('dead-letters --group', 'a\r')).toMatchObject({ total: 3 })
  })

  it('is accepted by the library and the console with quotes, whitespace or uppercase letters', async () => {
    const { system, ids } = await openShop(refused)
    const [id = ''] = ids
    for (const text of pastings(id)) {
      const request = { by: 'ann', reason: 'test', dryRun: true }
      expect(await showEvent(system, { id: text })).toMatchObject({ id })
      expect((await listDeadLetters(system, { select: { ids: [text] } })).items).toHaveLength(3)
      for (const act of [redrive, discard])
        expect(await act(system, { ...request, select: { ids: [text] } })).toEqual(
          await act(system, { ...request, select: { ids: [id] } }),
        )
      expect(await forget(system, { id: text }, request)).toMatchObject({ events: [{ id }] })
      expect(await readEventDetails(system, { id: text }, undefined)).toMatchObject({ id })
      expect((await findEvents(system, text, undefined)).events).toMatchObject([{ id }])
    }
    const begun = await redrive(system, { select: { ids: [`${id.slice(0, 8)}\r`] }, by: 'ann', dryRun: true })
    expect(begun).toMatchObject({ planned: 0, missing: [expect.any(String)] })
  })

  it('can come from a Windows-1252 file, and otherwise the CLI names the encoding', async () => {
    const { json, type, ids } = await openShop(refused)
    const saved = (text: string) => Buffer.from(text, 'latin1').toString()
    const file = saved(`${ids[0]}\u00A0\r\n\u00A0\r\n${ids[1]}\u00A0\r\n`)
    for (const args of [[file], file.trim().split('\n')]) {
      const { planned, missing } = await json('redrive', ...args)
      expect(planned).toEqual(6)
      expect(missing).toEqual(undefined)
    }
    for (const line of [
      'redrive',
      'discard --reason test',
      'show',
      'forget',
      'redrive --group',
      'dead-letters --group',
    ])
      expect((await type(line, saved('menu/café'))).words, line).toContain('not valid UTF-8')
  })

  it('can come from a file with CRLF line endings and blank lines', async () => {
    const { json, type, ids, dead, system } = await openShop(refused)
    const file = `\uFEFF${ids[0]}\r\n\r\n${ids[1]}\r\n`
    expect(await json('redrive', file)).toMatchObject({ planned: 6 })
    expect(await type('forget --yes', file)).toMatchObject({
      code: EXIT.refused,
      err: expect.stringContaining('2 ids'),
    })
    for (const selection of ['--all', '--source shop'])
      expect(await type(`discard ${selection} --reason test --yes`, '\r')).toMatchObject({ code: EXIT.refused })
    await expect(redrive(system, { select: { ids: ['\r'] }, by: 'ann' })).rejects.toThrow('must not be blank')
    expect(await dead()).toBe(12)
    expect(await type('discard --reason test --yes', ...file.trimEnd().split('\n'))).toMatchObject({ code: EXIT.ok })
    expect(await dead()).toBe(6)
  })

  it("keeps its uppercase letters and spaces if it is the id of another system's event", async () => {
    const { json, send, run, ids } = await openShop(refused)
    const upper = (ids[0] ?? '').toUpperCase()
    for (const id of [upper, '17', '17 '])
      send(JSON.stringify({ specversion: '1.0', id, source: 'billing', type: 'a', data: {} }))
    await run()
    for (const [text, id] of [
      [`${upper}\r`, upper],
      ['billing/17 ', 'billing/17 '],
      ['"billing/17"\r', 'billing/17'],
    ] as const) {
      const { outcomes } = await json('discard --reason test', text)
      expect(new Set(outcomes.map((one: { id: string }) => one.id))).toEqual(new Set([id]))
    }
  })
})

it('the CLI accepts event ids from a UTF-16 file written by PowerShell', async () => {
  const { ids, json, type } = await openShop(refused)
  const cat = (text: string): string => Buffer.from(`\uFEFF${text}\r`, 'utf16le').toString().replaceAll('\0', '')
  expect(await json('redrive', cat(ids.slice(0, 3).join('\r\n')), '--yes')).toMatchObject({ done: 9 })
  expect((await type('show shop', cat('a'))).words).toContain('save that as UTF-8')
})

it('`pause` prints a start time only once the handler is paused', async () => {
  const { type } = await openShop(refused)
  expect((await type('pause shop/one --by ann')).words).toContain('shop/one would be paused by ann.')
  expect((await type('pause shop/one --by ann --yes')).words).toContain('shop/one is paused by ann since')
})
