import { describe, expect, it } from 'vitest'
import { holds, renderLine, renderTable } from './figure.ts'
import { compare, interleave, median } from './rounds.ts'

describe('A benchmark that compares two implementations', () => {
  it('alternates which implementation runs first in each repetition', async () => {
    const ran: string[] = []
    const side = (name: string) => ({ prepare: () => async () => void ran.push(name) })
    const samples = await interleave([side('a'), side('b')], { rounds: 3, warmUp: 1 })
    expect(ran.join(' ')).toBe('b a a b b a a b')
    expect(samples.map((of) => of.length)).toEqual([3, 3])
  })

  it('fails if an implementation does not pass its correctness check', async () => {
    const lazy = { prepare: () => async () => {}, verify: () => Promise.reject(new Error('not done')) }
    await expect(interleave([lazy], { rounds: 1, warmUp: 0 })).rejects.toThrow('not done')
  })

  it("reports the median ratio between the two implementations' measurements", () => {
    expect([median([3, 1, 2]), median([4, 1, 3, 2])]).toEqual([2, 2.5])
    const samples = (...values: number[]) => values.map((cpu) => ({ cpu, time: 0 }))
    const compared = compare({ unit: 's', of: ({ cpu }) => cpu }, samples(1, 10, 2), samples(2, 20, 4))
    expect(compared).toEqual({ value: 0.5, spread: 0, sides: { unit: 's', ours: 2, peer: 4 } })
  })
})

describe('A benchmark result', () => {
  const figure = { key: 'x', label: 'x', value: 0.6 }

  it('counts as failed if it is not finite, or outside its allowed range', () => {
    const bounds = [{ atLeast: 0.6 }, { atMost: 0.6 }, { atLeast: 0.61 }, { atMost: 0.59 }]
    expect(bounds.map((bound) => holds({ ...figure, bound }))).toEqual([true, true, false, false])
    expect([holds(figure), holds({ ...figure, value: Number.NaN })]).toEqual([true, false])
    expect(holds({ ...figure, value: Number.POSITIVE_INFINITY, bound: { atLeast: 1 } })).toBe(false)
    expect(holds({ ...figure, value: Number.NEGATIVE_INFINITY, bound: { atMost: 1 } })).toBe(false)
  })

  it("is printed with both implementations' measurements, and is flagged if outside its allowed range", () => {
    const figures = [
      { ...figure, sides: { unit: 'ms', ours: 3, peer: 48_213.4 }, spread: 0.1 },
      { key: 'y', label: 'why', value: 7.1264, bound: { atMost: 2 } },
    ]
    const line = { x: 0.6, xOurs: 3, xPeer: 48_210, xSpread: 0.1, y: 7.126, failed: ['y'], seconds: 1 }
    expect(JSON.parse(renderLine(figures, 1))).toEqual(line)
    expect(renderTable(figures, 1)).toContain('48,213 ms')
    expect(renderTable(figures, 1)).toContain('DOES NOT HOLD: y (7.13)')
  })
})
