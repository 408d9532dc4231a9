import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { notFoundText, readEventDetails } from '../../../src/console/views/event-details.ts'
import { findEvents } from '../../../src/console/views/event-lists.ts'
import { showEvent } from '../../../src/ops/index.ts'
import { describeLoss } from '../../../src/ops/show/loss-notes.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { connectCommand, EXIT, runCommand } from '../../support/command-line.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { enlargeAll } from '../../support/setups/large-table.ts'
import { LATER, startSystemWithVerifier } from '../../support/setups/lossy-system.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

async function open() {
  const world = await startSystemWithVerifier()
  const where = await connectCommand(world.system)
  onTestFinished(() => void vi.unstubAllEnvs())
  const type = async (...args: string[]) => {
    const { code, out, err } = await runCommand([...args, ...where])
    return { code, said: (out + err).replace(/\s+/g, ' ') }
  }
  const queue = async (event: Parameters<typeof world.write>[0]) => {
    const id = await world.write(event)
    await world.relayPending()
    return id
  }
  const details = (query: Record<string, string>, system = world.system) =>
    readEventDetails(checkSystem('console', system), query, undefined)
  return { ...world, type, queue, details }
}

describe('`show` of a stored loss', () => {
  async function lose() {
    const world = await open()
    const id = await world.lose({ key: 'order/17' })
    world.skip(LATER)
    await world.invoke()
    return { ...world, id }
  }

  it('names the repair and --scan if it has not read the row, and both work', async () => {
    const { type, id, run, runs } = await lose()
    expect((await type('show', id)).said).toContain('key order/17')

    enlargeAll()
    const { code, said } = await type('show', id)
    expect(code).toBe(EXIT.ok)
    expect(said).toMatch(/state lost .*not finished by shop\/pay .*`verify --repair`.* Not checked: .*--scan/)
    expect(said).not.toMatch(/expired|gone/)

    expect((await type('show', id, '--scan')).said).toContain('key order/17')
    await type('verify', '--repair', '--yes')
    await run()
    expect(runs).toContain('pay order/17')
  })

  it('calls the row expired only after its TTL, which the record has rounded down', async () => {
    const { id, system, skip, clock, status } = await lose()
    const { row } = (await showEvent(system, { source: 'shop', key: 'order/17' })) ?? {}
    const expires = (row?.expires ?? expect.fail()) * 1000

    skip(Math.floor(expires / HOUR) * HOUR - clock.now())
    expect((await showEvent(system, { id }))?.notes).toEqual([expect.not.stringContaining('expired')])
    expect((await status()).verified?.events[0]).not.toHaveProperty('expired')
    skip(HOUR + MINUTE)
    expect((await status()).verified?.events[0]).toHaveProperty('expired')
    // DynamoDB has not deleted the row yet, so its data is not gone.
    expect(await showEvent(system, { id })).toMatchObject({
      notes: [expect.stringMatching(/has expired since\. DynamoDB deletes it .*`verify --repair`/)],
      unchecked: [expect.stringContaining('--scan')],
    })
  })

  it('a repair skips an event that was discarded with --unfinished, and sends the other losses', async () => {
    const { type, run, runs, ...world } = await open()
    const id = await world.lose({ key: 'order/17' })
    await world.lose({ key: 'order/18' })
    world.skip(LATER)
    await world.invoke()
    enlargeAll()

    await type('discard', id, '--unfinished', '--scan', '--reason', 'written again', '--yes')
    await type('verify', '--repair', '--yes')
    await run()
    expect(runs).toEqual(['pay first', 'pay order/18'])
  })

  it('does not call a row without a TTL expired', () => {
    const { notes } = describeLoss([{ id: 'a', ledgerTable: 'ledger', handlers: [] }], true, Date.now())
    expect(notes).toEqual([{ text: expect.not.stringContaining('expired') }])
  })

  it('says that the data is gone if a scan has found no row', async () => {
    const { type, id, expire, skip } = await lose()
    skip(22 * DAY)
    await expire(id)
    const small = await type('show', id)
    expect(small).toEqual({ code: EXIT.ok, said: expect.stringContaining('Its key, group and data are gone') })
    expect(small.said).not.toContain('Not checked')

    enlargeAll()
    expect((await type('show', id, '--scan')).said).toContain('Its key, group and data are gone')
  })
})

it('`status --json` omits the time of the last dead letter, which is only for the console', async () => {
  const { type } = await open()
  expect(JSON.parse((await type('status', '--json')).said)).not.toHaveProperty('lastLetterAt')
})

it('the message for an unknown prefix says what finds an event that no handler has started', async () => {
  const { type, queue } = await open()
  const prefix = (await queue({ key: 'order/17' })).slice(0, 8)
  expect((await type('show', prefix)).said).toContain('key order/17')

  enlargeAll()
  const { code, said } = await type('show', prefix)
  expect(code).toBe(EXIT.refused)
  expect(said).not.toContain('No unfinished event')
  expect(said).toContain(`If no handler has started it, use its source and key, or run \`show ${prefix} --scan\``)
  expect((await type('show', prefix, '--scan')).said).toContain('key order/17')
  expect((await type('show', 'abcdef00', '--scan')).said).toMatch(/Found no event(?!.*--scan)/)
})

describe('a link with an id and a name', () => {
  it('opens a queued event by its key, its group and sequence, or its id', async () => {
    const { queue, details, system } = await open()
    const [grouped, keyless] = [await queue({ group: 'order' }), await queue({})]
    const sequence = String((await details({ id: grouped }))?.event?.sequence)
    // This key also reads as the group and sequence of the first event.
    const key = `order ${sequence}`
    const keyed = await queue({ key })
    enlargeAll()

    for (const [id, names] of [
      [grouped, { group: 'order', sequence }],
      [grouped, { key }],
      [keyed, { key }],
      [keyless, {}],
    ] as const)
      expect(await details({ id, source: 'shop', ...names })).toMatchObject({ id, row: { state: 'relayed' } })
    expect(await details({ id: keyed })).toBeUndefined()
    expect(await details({ id: keyed, scan: 'yes' }, system)).toMatchObject({ id: keyed })
  })

  it('opens the event with that id, if another one has taken its key', async () => {
    const { deliver, expire, queue, details } = await open()
    const [handled, queued] = [await deliver({ key: 'a' }), await queue({ key: 'b' })]
    for (const id of [handled, queued]) await expire(id)
    for (const key of ['a', 'b']) await queue({ key })
    enlargeAll()

    expect(await details({ id: handled, source: 'shop', key: 'a' })).toMatchObject({ id: handled })
    expect(await details({ id: queued, source: 'shop', key: 'b' })).toBeUndefined()
    expect(await details({ id: handled, source: 'shop', key: 'k'.repeat(3000) })).toMatchObject({ id: handled })
  })

  it('does not report a failed read as a missing event', async () => {
    const { queue, details, system, dynamoWith } = await open()
    const id = await queue({ key: 'a' })
    const dynamo = dynamoWith((name) => name === 'GetItem' && Promise.reject(awsError('ThrottlingException')))
    await expect(details({ id, source: 'shop', key: 'a' }, { ...system, dynamo })).rejects.toThrow()
  })
})

it.each([
  [{ id: 'a b', source: 'shop' }, "show 'a b' --scan --region eu-west-1"],
  [{ source: 'shop', key: 'order 7' }, "show shop 'order 7' --scan --region eu-west-1"],
  [{ source: 'shop', key: 'order 7', exact: 'true' }, "show shop --key 'order 7' --scan --region eu-west-1"],
  [{ source: 'shop', group: 'g', sequence: '7' }, 'show shop --group g --sequence 7 --scan --region eu-west-1'],
])('if the console does not find %o, it gives the command that scans', (query, command) => {
  const about = { mode: 'console', title: '', options: ' --region eu-west-1' } as const
  expect(notFoundText(query, about).split(': npx dynamodb-outbox ')[1]).toBe(command)
  expect(notFoundText({ ...query, scan: 'true' }, about)).not.toContain('scan')
  expect(notFoundText(query, { ...about, mode: 'dev' })).not.toContain('scan')
})

it("the console's search finds a worker's pending event, and still shows the state of one that is retrying", async () => {
  const workers = openWiredWorkers()
  await workers.write({ key: 'failing', data: 'a' })
  const fail = workers.handler('pay', () => Promise.reject(new Error('down')), { backoff: { firstSeconds: 600 } })
  const worker = workers.start([fail])
  await workers.pass(MINUTE)
  await worker.stop()
  const { events } = await workers.write({ key: 'new', data: 'b' })
  const find = (text = '', change = {}) =>
    findEvents(checkSystem('console', { ...workers.system, ...change }), text, undefined)

  expect((await find(events[0]?.id)).events).toMatchObject([{ key: 'new', stateName: 'pending' }])
  expect((await find('failing')).events).toMatchObject([{ stateName: 'retrying', failure: 'Error: down' }])
  expect((await find(events[0]?.id, { workerSources: [] })).events).toEqual([])
})

it("the console's search says so if it has not read all of a worker's events", async () => {
  const workers = openWiredWorkers()
  const isCut = async () => (await findEvents(checkSystem('console', workers.system), 'order', undefined)).isCut
  for (let n = 0; n < 10; n++) await workers.write(...Array.from({ length: 100 }, () => ({})))
  expect(await isCut()).toBe(false)

  await workers.write({})
  expect(await isCut()).toBe(true)
})
