import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, load, type Untyped } from '../../support/project/released.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

/* `a` has begun an event, and is renamed to `b`. One version stores the stop of `b`, and the other one takes over. */

const FILES = ['src/index.ts', 'src/consumer/index.ts', 'src/worker/index.ts', 'src/ops/index.ts']
const LOOK_UP = 'look up its calls first'

async function adviceOf(api: Untyped, system: object): Promise<string> {
  const { concerns } = await api.readStatus(system)
  return concerns.map(({ text }: { readonly text: string }) => text).join()
}

describe.each([
  [LAST_RELEASE, 'main'],
  ['main', LAST_RELEASE],
] as const)('a stop that %s has stored is advised, redriven and run by %s', (first, second) => {
  const loadBoth = () => Promise.all([load(first, ...FILES), load(second, ...FILES)])

  it('in a consumer', async () => {
    const [writer, reader] = await loadBoth()
    const shop = openWiredShop({ api: writer, names: ['a'], handler: { maxAttempts: 9 } })
    const [id] = await shop.order(['1'], 'g')
    shop.deploy({ names: ['b'] })
    await shop.run(MINUTE)
    if (first === 'main') expect(shop.rows.get(id, 'c/b')?.['waits']?.M).toBeDefined()
    expect(await adviceOf(reader, shop.direct)).toContain(LOOK_UP)

    shop.deploy({ api: reader, names: ['b'] })
    await reader.redrive(shop.direct, { ...ANN, select: { handler: 'c/b' } })
    await shop.run(2000)
    // The last release leaves the stop in the attribute that also marks a wait.
    for (const api of [writer, reader])
      expect((await api.readStatus(shop.direct)).handlers).toContainEqual(
        expect.objectContaining({ name: 'c/b', retrying: 1, waiting: 0 }),
      )

    await shop.run(60 * MINUTE)
    expect(await shop.listed()).toEqual(['1 dead'])
    for (const api of [writer, reader]) expect(await adviceOf(api, shop.direct)).not.toContain(LOOK_UP)

    shop.fix()
    await writer.redrive(shop.direct, { ...ANN, select: { handler: 'c/b' } })
    await shop.run(MINUTE)
    expect(shop.done).toEqual(['b 1'])
  })

  it('in a worker', async () => {
    const [writer, reader] = await loadBoth()
    const world = openWiredWorkers()
    const { system, clock, answered } = world
    const runFor = async (ms: number, api: Untyped, name: string, handle: () => unknown): Promise<void> => {
      const stop = new AbortController()
      const options = world.wired()
      const ledger = api.createLedger({ client: options.client, tableName: system.ledgerTables[0], clock })
      const handlers = [api.on('order.placed', name, handle)]
      const ended = api.runWorker({ ...options, ledger, name: 'shop', handlers, signal: stop.signal })
      await world.pass(ms)
      stop.abort()
      await answered(ended)
    }
    const succeed = (): void => void world.runs.push('b 1')

    await answered(world.write({ data: '1', group: 'g' }))
    await runFor(1000, writer, 'a', () => Promise.reject(new Error('down')))
    await runFor(MINUTE, writer, 'b', succeed)
    if (first === 'main') expect(world.row('1')?.['stop']?.S).toBeDefined()
    expect(await answered(adviceOf(reader, system))).toContain(LOOK_UP)

    await answered(reader.redrive(system, { ...ANN, select: { all: true } }))
    await runFor(MINUTE / 4, reader, 'b', () => Promise.reject(reader.permanentError('refused')))
    expect(world.row('1')?.['failure']?.S).toContain('refused')
    for (const api of [writer, reader]) expect(await answered(adviceOf(api, system))).not.toContain(LOOK_UP)

    await answered(writer.redrive(system, { ...ANN, select: { all: true } }))
    await runFor(MINUTE / 4, reader, 'b', succeed)
    expect([world.runs, world.isDead('1'), world.waiting()]).toEqual([['b 1'], false, 0])
  })
})
