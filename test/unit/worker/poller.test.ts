import { describe, expect, it } from 'vitest'
import { formatSequence } from '../../../src/event/event.ts'
import { openTable, type TableOptions } from '../../../src/worker/table.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks } from '../../support/faults/wire.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

/** One shard of the index, filled with bare entries. Nothing visits their rows. */
async function openShard() {
  const kit = openWiredWorkers()
  const table = openTable(kit.wired() as TableOptions)
  const run = await table.begin(() => false)
  const put = (pk: string, sk: string, due: number, created = due): void =>
    void kit.rows.put({
      pk: { S: pk },
      sk: { S: sk },
      shard: { S: 'w#shop#0' },
      due: { N: String(kit.clock.now() + due) },
      created: { N: String(kit.clock.now() + created) },
    })
  let sequence = 0
  return {
    ...kit,
    table,
    /** Times are relative to now. */
    single: (name: string, due: number, created?: number) => put(`K#shop/${name}`, '-', due, created),
    hot: (count: number, due: number): void => {
      for (const _ of upTo(count)) put('G#shop/hot', formatSequence(++sequence), due)
    },
    poll: async (isMostlyStalled = false): Promise<string[]> =>
      (await table.poller.poll(run, isMostlyStalled)).work.map(([{ pk }]) => pk.replace(/^.#shop\//, '')),
    pagesAhead: (): number => kit.wire.requests.filter(asks('Query', '<= :bound', '"ScanIndexForward":true')).length,
  }
}

describe('reading ahead in a long shard', () => {
  it('continues where the last poll stopped', async () => {
    const shard = await openShard()
    shard.hot(2400, -MINUTE)
    await shard.poll()
    expect(shard.pagesAhead()).toBe(5)
    await shard.poll()
    expect(shard.pagesAhead()).toBe(5)
    shard.hot(200, -MINUTE / 2)
    await shard.poll()
    expect(shard.pagesAhead()).toBe(6)
  })

  it('offers what it has found until a visit has dealt with it', async () => {
    const shard = await openShard()
    shard.hot(2000, -3 * MINUTE)
    shard.single('inside', -2 * MINUTE)
    shard.hot(200, -MINUTE)
    for (const _ of upTo(3)) expect(await shard.poll()).toContain('inside')
  })

  it('finds an entry that reaches the index four seconds late', async () => {
    const shard = await openShard()
    shard.hot(2000, -MINUTE)
    shard.hot(200, -1000)
    await shard.poll()
    shard.single('late', -4000)
    await shard.clock.advance(1000)
    expect(await shard.poll()).toContain('late')
  })

  it('stops once it has more work than a poll can take', async () => {
    const shard = await openShard()
    shard.hot(500, -2 * MINUTE)
    for (const n of upTo(1500)) shard.single(`k${n}`, -MINUTE)
    shard.hot(100, -MINUTE / 2)
    expect((await shard.poll()).length).toEqual(100)
    expect(shard.pagesAhead()).toEqual(2)
  })
})

it('in a clogged backlog, a poll takes the rows that were written last, and those that became due last', async () => {
  const shard = await openShard()
  for (const n of upTo(200)) shard.single(`old${n}`, -MINUTE)
  for (const n of upTo(200)) shard.single(`returned${n}`, -1000, -MINUTE)
  shard.single('written', -2000)
  shard.single('redriven', 0, -10 * MINUTE)
  const work = await shard.poll(true)
  expect(work).toEqual(expect.arrayContaining(['written', 'redriven']))
})

it('in a clogged backlog, a poll takes a row that has just become due, though only this process knows that', async () => {
  const shard = await openShard()
  for (const n of upTo(400)) shard.single(`k${n}`, n < 200 ? -3 * MINUTE : -MINUTE)
  shard.single('returned', -2 * MINUTE)
  shard.table.schedule.keep({ pk: 'K#shop/returned', sk: '-', due: shard.clock.now() })
  for (const _ of upTo(5)) expect(await shard.poll(true)).toContain('returned')
})

it('a poll skips a row that keeps stalling, but not once it has a new entry', async () => {
  const shard = await openShard()
  shard.single('a', -MINUTE)
  const entry = { pk: 'K#shop/a', sk: '-', due: shard.clock.now() - MINUTE }
  for (const _ of upTo(3)) shard.table.stalls.note([entry], false)
  expect(await shard.poll()).toEqual([])
  shard.single('a', 0)
  expect(await shard.poll()).toEqual(['a'])
})
