import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import {
  ANN,
  createRecorder,
  LATER,
  startLossySystem,
  startSystemWithVerifier,
} from '../../../support/setups/lossy-system.ts'
import { upTo } from '../../../support/up-to.ts'

/**
 * Sets up a handler that is limited to one run per day and has just run. The rate limiter schedules the given events
 * 25.2 hours apart.
 */
async function openLimited(...events: { readonly key: string; readonly group?: string }[]) {
  const { handler, runs } = createRecorder()
  const rateLimit = { runs: 1, perSeconds: 86_400 }
  const world = await startLossySystem({ shop: { handlers: [handler('mail', undefined, { rateLimit })] } })
  await world.deliver({ key: 'first' })
  const ids: string[] = []
  for (const event of events) ids.push(await world.deliver(event))
  return { ...world, ids, runs }
}

it('`verify` does not report a rate-limited event as lost until two days before its outbox row expires', async () => {
  const world = await openLimited(
    ...upTo(19).map((n) => ({ key: `${n}` })),
    { key: '20', group: 'g' },
    { key: '21', group: 'g' },
  )
  world.skip(DAY)
  for (const afterSeconds of [0, 21_600])
    expect(await world.check({ afterSeconds })).toMatchObject({ ok: true, waiting: 21 })
  const reported = async () => (await world.check()).events.map(({ id }) => id)
  world.skip(18 * DAY - HOUR)
  expect(await reported()).not.toContain(world.ids[20])
  world.skip(2 * HOUR)
  expect(await reported()).toEqual(expect.arrayContaining(world.ids))
})

it('after a queue purge, `verify` reports a rate-limited event as lost only once the event is overdue', async () => {
  const world = await openLimited({ key: '1' }, { key: '2' })
  world.queue.purge()
  world.skip(25.2 * HOUR)
  expect(await world.check({ afterSeconds: 0 })).toMatchObject({ ok: true, waiting: 2 })
  world.skip(LATER + MINUTE)
  expect(await world.check({ repair: ANN })).toMatchObject({ events: [{ id: world.ids[0] }], repaired: 1, resent: 1 })
})

it.for(['is kept', 'has expired'])(
  'after a handler crash, `verify` does not report a loss for a rate-limited event whose outbox row %s',
  async (row) => {
    const world = await openLimited({ key: '1', group: 'g' }, { key: '2', group: 'g' })
    const [id = ''] = world.ids
    await world.system.dynamo.send(
      new UpdateItemCommand({
        TableName: world.ledger.tableName,
        Key: { pk: { S: id }, sk: { S: 'shop/mail' } },
        UpdateExpression: 'SET #status = :running, lease = :lease',
        ExpressionAttributeNames: { '#status': 'status' },
        ExpressionAttributeValues: { ':running': { S: 'running' }, ':lease': { N: String(world.clock.now() + HOUR) } },
      }),
    )
    if (row === 'has expired') await world.expire(id)
    world.skip(DAY)
    expect(await world.check()).toMatchObject({ ok: true })
  },
)

it('`verify` does not report a queued event as lost while its group is still making progress', async () => {
  const world = await startSystemWithVerifier()
  await world.write({ key: '1', group: 'g' })
  await world.relayPending()
  const id = await world.write({ key: '2', group: 'g' })
  await world.relayPending()
  // Remove the second message so that it is never received, as if it were behind a long backlog.
  const [first, second] = world.queue.receive(2)
  world.queue.delete(second?.handle ?? '')
  world.queue.changeVisibility(first?.handle ?? '', 0)
  world.skip(DAY)
  await world.run()
  expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  world.skip(LATER)
  expect(await world.check()).toMatchObject({ events: [{ id }] })
})

it('after a queue purge, `verify --repair` resumes a half-finished fan-out from its last page', async () => {
  const pages: number[] = []
  const fanOut = on('order.placed', 'fan-out', async (_, ctx) => {
    const page = ctx.cursor ?? 1
    await ctx.commit([], { next: page < 3 && page + 1 })
    pages.push(page)
    if (page !== 1) return
    // After page 1, use up the invocation's time and purge the queue, so that the message is never redelivered for page
    // 2.
    world.skip(590_000)
    world.queue.purge()
  })
  const world = await startLossySystem({ shop: { handlers: [fanOut] } })
  const id = await world.deliver({ group: 'g' })
  expect(await world.check({ afterSeconds: 560 })).toMatchObject({ ok: true, waiting: 1 })
  expect(pages).toMatchObject([1])
  world.skip(LATER)
  expect(await world.check({ repair: ANN })).toMatchObject({ events: [{ id }], repaired: 1 })
  await world.run(MINUTE)
  expect(pages).toEqual([1, 2, 3])
})
