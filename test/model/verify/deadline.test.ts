import { describe, expect, it } from 'vitest'
import { createLookAhead, type GroupSearches } from '../../../src/ops/verify/look-ahead.ts'
import { recheckLosses } from '../../../src/ops/verify/recorded-losses.ts'
import type { Recipient } from '../../../src/ops/wiring/recipients.ts'
import { keyOf } from '../../../src/table/read-row.ts'
import { deny } from '../../support/faults/through.ts'
import { type LargeWorld, openLargeWorld } from './large-world.ts'

type Options = { readonly index?: number; readonly changes?: Partial<Recipient>; readonly isDenied?: boolean }

describe('after the deadline, the search of a group', () => {
  /** Returns the sequence number of the last handled event that follows the row at `index`. */
  const search = (world: LargeWorld, searches: GroupSearches, { index = 0, changes, isDenied = false }: Options = {}) =>
    world.step(async (check, rows) => {
      const image = rows[index] ?? expect.fail()
      const key = keyOf(image) ?? expect.fail()
      const recipient = { ...(check.recipients.all[0] ?? expect.fail()), ...changes }
      const system = isDenied ? { ...check.system, dynamo: deny(check.system.dynamo, () => true) } : check.system
      const lookAhead = createLookAhead({ ...check, system, until: 0 }, searches)
      const found = await lookAhead(recipient, new Set([key.pk]), [{ image, key, deliveries: [] }], new Map())
      return found === undefined ? 'interrupted' : found.get(key.pk)?.sequence
    })

  async function openGroup(followers: number) {
    const world = await openLargeWorld()
    world.add('g', 'unfinished')
    world.add('g', 'handled')
    world.add('g', 'unfinished', followers)
    return { world, searches: {} }
  }

  it('makes one read, and resumes at the next row', async () => {
    const { world, searches } = await openGroup(200)
    for (const result of ['interrupted', 'interrupted', 2]) expect(await search(world, searches)).toBe(result)
  })

  it('stops at the newest handled event', async () => {
    const { world, searches } = await openGroup(200)
    world.add('g', 'handled')
    expect(await search(world, searches)).toBe(203)
  })

  it.each([{ queueUrl: 'https://sqs.example/1/other.fifo' }, { ledgerTable: 'other' }])(
    'shares neither its position nor its result with the consumer of %j',
    async (resource) => {
      const { world, searches } = await openGroup(100)
      const idle = { ...resource, owns: () => false }
      expect(await search(world, searches, { changes: idle })).toBe('interrupted')
      expect(await search(world, searches)).toBe('interrupted')
      expect(await search(world, searches)).toBe(2)
      expect(await search(world, searches, { changes: idle })).toBeUndefined()
    },
  )

  it('keeps its position while IAM denies the query of the group', async () => {
    const { world, searches } = await openGroup(0)
    expect(await search(world, searches, { isDenied: true })).toBeUndefined()
    expect(await search(world, searches)).toBe(2)
  })

  it('ignores what is stored about another group', async () => {
    const { world, searches } = await openGroup(0)
    world.add('next', 'unfinished')
    world.add('next', 'handled')
    expect([await search(world, searches), await search(world, searches, { index: 2 })]).toEqual([2, 4])
  })
})

describe('after the deadline, a recheck of 1,010 open losses', () => {
  it.each([
    ['checks one page, and moves the rest to the front', () => 1],
    ['drops none if the clock is set back', (readings: number) => (readings === 1001 ? 1 : 0)],
  ])('%s', async (_, timeAt) => {
    const world = await openLargeWorld()
    // A removed consumer's losses stay open without a request.
    const listed = Array.from({ length: 1010 }, (_, n) => ({
      id: `${n}`,
      consumer: 'gone',
      ledgerTable: 'gone',
      handlers: [],
    }))
    let readings = 0
    const times = () => ({ now: timeAt(++readings), afterMs: 0 })

    const recheck = await world.step((check) => recheckLosses({ ...check, times, until: 1 }, listed))
    expect(recheck).toEqual({ open: [...listed.slice(1000), ...listed.slice(0, 1000)], isUndecided: false })
  })
})
