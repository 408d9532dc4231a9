import { describe, expect, it } from 'vitest'
import { planRequests } from '../../../src/destination/sender.ts'
import { proves } from '../../support/project/cases.ts'

const MIB = 1_048_576
const LIMITS = { maxEntries: 10, maxBytes: MIB }
const entry = (groupId: string, bytes = 1) => ({ groupId, bytes })

describe('planRequests', () => {
  it('packs events from different groups into requests of up to 10 entries', () => {
    const { requests, rest } = planRequests(
      Array.from({ length: 25 }, (_, n) => entry(`g${n}`)),
      LIMITS,
    )
    expect(requests.map((request) => request.length)).toEqual([10, 10, 5])
    expect(rest).toEqual([])
  })

  it('fills a request up to exactly 1 MiB', proves('request-limits'), () => {
    const sizes = (...bytes: number[]) =>
      planRequests(
        bytes.map((size, n) => entry(`g${n}`, size)),
        LIMITS,
      ).requests.map((request) => request.length)
    expect(sizes(MIB / 2, MIB / 2)).toEqual([2])
    expect(sizes(MIB / 2, MIB / 2 + 1)).toEqual([1, 1])
    expect(sizes(1, MIB, 1)).toEqual([1, 1, 1])
  })

  it('returns the entries that do not fit within maxRequests, in their original order', () => {
    const entries = Array.from({ length: 25 }, (_, n) => entry(`g${n}`))
    const { requests, rest } = planRequests(entries, { ...LIMITS, maxRequests: 2 })
    expect(requests.flat()).toEqual(entries.slice(0, 20))
    expect(rest).toEqual(entries.slice(20))
    expect(planRequests(entries, { ...LIMITS, maxRequests: 0 })).toEqual({ requests: [], rest: entries })
    const [a1, a2, b1] = [entry('a', 1), entry('a', MIB), entry('b', MIB)]
    expect(planRequests([a1, a2, b1], { ...LIMITS, maxRequests: 1 })).toEqual({ requests: [[a1]], rest: [a2, b1] })
  })
})
