import { afterEach, describe, expect, it, vi } from 'vitest'
import { readTypedTime } from '../../../src/base/time.ts'

const NOW = Date.parse('2027-03-10T12:00:00Z')
const read = (text: string, direction?: 'future') => new Date(readTypedTime('--at', text, NOW, direction)).toISOString()

afterEach(() => {
  vi.unstubAllEnvs()
})

describe('a time argument of the CLI', () => {
  it.each([
    ['2027-03-01T22:00:00', '2027-03-01T22:00'],
    ['2027-03-01 22:00', '2027-03-01T22:00'],
    ['2027-03-01', '2027-03-01T00:00'],
    ['2027-03-01 22:00:00Z', '2027-03-01T22:00'],
    ['2027-03-01T22:00-05:00', '2027-03-02T03:00'],
    ['1803938400', '2027-03-01T22:00'],
    ['1803938400000', '2027-03-01T22:00'],
    ['now', '2027-03-10T12:00'],
    ['2h', '2027-03-10T10:00'],
    ['1h30m', '2027-03-10T10:30'],
    ['1.5h', '2027-03-10T10:30'],
    ['3 days ago', '2027-03-07T12:00'],
    ['-1w', '2027-03-03T12:00'],
  ])('such as %j is read as %s UTC, regardless of the local time zone', (text, minute) => {
    vi.stubEnv('TZ', 'America/New_York')
    expect(read(text)).toBe(`${minute}:00.000Z`)
  })

  it('is rejected if it says "ago" where a future time is expected', () => {
    expect(read('in 10 min', 'future')).toBe('2027-03-10T12:10:00.000Z')
    expect(() => read('2h ago', 'future')).toThrow('how long from now')
  })

  it.each(['', '2', '2027', '2027-02-30', '2027-03-01 x', '03/01/2027', 'order 1', '2 months', '5ms', 'Invalid Date'])(
    'such as %j is rejected as malformed',
    (text) => {
      expect(() => read(text)).toThrow('--at must be a date or a time such as')
    },
  )
})
