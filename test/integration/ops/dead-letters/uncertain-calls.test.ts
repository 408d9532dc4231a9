import { expect, it } from 'vitest'
import { retryLater } from '../../../../src/consumer/index.ts'
import { actOnSelection } from '../../../../src/ops/dead-letters/redrive.ts'
import { type RedriveOutcome, redrive } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { asks, nth, refused } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

const named = (name: string, more = {}) => Object.assign(new Error('it failed', more), { name })
const refuse = (): never => {
  throw new Error('the provider answered 503')
}

/** The messages of stripe 23.4.0 after a 502 or 504 in HTML, and a connection that closes before or during the response. */
const STRIPE_ERRORS = [
  ['got an unreadable response', 'Invalid JSON received from the Stripe API'],
  ['got an unreadable response', '[req_AbCdEfGhIjKlMn] Invalid JSON received from the Stripe API'],
  ['lost its connection', 'An error occurred with our connection to Stripe. Request was retried 1 times.'],
  ['lost its connection', '[req_AbCdEfGhIjKlMn] An error occurred with our connection to Stripe.'],
] as const

/** Lets the first run of the event `a` end like this, and all other runs with an ordinary error. */
async function openFailed(first: (shop: WiredShop) => unknown, options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop({ handler: { maxAttempts: 3 }, ...options })
  shop.handle = ({ event }) =>
    event.key === 'a' && shop.runs.filter((run) => run === 'pay a').length === 1 ? first(shop) : refuse()
  await shop.order(['a'])
  await shop.run(50 * MINUTE)
  await shop.order(['b'])
  await shop.run(50 * MINUTE)
  return shop
}

async function dryRun({ direct }: WiredShop, more = {}) {
  const outcomes: RedriveOutcome[] = []
  const onOutcome = (outcome: RedriveOutcome) => outcomes.push(outcome)
  const summary = await redrive(direct, { ...ANN, select: { all: true }, dryRun: true, onOutcome, ...more })
  return { ...summary, notes: Object.fromEntries(outcomes.map(({ key, note }) => [key, note])) }
}

it.each([
  ['timed out', named('TimeoutError')],
  ['timed out', named('AbortError')],
  ['timed out', new Error('timeout of 5000ms exceeded')],
  ['timed out', named('TypeError', { cause: Object.assign(new Error('x'), { code: 'UND_ERR_HEADERS_TIMEOUT' }) })],
  ['got HTTP 500 or 502', new Error('answered 502')],
  ['got HTTP 500 or 502', new Error('Request failed with status code 500.')],
  ['got HTTP 500 or 502', new Error('Bad Gateway')],
  ['got HTTP 500 or 502', Object.assign(new Error('An unknown error occurred'), { statusCode: 500 })],
  ['got HTTP 500 or 502', new Error('no mail', { cause: { name: 'application_error', statusCode: 502 } })],
  ['lost its connection', Object.assign(new Error('x'), { code: 'ECONNRESET' })],
  ...STRIPE_ERRORS.map(([how, message]): [string, Error] => [how, new Error(message)]),
])('the dry run warns that an earlier attempt %s, and says how long ago (%s)', async (how, error) => {
  const { planned, warnings, notes } = await dryRun(await openFailed(() => Promise.reject(error)))
  expect(planned).toBe(2)
  expect(notes).toEqual({ a: `An attempt ${how} 1 h 40 min ago, so its call may have succeeded`, b: undefined })
  expect(warnings).toEqual([
    expect.stringMatching(/^In c\/pay, 1 event has .* 1 h 40 min ago.* may have succeeded.* idempotency keys/),
  ])
})

it('the dry run warns of a crash that later errors have overwritten', async () => {
  const { notes } = await dryRun(await openFailed((shop) => shop.crash()))
  expect(notes).toEqual({ a: expect.stringMatching(/crashed or was postponed 1 h 3\d min ago/), b: undefined })
})

it.each([false, true])('the dry run warns if every attempt crashed (only in the DLQ: %s)', async (withoutLetters) => {
  const shop = openWiredShop({ handler: { maxAttempts: 2 }, withoutLetters })
  shop.handle = shop.crash
  await shop.order(['a'])
  await shop.run(100 * MINUTE)
  expect((await dryRun(shop)).notes).toEqual({ a: expect.stringMatching(/^An attempt crashed 1 h 3\d min ago/) })
})

it('the dry run still warns after a redrive has failed in another way', async () => {
  const shop = await openFailed(() => Promise.reject(named('TimeoutError')))
  expect((await dryRun(shop, { dryRun: false })).warnings).toEqual([expect.stringContaining('took effect twice')])
  await shop.run(20 * MINUTE)
  expect((await dryRun(shop)).notes).toEqual({ a: expect.stringContaining('timed out 2 h ago'), b: undefined })
})

it('the dry run does not warn of ordinary errors, and says if the first errors are no longer stored', async () => {
  const ordinary = await dryRun(await openFailed(refuse))
  expect(ordinary.planned).toEqual(2)
  expect(ordinary.warnings).toEqual(undefined)
  expect(ordinary.unchecked).toEqual(undefined)
  const shop = openWiredShop({ handler: { maxAttempts: 12 } })
  shop.handle = () => Promise.reject(new Error('long '.repeat(100)))
  await shop.order(['a'])
  await shop.run(100 * MINUTE)
  const { warnings, unchecked } = await dryRun(shop)
  expect(warnings).toEqual(undefined)
  expect(unchecked).toEqual([expect.stringContaining('first attempts of c/pay timed out')])
})

it.each([
  ['its first errors are no longer stored', 12, false],
  ['an earlier attempt has crashed', 3, true],
])('the dry run says that a call is "at least" so old if %s', async (_, maxAttempts, crashes) => {
  const shop = openWiredShop({ handler: { maxAttempts } })
  shop.handle = () =>
    crashes && shop.runs.length === 1 ? shop.crash() : Promise.reject(new Error('timed out '.repeat(50)))
  await shop.order(['a'])
  await shop.run(100 * MINUTE)
  const { warnings, notes } = await dryRun(shop)
  expect(notes['a']).toMatch(/^An attempt timed out at least 1 h \d+ min ago/)
  expect(warnings).toEqual([expect.stringMatching(/The first was at least 1 h \d+ min ago, at .* or earlier\./)])
})

it('the dry run does not claim a crash for a run that may have been postponed', async () => {
  const { notes } = await dryRun(await openFailed(() => Promise.reject(retryLater({ seconds: 5 }))))
  expect(notes['a']).toContain('or was postponed')
})

it('the dry run warns of a timeout in a worker, also if only the outbox row can be read', async () => {
  const { write, start, handler, until, isDead, pass, system } = openWiredWorkers()
  await write({ data: 'slow' }, { data: 'refused' })
  const pay = handler('pay', ({ data }) => (data === 'slow' ? Promise.reject(named('TimeoutError')) : refuse()), {
    maxAttempts: 1,
  })
  const worker = start([pay])
  await until(() => isDead('slow') && isDead('refused'))
  await worker.stop()
  await pass(100 * MINUTE)
  const warningsOf = async (ledgerTables: string[]) =>
    (await redrive({ ...system, ledgerTables }, { ...ANN, select: { all: true }, dryRun: true })).warnings
  expect(await warningsOf(system.ledgerTables)).toEqual([expect.stringMatching(/1 event has .* 1 h 40 min ago/)])
  expect(await warningsOf([])).toEqual([expect.stringContaining('timed out. Its call may have succeeded')])
  const { warnings, unchecked } = await redrive(
    { ...system, ledgerTables: ['missing'] },
    { ...ANN, select: { handler: 'worker' }, dryRun: true },
  )
  expect(warnings?.length).toEqual(1)
  expect(unchecked).toEqual([expect.stringContaining('the ledger could not be read')])
})

it('a redrive names such an event before it sends it, even if it cannot read the ledger rows', async () => {
  const shop = openWiredShop()
  shop.handle = () => Promise.reject(named('TimeoutError'))
  await shop.order(['a'])
  shop.operator.once(nth(2, asks('BatchGetItem')), refused())
  const story: unknown[] = []
  shop.operator.always(asks('SendMessageBatch'), (send) => {
    story.push('sent')
    return send()
  })
  const { done } = await actOnSelection(
    'redrive',
    shop.system,
    { ...ANN, select: { all: true } },
    { onUncertain: ({ key }) => story.push(key) },
  )
  expect(done).toEqual(1)
  expect(story).toEqual(['a', 'sent'])
})

it('the dry run judges by the last failure if it cannot read the ledger rows', async () => {
  const shop = openWiredShop()
  shop.handle = () => Promise.reject(named('TimeoutError'))
  await shop.order(['a'])
  shop.operator.once(nth(2, asks('BatchGetItem')), refused())
  const { planned, warnings, unchecked } = await dryRun({ ...shop, direct: shop.system })
  expect(planned).toEqual(1)
  expect(warnings?.length).toEqual(1)
  expect(unchecked).toContainEqual(expect.stringContaining('whether earlier attempts timed out'))
})

it.each(STRIPE_ERRORS)('a dead letter of a worker says by its reason alone that it %s (%s)', async (how, message) => {
  const { write, start, handler, until, isDead, system } = openWiredWorkers()
  await write({ data: 'a' })
  const worker = start([handler('pay', () => Promise.reject(new Error(message)), { maxAttempts: 1 })])
  await until(() => isDead('a'))
  await worker.stop()
  const { warnings } = await redrive({ ...system, ledgerTables: [] }, { ...ANN, select: { all: true }, dryRun: true })
  expect(warnings).toEqual([expect.stringContaining(`${how}. Its call may have succeeded`)])
})

it.each(['order-502 is unknown', 'more than 500 characters', 'costs 500.00', 'costs 1,500', 'no /items/500'])(
  'the dry run does not take "%s" for a server error',
  async (message) => {
    const { planned, warnings } = await dryRun(await openFailed(() => Promise.reject(new Error(message))))
    expect({ planned, warnings }).toEqual({ planned: 2, warnings: undefined })
  },
)

it('a server error hides neither a timeout, nor that the first errors are no longer stored', async () => {
  const shop = openWiredShop({ handler: { maxAttempts: 12 } })
  shop.handle = ({ event, ctx }) =>
    Promise.reject(event.key === 'a' && ctx.attempt === 12 ? named('TimeoutError') : new Error('HTTP 502 '.repeat(50)))
  for (const key of ['a', 'b']) {
    await shop.order([key])
    await shop.run(100 * MINUTE)
  }
  const { notes, unchecked } = await dryRun(shop)
  expect(notes).toEqual({ a: expect.stringContaining('timed out'), b: expect.stringContaining('502 at least') })
  expect(unchecked).toEqual([expect.stringContaining('first attempts of c/pay timed out')])
})
