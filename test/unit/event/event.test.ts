import { describe, expect, it } from 'vitest'
import { formatSequence, uniqueId } from '../../../src/event/event.ts'

describe('event identifiers', () => {
  it('uniqueId keeps a UUID as it is, and prefixes other ids with the source', () => {
    const id = 'b3f1c2d4-0000-4000-8000-000000000001'
    expect(uniqueId({ source: 'shop', id })).toBe(id)
    expect(uniqueId({ source: 'shop', id: '17' })).toBe('shop/17')
  })

  it('formatSequence pads numbers to 16 digits, so that they sort correctly as strings', () => {
    const numbers = [1, 9, 10, 20_789_000_000_001, Number.MAX_SAFE_INTEGER]
    const texts = numbers.map(formatSequence)
    expect(texts.toSorted()).toEqual(texts)
    expect(new Set(texts.map(({ length }) => length))).toEqual(new Set([16]))
  })
})
