import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { discard, forget, listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import {
  asks,
  atEachRequest,
  followedBy,
  precededBy,
  readsIndex,
  refused,
  unanswered,
  type WireFault,
} from '../../support/faults/wire.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'

const event = (key: string) => ({ key, data: key })
const expireLedger = ({ entries }: WiredWorkers): void => {
  for (const { pk, sk } of entries.items()) entries.delete(pk?.S ?? '', sk?.S)
}

describe('when `forget` erases an already fetched event,', () => {
  it('the worker does not start handling the event', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'), event('b'))
    const worker = kit.start([kit.handler('h', () => kit.clock.sleep(2000))], { concurrency: 1 })
    await kit.until(() => kit.runs.length === 1)
    const key = kit.runs[0] === 'h a' ? 'b' : 'a'
    // Run `forget` without the ledger tables, so that the worker can detect the erasure only from the outbox row.
    await forget({ ...kit.system, ledgerTables: [] }, { source: 'shop', key }, { by: 'ann', undelivered: true })
    await kit.drain()
    await worker.stop()
    expect(kit.runs).toHaveLength(1)
  })

  it.each([
    ["the worker skips the event's remaining handlers", true],
    ["the worker skips the event's remaining handlers despite a failed read of the outbox row", false],
  ])('%s', async (_, canRead) => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const worker = kit.start([kit.handler('slow', () => kit.clock.sleep(2000)), kit.handler('next')])
    await kit.until(() => kit.runs.length === 1)
    await forget({ ...kit.system, ledgerTables: [] }, { source: 'shop', key: 'a' }, { by: 'ann', undelivered: true })
    if (!canRead) kit.wire.once(asks('BatchGetItem', 'K#shop/a'), refused())
    await kit.drain()
    await worker.stop()
    expect(kit.runs).toEqual(['slow a'])
  })
})

it("a redrive skips an event's successful handlers, even after their ledger rows have expired", async () => {
  const kit = openWiredWorkers()
  await kit.write(event('a'))
  let isFixed = false
  const doomed = kit.handler('doomed', () => isFixed || Promise.reject(permanentError('no')))
  const end = kit.wire.always(asks('UpdateItem', 'accepted'), refused())
  const worker = kit.start([kit.handler('good'), doomed])
  await kit.pass(5000)
  expect(kit.isDead('a')).toBe(false)
  end()
  await kit.until(() => kit.isDead('a'), MINUTE)
  expireLedger(kit)
  isFixed = true
  await kit.answered(redrive(kit.system, { by: 'ann', select: { all: true }, outOfOrder: true }))
  await kit.drain()
  await worker.stop()
  expect(kit.runs).toEqual(['good a', 'doomed a', 'doomed a'])
})

it("a retry skips an event's successful handlers, even after their ledger rows have expired", async () => {
  const kit = openWiredWorkers()
  await kit.write(event('a'))
  const worker = kit.start([
    kit.handler('good'),
    kit.handler('flaky', () => kit.runs.length > 2 || Promise.reject(new Error('no'))),
  ])
  await kit.pass(1000)
  expireLedger(kit)
  await kit.drain()
  await worker.stop()
  expect(kit.runs).toEqual(['good a', 'flaky a', 'flaky a'])
})

describe("an event's second handler in a worker", () => {
  it.each([
    ['marked as relayed', ({ shard: _, ...row }: Record<string, unknown>) => row],
    ['deleted', () => undefined],
  ])('is skipped if the outbox row is %s while the first handler runs', async (_, change) => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const worker = kit.start([kit.handler('slow', () => kit.clock.sleep(2000)), kit.handler('next')])
    await kit.until(() => kit.runs.length === 1)
    const changed = change(kit.row('a') ?? {})
    if (changed === undefined) kit.rows.delete('K#shop/a', '-')
    else kit.rows.put(changed as never)
    await kit.pass(10_000)
    await worker.stop()
    expect(kit.runs).toEqual(['slow a'])
  })

  it('sees ctx.redriven if the event is redriven during the first handler', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const seen: boolean[] = []
    const next = kit.handler('next', (_, { redriven }) => seen.push(redriven))
    const worker = kit.start([kit.handler('slow', () => kit.clock.sleep(2000)), next])
    await kit.until(() => kit.runs.length === 1)
    kit.rows.put({ ...kit.row('a'), redrives: { N: '1' } })
    await kit.drain()
    await worker.stop()
    expect(seen).toEqual([true])
  })
})

it("a worker runs an event's second handler even if rereading the outbox row fails once", async () => {
  const kit = openWiredWorkers()
  await kit.write(event('a'))
  const doomed = kit.handler('doomed', () => kit.clock.sleep(2000).then(() => Promise.reject(permanentError('no'))))
  const worker = kit.start([doomed, kit.handler('next')])
  await kit.until(() => kit.runs.length === 1)
  kit.wire.once(asks('BatchGetItem', 'K#shop/a'), refused())
  await kit.until(() => kit.isDead('a'))
  await worker.stop()
  expect(kit.runs).toEqual(['doomed a', 'next a'])
})

it('a worker marks an outbox row as dead only after the ledger has recorded the dead letter', async () => {
  const kit = openWiredWorkers()
  await kit.write(event('a'))
  const end = kit.wire.always(asks('BatchExecuteStatement', '{"S":"dead"}'), refused())
  const worker = kit.start([kit.handler('h', () => Promise.reject(permanentError('no')))])
  await kit.pass(20_000)
  expect(kit.isDead('a')).toEqual(false)
  expect(kit.counts.get('deadLettered')).toEqual(undefined)
  end()
  await kit.until(() => kit.isDead('a'), MINUTE)
  await worker.stop()
  expect(kit.runs).toEqual(['h a'])
  expect(kit.counts.get('deadLettered')).toEqual(1)
})

it('a worker stores no error message if `forget` erases the event just before it is dead-lettered', async () => {
  const kit = openWiredWorkers()
  await kit.write(event('a'))
  const erase = () => forget(kit.system, { source: 'shop', key: 'a' }, { by: 'ann', undelivered: true })
  kit.wire.once(asks('UpdateItem', '"d#'), precededBy(erase))
  const worker = kit.start([kit.handler('h', () => Promise.reject(permanentError('secret')))])
  await kit.drain()
  await worker.stop()
  expect(JSON.stringify([kit.rows.items(), kit.entries.items(), kit.logs])).not.toContain('secret')
})

describe('a worker', () => {
  async function open() {
    const kit = openWiredWorkers()
    await kit.write(...['flaky', 'bad', 'last'].map((data) => ({ group: 'g', data })))
    const commits: string[] = []
    kit.rows.onChange(() => {
      for (const { pk } of kit.rows.items()) if (pk?.S?.startsWith('R ') && !commits.includes(pk.S)) commits.push(pk.S)
    })
    const commit = (name: string) =>
      kit.handler(name, ({ data }, ctx) => {
        if (name === 'b' && data === 'bad') throw permanentError('no')
        if (name === 'b' && data === 'flaky' && ctx.attempt === 1) throw new Error('not yet')
        const Item = { pk: { S: `R ${name} ${data} ${kit.runs.length}` }, sk: { S: '-' } }
        return ctx.commit([{ Put: { TableName: 'outbox', Item } }])
      })
    const finish = async (): Promise<void> => {
      await kit.until(() => kit.isDead('bad'), 5 * MINUTE)
      await kit.pass(10_000)
      expect(kit.runs).not.toContain('a last')
      expect((await listDeadLetters(kit.system)).items).toHaveLength(1)
      await discard(kit.system, { by: 'ann', reason: 'bad', select: { all: true } })
      await kit.drain(5 * MINUTE)
    }
    return { ...kit, commits, finish, begin: () => kit.start([commit('a'), commit('b')], { leaseSeconds: 5 }) }
  }

  it.each<[string, (restart: () => void) => WireFault]>([
    ['fails', () => refused()],
    ['loses its response', () => unanswered],
    ['is followed by a crash', followedBy],
  ])("commits each handler's writes once and in order, even if any one DynamoDB request %s", async (_, fault) => {
    await atEachRequest(
      open,
      (world) => world.wire,
      async (world) => {
        const worker = world.begin()
        await world.finish()
        await worker.stop()
      },
      async (world, match, where) => {
        const restart = (): void => {
          worker.kill()
          worker = world.begin()
        }
        world.wire.once(match, fault(restart))
        let worker = world.begin()
        await world.finish()
        await worker.stop()
        const commits = world.commits.map((text) => text.split(' ').slice(1, 3))
        expect(
          commits.map(([, data]) => data),
          where,
        ).toEqual(['flaky', 'flaky', 'bad', 'last', 'last'])
        expect(new Set(commits.map(String)).size, where).toBe(5)
      },
      readsIndex,
    )
  })
})

it.each([
  ["the outbox table's GSI", readsIndex],
  ["a group's partition", asks('Query', 'G#shop/g')],
  ['an outbox row', asks('BatchGetItem', 'K#shop/a')],
  ['the ledger', asks('BatchGetItem', '"ledger"')],
])('a worker recovers from temporary failures to read %s', async (_, match) => {
  const kit = openWiredWorkers()
  await kit.write(event('a'), { group: 'g', data: 'b' })
  const end = kit.wire.always(match, refused())
  const worker = kit.start([kit.handler('h')])
  await kit.pass(10_000)
  expect(kit.runs.length).toBeLessThan(2)
  expect(kit.logs).not.toEqual([])
  end()
  await kit.drain(MINUTE)
  await worker.stop()
  expect(kit.runs.sort()).toEqual(['h a', 'h b'])
})
