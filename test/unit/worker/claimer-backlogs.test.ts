import { describe, expect, it } from 'vitest'
import { chunksOf } from '../../../src/base/chunks.ts'
import { redrive } from '../../../src/ops/index.ts'
import { type Claimer, type ClaimerOptions, createClaimer } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks } from '../../support/faults/wire.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const named = (count: number, from = 1): string[] => upTo(count, from).map((n) => `g${n}`)

/** The events `g1`, `g2`, … of one group have waited for a minute. */
async function openBacklog(
  events: number,
  options: Pick<ClaimerOptions, 'maxAttempts' | 'backoff' | 'leaseSeconds' | 'onDeadLetter'> = {},
) {
  const kit = openWiredWorkers()
  for (const some of chunksOf(named(events), 25)) await kit.write(...some.map((data) => ({ group: 'g', data })))
  await kit.pass(MINUTE)

  const read = { rows: 0 }
  kit.wire.always(asks('Query'), async (send) => {
    const page = await send()
    read.rows += Object(page).Items.length
    return page
  })
  const start = (): Claimer =>
    createClaimer({ ...kit.wired(), consumer: 'shop', handler: 'h', maxAttempts: 1, ...options })
  const claimer = start()

  /** Claims and acknowledges until a call returns nothing, or for this many calls. */
  const take = async (calls = Number.POSITIVE_INFINITY, from = claimer): Promise<unknown[]> => {
    const taken: unknown[] = []
    for (let call = 0; call < calls; call += 1) {
      const claimed = await from.claim()
      if (claimed.length === 0) break
      for (const { event, acknowledge } of claimed) if (await acknowledge()) taken.push(event.data)
    }
    return taken
  }
  const failNext = async (): Promise<void> => {
    for (const { fail } of await claimer.claim()) await fail('no')
  }
  return { ...kit, read, start, claimer, take, failNext }
}

type Backlog = Awaited<ReturnType<typeof openBacklog>>

/** Writes an event without a group, and moves it into the GSI shard of the backlog. */
async function writeBeside(kit: Backlog, data: string, dueAgoMs = 0): Promise<void> {
  await kit.write({ data })
  const shard = kit.row('g30')?.['shard'] ?? expect.fail('no backlog')
  kit.rows.put({ ...kit.row(data), shard, due: { N: String(kit.clock.now() - dueAgoMs) } })
}

describe('a claimer', () => {
  it.each([10, 100])('reads at most 11 times the rows to release ten times %i events', async (events) => {
    const rowsFor = async (count: number): Promise<number> => {
      const kit = await openBacklog(count)
      await kit.failNext()
      expect(await kit.take()).toEqual([])
      await kit.pass(MINUTE)
      await redrive(kit.system, { by: 'ann', select: { all: true } })
      await kit.pass(MINUTE)

      kit.read.rows = 0
      expect(await kit.take()).toEqual(named(count))
      return kit.read.rows
    }
    expect((await rowsFor(10 * events)) / (await rowsFor(events))).toBeLessThanOrEqual(11)
  })

  it('needs one poll and one read of the group for each event of a backlog', async () => {
    const kit = await openBacklog(30)
    await kit.take()
    const shards = 8
    expect(kit.wire.requests.filter(asks('Query'))).toHaveLength(31 * shards + 30)
  })
})

describe('a claimer that no longer reads a backlog', () => {
  it('gets a new event of the same shard with its next call', async () => {
    const kit = await openBacklog(30)
    await kit.take(3)
    await writeBeside(kit, 'new')
    expect((await kit.take(1)).sort()).toEqual(['g4', 'new'])
  })

  it('gets an event that reaches the GSI late', async () => {
    const kit = await openBacklog(30)
    await kit.write({ group: 'g', data: 'g31' })
    await kit.take(3)
    await writeBeside(kit, 'late', 2000)
    expect(await kit.take(1)).toContain('late')
  })

  it('gets an event of a producer with a slow clock within five minutes', async () => {
    const kit = await openBacklog(30)
    await kit.take(3)
    await writeBeside(kit, 'slow', 2 * MINUTE)
    await kit.pass(5 * MINUTE)
    expect(await kit.take(1)).toContain('slow')
  })

  it('goes on where another claimer has stopped, without an empty call', async () => {
    const kit = await openBacklog(60)
    const other = kit.start()
    const taken = [await kit.take(3), await kit.take(40, other), await kit.take(2), await kit.take(undefined, other)]
    expect(taken.flat()).toEqual(named(60))
    expect(taken[2]).toHaveLength(2)
  })

  it('gets an event again whose lease has expired', async () => {
    const kit = await openBacklog(30)
    await kit.take(3)
    await kit.claimer.claim()
    expect(await kit.take()).toEqual([])
    await kit.pass(2 * MINUTE)
    expect(await kit.take()).toEqual(named(30, 4))
  })

  it('leaves the group alone during a long backoff, and then retries in order', async () => {
    const kit = await openBacklog(30, { maxAttempts: 2, backoff: { firstSeconds: 280, jitter: false } })
    await kit.take(3)
    await kit.failNext()
    kit.wire.requests.length = 0
    for (const _ of upTo(4)) {
      await kit.pass(MINUTE)
      expect(await kit.take()).toEqual([])
    }
    expect(kit.wire.requests.filter(asks('BatchExecuteStatement'))).toEqual([])
    await kit.pass(50_000)
    expect(await kit.take()).toEqual(named(30, 4))
  })

  it('stops at a dead letter, and goes on after its redrive', async () => {
    const kit = await openBacklog(30)
    await kit.take(3)
    await kit.failNext()
    expect(await kit.take()).toEqual([])
    await kit.pass(MINUTE)
    expect(await kit.take()).toEqual([])
    await redrive(kit.system, { by: 'ann', select: { all: true } })
    expect(await kit.take()).toEqual(named(30, 4))
  })

  it('runs an earlier event first that is redriven meanwhile', async () => {
    const kit = await openBacklog(30, { onDeadLetter: 'continue' })
    await kit.failNext()
    expect(await kit.take(9)).toEqual(named(10, 2))
    await redrive(kit.system, { by: 'ann', select: { all: true }, outOfOrder: true })
    await kit.pass(MINUTE)
    expect(await kit.take()).toEqual(['g1', ...named(30, 11)])
  })
})
