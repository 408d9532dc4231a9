import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { redrive } from '../../../src/ops/index.ts'
import { asks, readsIndex } from '../../support/faults/wire.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

/**
 * Writes a group of events with these sequence numbers, and runs a worker on it. The events listed in `dead` become
 * dead letters that hold nothing.
 */
async function openGroup(sequences: readonly number[], dead: readonly number[]) {
  const kit = openWiredWorkers()
  const { events } = await kit.write(...sequences.map((sequence) => ({ group: 'g', sequence, data: `g${sequence}` })))
  const row = (sequence: number) => kit.row(`g${sequence}`) ?? {}
  const refusing = (failing: readonly number[]) =>
    kit.handler(
      'h',
      ({ sequence = 0 }) => {
        if (failing.includes(sequence)) throw permanentError('no')
      },
      { onDeadLetter: 'continue' },
    )
  /**
   * Runs a new worker until no rows are pending. Returns the sequence numbers for which the handler was called, in
   * order.
   */
  const work = async (failing: readonly number[] = []): Promise<number[]> => {
    kit.runs.length = 0
    const worker = kit.start([refusing(failing)])
    await kit.drain(60_000)
    await worker.stop()
    return kit.runs.map((run) => Number(run.slice('h g'.length)))
  }
  await work(dead)
  return {
    ...kit,
    row,
    work,
    /** Redrives these events with one command. */
    redrive: async (...chosen: readonly number[]): Promise<void> => {
      const ids = chosen.map((sequence) => events[sequences.indexOf(sequence)]?.id ?? '')
      await kit.answered(redrive(kit.system, { by: 'ann', select: { ids }, outOfOrder: true }))
      await kit.clock.advance(1)
    },
    /** Simulates GSI lag: from now on, index queries return only the row with this sequence number. */
    showOnly: (sequence: number) =>
      kit.wire.always(readsIndex, async (send) => {
        const page = (await send()) as { Items: { sk: { S: string } }[] }
        return { ...page, Items: page.Items.filter(({ sk }) => sk.S === row(sequence)['sk']?.S) }
      }),
  }
}

describe('despite GSI lag, a worker keeps redriven events in order', () => {
  // The worker searches the group backward in pages of 4 and then 16 rows. These counts test the page boundaries.
  it.each([1, 2, 3, 4, 18, 19, 20])('if already handled events leave a gap of %i between them', async (between) => {
    const last = between + 2
    const group = await openGroup(upTo(last), [1, last])
    await group.redrive(1, last)
    group.showOnly(last)
    expect(await group.work()).toEqual([1, last])
  })

  it.each([3, 5])('in a group of %i events whose sequence numbers start at 0', async (last) => {
    const group = await openGroup(upTo(last), [1, last])
    await group.redrive(1, last)
    for (const { v: _, prev: __, ...row } of upTo(last).map(group.row)) {
      const sk = row['sk']?.S ?? ''
      group.rows.delete(row['pk']?.S ?? '', sk)
      group.rows.put({ ...row, sk: { S: String(Number(sk) - 1).padStart(sk.length, '0') } })
    }
    group.showOnly(last)
    expect(await group.work()).toEqual([1, last])
  })

  it('after a second redrive', async () => {
    const group = await openGroup([1, 2, 3], [1, 2, 3])
    await group.redrive(1, 2, 3)
    await group.work([1, 3])
    await group.redrive(1, 3)
    group.showOnly(3)
    expect(await group.work()).toEqual([1, 3])
  })

  it('if another worker has already handled the first event', async () => {
    const group = await openGroup(upTo(5), [1, 3, 5])
    await group.redrive(1, 3, 5)
    const stop = new AbortController()
    const first = group.start([group.handler('h', () => stop.abort())], { signal: stop.signal })
    await group.answered(first.ended)
    expect(group.runs.at(-1)).toEqual('h g1')
    expect(group.waiting()).toEqual(2)
    group.showOnly(5)
    expect(await group.work()).toEqual([3, 5])
  })

  it('if the outbox rows have no redrive timestamp', async () => {
    const group = await openGroup([1, 2, 3], [1, 3])
    await group.redrive(1, 3)
    for (const { history: _, ...row } of [group.row(1), group.row(3)]) group.rows.put(row)
    group.showOnly(3)
    expect(await group.work()).toEqual([1, 3])
  })

  it("if the group's partition contains an unrelated item", async () => {
    const group = await openGroup([1, 2, 3], [1, 3])
    await group.redrive(1, 3)
    const { pk, sk } = group.row(2)
    group.rows.put({ pk, sk: { S: `${sk?.S} note` } } as never)
    group.showOnly(3)
    expect(await group.work()).toEqual([1, 3])
  })
})

it('a worker starts the first of many redriven events without waiting for its next poll', async () => {
  const dead = upTo(10).map((n) => 2 * n - 1)
  const group = await openGroup(upTo(19), dead)
  await group.redrive(...dead)
  group.showOnly(19)
  const start = group.clock.now()
  const startedAt: number[] = []
  const worker = group.start([group.handler('h', () => startedAt.push(group.clock.now()))])
  await group.drain()
  await worker.stop()
  expect(startedAt.length).toEqual(10)
  expect(startedAt[0]).toEqual(start)
})

it('a worker does not reread the whole redriven backlog for each event', async () => {
  const all = upTo(60)
  const group = await openGroup(all, all)
  await group.redrive(...all)
  let rowsRead = 0
  group.wire.always(asks('Query', '"ScanIndexForward":false'), async (send) => {
    const page = (await send()) as { Items: unknown[] }
    rowsRead += page.Items.length
    return page
  })
  expect(await group.work()).toEqual(all)
  // A search to the start of the group would read 30 rows for each event, on average.
  expect(rowsRead).toBeLessThanOrEqual(12 * all.length)
})
