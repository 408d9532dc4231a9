import { expect, test } from 'vitest'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { openFanOut } from '../../../support/setups/fan-out.ts'

const MAILS = 60
const restart = asks('UpdateItem', '"line ')

/** Sets up two campaigns, `a` and `b`, whose mail events are interleaved under a rate limit of one per minute. */
async function openMixed() {
  const world = openFanOut({ pages: MAILS, perPage: 1, send: { rateLimit: { runs: 1, perSeconds: 60 } } })
  const { shop } = world
  const startedAt: number[] = []
  world.onSend = () => startedAt.push(shop.clock.now())
  const [id] = await shop.order(['a', 'b'])
  await shop.run(1.5 * MINUTE)
  const expectShortWait = async (): Promise<void> => {
    await shop.write({ type: 'mail.due', key: 'reset' })
    await shop.run(3 * MINUTE)
    expect(world.started).toContain('reset')
  }
  return { ...world, id, startedAt, expectShortWait }
}

test('discarding a rate-limited fan-out lets new events run without waiting for its backlog', async () => {
  const { shop, id, stop, started, startedAt, expectShortWait } = await openMixed()
  await stop(id, { dryRun: true })
  expect(shop.operator.requests.filter(restart)).toEqual([])
  expect(await stop(id)).toMatchObject({ stopped: true })
  expect(shop.operator.requests.filter(restart)).toHaveLength(1)
  await expectShortWait()
  await shop.run((MAILS + 10) * MINUTE)
  expect(started.filter((key) => key.startsWith('b'))).toHaveLength(MAILS)
  expect(startedAt.filter((at, n) => at - (startedAt[n - 1] ?? 0) < MINUTE)).toEqual([])

  // Three hours later, the times reserved for the discarded events are in the past, so another discard has nothing to
  // free.
  shop.skip(3 * HOUR)
  await stop(id)
  expect(shop.operator.requests.filter(restart)).toHaveLength(1)
})

test('rerunning a failed `discardRelated` lets new events run without waiting for the rate-limited backlog', async () => {
  const { shop, id, stop, expectShortWait } = await openMixed()
  shop.operator.once(restart, refused())
  await expect(stop(id)).rejects.toThrow()
  expect(await stop(id)).toMatchObject({ stopped: true, rows: 0 })
  await expectShortWait()
})

test('`discardRelated` creates no extra rate-limit counter for a per-key rate limit', async () => {
  const { shop, stop } = openFanOut({ pages: 1, send: { rateLimit: { runs: 1, perSeconds: 60, key: () => 'tenant' } } })
  const [id] = await shop.order(['a'])
  expect(await stop(id)).toMatchObject({ stopped: true })
  expect(shop.rows.items().filter(({ pk }) => pk?.S?.startsWith('line '))).toHaveLength(1)
})
