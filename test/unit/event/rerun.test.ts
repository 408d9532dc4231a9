import { describe, expect, it } from 'vitest'
import { decodeRerun, encodeRerun, isValidRerun } from '../../../src/event/codec.ts'

const rerun = { round: 1_800_000_000_001, handlers: ['shop/reserve'], attempts: 8, reason: 'schöne Grüße, \uFFFE' }

describe('the metadata of a redrive or replay', () => {
  it('is encoded as ASCII, and decodes to the same value', () => {
    expect(encodeRerun(rerun)).toMatch(/^[ -~]+$/)
    expect(decodeRerun(encodeRerun(rerun))).toEqual(rerun)
  })

  it('drops an invalid `attempts` or `reason` field when decoded', () => {
    const plain = { round: 0, handlers: ['a/b'] }
    expect(Object.keys(decodeRerun(JSON.stringify(plain)) ?? {})).toEqual(['round', 'handlers'])
    expect(decodeRerun(JSON.stringify({ ...plain, attempts: 'many', reason: 7 }))).toStrictEqual(plain)
  })

  it('may list at most 100 well-formed handler names', () => {
    const naming = (...handlers: readonly string[]) => isValidRerun({ round: 0, handlers })
    const hundred = Array.from({ length: 100 }, (_, n) => `shop/${n}`)
    expect(naming(...hundred)).toBe(true)
    expect(naming(...hundred, 'shop/more')).toBe(false)
    expect(naming('a'.repeat(129))).toBe(true)
    for (const odd of ['a'.repeat(130), 'ab', 'sh op/a', 'shop/ü', '']) expect(naming('shop/a', odd)).toBe(false)
  })
})
