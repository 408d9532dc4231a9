import { describe, expect, it } from 'vitest'
import { describeStatus } from '../../../../src/cli/commands/status.ts'
import { describeEvent } from '../../../../src/cli/render-event.ts'
import { render } from '../../../../src/cli/report.ts'
import type { DevTools } from '../../../../src/console/views/api.ts'
import { readHealth } from '../../../../src/console/views/health.ts'
import { retryLater } from '../../../../src/consumer/index.ts'
import { deniedCommitOf, deniedCommitReason, isDeniedCommit } from '../../../../src/ledger/format/denied-commit.ts'
import type { LedgerRow } from '../../../../src/ledger/format/ledger-row.ts'
import { deniedCommitNotices, withDeniedCommit } from '../../../../src/ops/denied-commits.ts'
import { listRetries, type OutboxSystem, pause, showEvent } from '../../../../src/ops/index.ts'
import { readInternalStatus } from '../../../../src/ops/status/status.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

const LAYOUT = { width: 999, systemFlags: '' }
const PAYMENT = [{ Put: { TableName: 'payments', Item: { id: { S: '1' } } } }]
const LIMITED = { rateLimit: { runs: 1, perSeconds: 60 } }
const COMMIT = asks('TransactWriteItems', 'payments')

const statusOf = async (system: OutboxSystem): Promise<string> =>
  render(describeStatus(await readInternalStatus(system), system.outboxTable), LAYOUT)

async function openRefused(error: string, options?: Parameters<typeof openWiredShop>[0]) {
  const shop = openWiredShop(options)
  shop.handle = ({ ctx }) => ctx.commit(PAYMENT)
  shop.consumer.always(COMMIT, refused(error))
  return { shop, ids: await shop.order([1, 2, 3]) }
}

describe.each(['AccessDeniedException', 'ResourceNotFoundException', 'ExpiredTokenException'])(
  '%s in a commit',
  (error) => {
    it('is the first warning of `status` and the console, and the log has it too', async () => {
      const { shop } = await openRefused(error)
      await shop.run(3 * MINUTE)
      const text = await statusOf(shop.direct)
      expect(text).toMatch(/^A handler cannot commit.*┘\n! c\/pay has run for 3 events.*repeats its external calls/s)
      expect(text).toMatch(
        /save the list.*\n {2}dynamodb-outbox list --state retrying --handler c\/pay --limit \d+ --json/,
      )
      expect(text).toMatch(/\nNext: dynamodb-outbox pause c\/pay\n$/)
      const { causes } = await readHealth(checkSystem('test', shop.direct), undefined)
      expect(causes[0]).toMatchObject({ mood: 'bad', next: { command: 'pause c/pay' } })
      expect(text).toContain(causes[0]?.text)
      expect(shop.logs[0]).toMatchObject({ reason: error, hint: expect.stringMatching(/has run.*`pause`.*save/) })
    })

    it.each([{}, LIMITED])("survives the pause of a worker's handler with the options %j", async (options) => {
      const world = openWiredWorkers()
      world.wire.always(COMMIT, refused(error))
      await world.write({ data: 'a' }, { data: 'b' }, { data: 'c' })
      const handlers = [world.handler('pay', (_, { commit }) => commit(PAYMENT), options)]
      const worker = world.start(handlers)
      await world.pass(3 * MINUTE)
      await pause(world.system, { name: 'shop/pay', ...ANN })
      await world.pass(6 * MINUTE)
      await worker.stop()
      const reasons = (await listRetries(world.system)).items.map(({ reason }) => reason)
      expect(reasons).toEqual(Array(3).fill(`waits because of ${error} (table payments), after the handler has run`))
      expect(await statusOf(world.system)).toMatch(/has run for 3 events.*Next: dynamodb-outbox list .* --json\n$/s)
    })
  },
)

it.each([{}, LIMITED])(
  'the warning counts all denied events before and after a pause, with the options %j',
  async (handler) => {
    const { shop } = await openRefused('AccessDeniedException', { handler })
    await shop.run(8 * MINUTE)
    expect(await statusOf(shop.direct)).toContain('has run for 3 events')
    await pause(shop.direct, { name: 'c', ...ANN })
    await shop.run(20 * MINUTE)
    const text = await statusOf(shop.direct)
    expect(text).toContain('has run for 3 events')
    expect(text).not.toMatch(/outbox pause|retention/)
    const system = checkSystem('test', shop.direct)
    expect(withDeniedCommit(system, (await listRetries(shop.direct)).items)).toHaveLength(3)
  },
)

it('throttling and `retryLater` get no such warning', async () => {
  const { shop } = await openRefused('ThrottlingException')
  expect(await statusOf(shop.direct)).not.toContain('commit')
  shop.handle = () => Promise.reject(retryLater({ seconds: 60, reason: 'AccessDeniedException' }))
  await shop.run(5 * MINUTE)
  expect(await statusOf(shop.direct)).not.toContain('commit')
  expect(shop.logs.filter(({ hint }) => hint)).toEqual([])
})

it.each([
  ['InternalServerError', false],
  ['AccessDeniedException', true],
])('%s in the read before a commit counts as a denial: %s', async (error, isDenied) => {
  const shop = openWiredShop()
  shop.handle = ({ ctx }) => ctx.commit([], { events: [{ source: 'mail', type: 'asked', group: 'g', data: {} }] })
  shop.consumer.always(asks('Query', shop.direct.outboxTable), refused(error))
  await shop.order([1])
  const text = await statusOf(shop.direct)
  expect(text).toContain(`waits because of ${error}`)
  expect(text.includes('could not commit')).toBe(isDenied)
})

it('a denial counts also if it follows a request without a response', async () => {
  const shop = openWiredShop()
  shop.handle = ({ ctx }) => ctx.commit(PAYMENT)
  const errors = ['InternalServerError']
  shop.consumer.always(COMMIT, (...args) => refused(errors.pop() ?? 'AccessDeniedException')(...args))
  await shop.order([1])
  expect(await statusOf(shop.direct)).toMatch(/after the handler has run.*has run for 1 event/s)
})

it('the console of `dev` warns of the repeated calls, and says how to get the table', async () => {
  const { shop } = await openRefused('ResourceNotFoundException')
  const dev = { files: () => [], unhandled: () => [] } as unknown as DevTools
  const { causes } = await readHealth(checkSystem('test', shop.direct), dev)
  expect(causes[0]).toMatchObject({
    mood: 'bad',
    text: expect.stringContaining('repeats its external calls'),
    next: { advice: expect.stringContaining('--table') },
  })
})

it('after the fix, the warning ends, and `show` puts the wait in the past', async () => {
  const { shop, ids } = await openRefused('AccessDeniedException')
  shop.fix()
  await shop.run(MINUTE)
  expect(await statusOf(shop.direct)).not.toContain('commit')
  const view = await showEvent(shop.direct, { id: ids[0] })
  const text = render(view && describeEvent(view), LAYOUT)
  expect(text).toMatch(/handled since.*last wait +because of AccessDeniedException/s)
  expect(text).not.toContain('waits')
})

it("recognizes an older release's denied commit, but not a denied read of the ledger", () => {
  const shop = openWiredShop()
  const events = ['payments', shop.ledgerTable].map((table) => ({
    handler: 'c/pay',
    reason: `waits because of AccessDeniedException (table ${table})`,
  }))
  expect(withDeniedCommit(checkSystem('test', shop.direct), events)).toEqual([events[0]])
})

it('recognizes a denied commit whose cause is too long to store', () => {
  const reason = deniedCommitReason('x'.repeat(600))
  expect(isDeniedCommit(reason)).toEqual(true)
  expect(reason.length <= 512).toEqual(true)
})

it('recognizes a denial whose error has no HTTP status', async () => {
  const shop = openWiredShop()
  shop.handle = ({ ctx }) => ctx.commit(PAYMENT)
  shop.consumer.always(COMMIT, () => Promise.reject(Object.assign(new Error('no'), { name: 'AccessDeniedException' })))
  await shop.order([1])
  expect(await statusOf(shop.direct)).toMatch(/after the handler has run.*has run for 1 event/s)
})

it('keeps a denial only while the event waits', () => {
  const failure = deniedCommitReason('AccessDeniedException')
  expect([{ failure, waits: true }, { failure }].map((row) => deniedCommitOf(row as LedgerRow))).toEqual([
    failure,
    undefined,
  ])
})

it("offers `pause` for a denial during the handler's own pause, which ends by itself", () => {
  expect(deniedCommitNotices([{ handler: 'c/pay', reason: '' }], [{ name: 'c/pay' }])[0]?.command).toBe('pause c/pay')
})
