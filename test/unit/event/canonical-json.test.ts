import { describe, expect, it } from 'vitest'
import { canonicalJson } from '../../../src/event/json.ts'

describe('canonicalJson', () => {
  it('serializes the example from RFC 8785', () => {
    const value = {
      numbers: [Number('333333333.33333329'), 1e30, 4.5, 2e-3, 0.000000000000000000000000001],
      string: '€$\u000F\nA\'B"\\\\"/',
      literals: [null, true, false],
    }
    expect(canonicalJson(value)).toBe(
      '{"literals":[null,true,false],"numbers":[333333333.3333333,1e+30,4.5,0.002,1e-27],"string":"€$\\u000f\\nA\'B\\"\\\\\\\\\\"/"}',
    )
  })

  it('sorts properties by UTF-16 code units, as RFC 8785 requires', () => {
    const names = ['\u20ac', '\r', '\ufb33', '1', '\ud83d\ude00', '\u0080', '\u00f6']
    const sorted = ['\r', '1', '\u0080', '\u00f6', '\u20ac', '\ud83d\ude00', '\ufb33']
    const text = canonicalJson(Object.fromEntries(names.map((name) => [name, 0])))
    expect(text).toBe(`{${sorted.map((name) => `${JSON.stringify(name)}:0`).join(',')}}`)
  })
})

describe('comparing canonical JSON', () => {
  it.each([
    [
      'ignores the order of keys, also in nested objects',
      '{"a":1,"b":[{"c":1,"d":2}]}',
      '{"b":[{"d":2,"c":1}],"a":1}',
      true,
    ],
    ['treats 1.0 and 1 as equal', '1.0', '1', true],
    ['treats -0 and 0 as equal', '-0', '0', true],
    ['treats a number in exponent notation and in full as equal', '1e21', '1000000000000000000000', true],
    ['treats a Unicode escape and its character as equal', '"\\u0041"', '"A"', true],
    ['distinguishes arrays whose items are in a different order', '[1,2]', '[2,1]', false],
    ['distinguishes a null property from a missing property', '{"a":null}', '{}', false],
    ['distinguishes the string "1" from the number 1', '"1"', '1', false],
    ['distinguishes an empty array from an empty object', '[]', '{}', false],
    ['ignores the order of numeric keys', '{"10":1,"9":2}', '{"9":2,"10":1}', true],
    ['does not overlook a property named __proto__', '{"__proto__":1}', '{}', false],
  ])('%s', (_, a, b, same) => {
    expect(canonicalJson(JSON.parse(a)) === canonicalJson(JSON.parse(b))).toBe(same)
  })
})
