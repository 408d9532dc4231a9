import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, type Match, readsIndex, refused, type WireFault } from '../../support/faults/wire.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'

const ROWS = 60
const marks = asks('BatchExecuteStatement', 'outbox', 'REMOVE', 'w#shop')
const hangs: WireFault = () => new Promise(() => {})

async function withBacklog(isGrouped: boolean, rows = ROWS): Promise<WiredWorkers> {
  const kit = openWiredWorkers()
  for (let n = 0; n < rows; n += 1)
    await kit.write({ data: `e${n}`, ...(isGrouped ? { group: `g${n}` } : { key: `k${n}` }) })
  // Polls take time, so that a worker that never pauses fails the test instead of blocking it.
  kit.wire.always(readsIndex, (send) => kit.clock.sleep(200).then(send))
  return kit
}

/** Starts a fault, and returns the function that ends it. */
type Fault = (kit: WiredWorkers) => () => void

const rowsWith =
  (attributes: object): Fault =>
  ({ rows }) => {
    const before = rows.items()
    for (const row of before) rows.put({ ...row, ...attributes })
    return () => {
      for (const row of before) rows.put(row)
    }
  }
const failing =
  (match: Match, wireFault = refused('AccessDeniedException')): Fault =>
  ({ wire }) =>
    wire.always(match, wireFault)

describe.each([
  ['ungrouped rows', false],
  ['groups', true],
])('a worker backs off from %s, and finishes them later,', (_, isGrouped) => {
  it.each<[string, Fault, boolean?]>([
    ['if they belong to another Region', rowsWith({ region: { S: 'eu-west-1' } })],
    ['if they have a newer format', rowsWith({ v: { N: '99' } })],
    ['if their marks are throttled', failing(marks, refused('ThrottlingException'))],
    ['if they cannot be read', failing(asks(isGrouped ? 'Query' : 'BatchGetItem', '"outbox"', '#shop/'))],
    ['if the ledger cannot be read', failing(asks('BatchGetItem', 'shop/h'))],
    ['if they cannot be marked as dead', failing(asks('UpdateItem', '"d#')), true],
  ])('%s', async (_, fault, dies = false) => {
    const kit = await withBacklog(isGrouped)
    const end = fault(kit)
    const worker = kit.start([kit.handler('h', () => dies && Promise.reject(permanentError('no')))])
    await kit.pass(MINUTE)
    const before = kit.wire.requests.length
    await kit.pass(MINUTE)
    const requests = kit.wire.requests.slice(before)
    expect(requests.filter(readsIndex).length).toBeLessThanOrEqual(13 * 8)
    expect(requests.length).toBeLessThan(13 * 8 + ROWS * (dies ? 14 : 6))
    end()
    await kit.drain(MINUTE)
    await worker.stop()
    expect(kit.runs).toHaveLength(ROWS)
  })
})

it('a worker whose marks get no response stops taking events, and does not retry the marks on shutdown', async () => {
  const kit = await withBacklog(false, 400)
  kit.wire.always(marks, hangs)
  // Without a shuffle, each poll would pick the same 100 rows, and that alone would stop the worker.
  const worker = kit.start([kit.handler('h')], { clock: { ...kit.clock, random: seededRandom(1) } })
  await kit.pass(12_000)
  expect(kit.runs.length).toBeLessThan(300)
  const before = kit.wire.requests.filter(marks).length
  await worker.stop()
  expect(kit.wire.requests.filter(marks)).toHaveLength(before)
})

it('a worker whose marks fail does not keep going through a long group', async () => {
  const kit = openWiredWorkers()
  for (let n = 0; n < 260; n += 1) await kit.write({ group: 'g', data: n })
  const end = failing(marks)(kit)
  const worker = kit.start([kit.handler('h')])
  await kit.pass(5000)
  expect(kit.runs).toHaveLength(250)
  expect(kit.counts.get('markFailed')).toBeLessThanOrEqual(3 * 250)
  end()
  await kit.drain(MINUTE)
  await worker.stop()
  expect(kit.runs).toHaveLength(260)
})

it('a worker marks a row as dead only after the earlier rows of its group are marked', async () => {
  const kit = openWiredWorkers()
  await kit.write({ group: 'g', data: 'good' }, { group: 'g', data: 'bad' })
  const end = failing(marks)(kit)
  const worker = kit.start([kit.handler('h', ({ data }) => data === 'bad' && Promise.reject(permanentError('no')))])
  await kit.pass(10_000)
  expect(kit.runs).toEqual(['h good', 'h bad'])
  expect(kit.isDead('bad')).toEqual(false)
  end()
  await kit.drain(MINUTE)
  await worker.stop()
  expect(kit.isDead('bad')).toBe(true)
})

it('an empty `claim` waits for its marks, so that a loop cannot pile them up', async () => {
  const kit = openWiredWorkers()
  await kit.write({ key: 'a' })
  const claimer = createClaimer({ ...kit.wired(), consumer: 'shop', handler: 'h' })
  const end = failing(marks)(kit)
  for (const { acknowledge } of await claimer.claim()) await kit.answered(acknowledge())
  end()
  kit.wire.once(marks, (send) => kit.clock.sleep(1000).then(send))
  expect(await kit.answered(claimer.claim())).toEqual([])
  expect(kit.waiting()).toEqual(0)
})

it('a worker handles a long group in order, without waiting for another poll', async () => {
  const kit = openWiredWorkers()
  const names = Array.from({ length: 520 }, (_, n) => `e${n}`)
  for (const data of names) await kit.write({ group: 'g', data })
  const worker = kit.start([kit.handler('h')])
  await kit.drain(0)
  await worker.stop()
  expect(kit.runs).toEqual(names.map((name) => `h ${name}`))
})

it('a worker that backs off from a large backlog still starts new events within a few polls', async () => {
  const kit = await withBacklog(false, 1500)
  rowsWith({ region: { S: 'eu-west-1' } })(kit)
  const worker = kit.start([kit.handler('h')])
  await kit.pass(20_000)
  const keys = ['a', 'b', 'c', 'd', 'e']
  await kit.write(...keys.map((key) => ({ key, data: key })))
  await kit.pass(11_000)
  await worker.stop()
  expect(kit.runs).toHaveLength(keys.length)
})
