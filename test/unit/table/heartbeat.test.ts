import { expect, it } from 'vitest'
import { readHeartbeat } from '../../../src/table/heartbeat.ts'

const read = (texts: Record<string, string>) =>
  readHeartbeat({
    at: { N: '2000' },
    ...Object.fromEntries(Object.entries(texts).map(([name, text]) => [name, { S: text }])),
  })

const BEAT = { at: 2000, pending: 0, oldestPendingMs: 0, routesHash: '0123', packageVersion: '1.2.3' }
const FAILING = [{ code: 'Denied', destination: 'my topic' }]

it.each(['', '2000 '])('reads texts with the prefix "%s"', (prefix) => {
  const texts = { routes: `${prefix}0123`, package: `${prefix}1.2.3`, failing: `${prefix}Denied=my topic` }
  expect(read(texts)).toEqual({ ...BEAT, failing: FAILING })
})

it.each(['', '1000 '])('ignores a text with the prefix "%s" beside those with the time of the sweep', (prefix) => {
  expect(read({ routes: '2000 0123', package: '2000 1.2.3', failing: `${prefix}Denied=my topic` })).toEqual(BEAT)
})
