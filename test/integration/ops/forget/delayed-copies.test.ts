import { PurgeQueueCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { discard, type ForgetReport, forget, pause, redrive, replay } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, type Match, precededBy, refused } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const K = { source: 'shop', key: 'k' }
const GROUP = { source: 'shop', group: 'g' }
const ALL = { ...WHY, select: { all: true } } as const

const writes: Match = ({ action }) => /^(Update|TransactWrite)/.test(action)

const aboutDelays = ({ warnings = [] }: ForgetReport) => warnings.filter((text) => text.includes('DelaySeconds'))

type History = (shop: WiredShop) => Promise<unknown>

const handled: History = (shop) => shop.order(['k'], 'g')
const dead: History = (shop) => {
  shop.failOnly('pay k')
  return shop.order(['k'], 'g').finally(shop.fix)
}
const redriven: History = (shop) => redrive(shop.system, ALL).then(() => shop.run())
const replayed: History = (shop) =>
  replay(shop.system, { ...ANN, ...GROUP, handlers: ['c/pay'] }).then(() => shop.run())
const paused =
  (name: string): History =>
  (shop) =>
    pause(shop.system, { ...ANN, name })
const anHourLater: History = (shop) => shop.run(HOUR)
const retrying: History = async (shop) => shop.deploy({ handler: { maxAttempts: 5 } })
const unsubscribed: History = async (shop) =>
  shop.deploy({ each: { c: { handlers: [on('order.paid', 'ship', () => {})], ignore: ['order.placed'] } } })
const expired: History = async (shop) => {
  await shop.order(['k'])
  shop.skip(8 * DAY)
  shop.outboxRows.delete('K#shop/k', '-')
}

const subscribed: History = (shop) => {
  shop.skip(DAY)
  shop.deploy()
  return shop.order(['later'])
}
const ledgerExpired: History = async (shop) => {
  const [id] = await shop.order(['k'])
  shop.skip(40 * DAY)
  for (const name of ['c/pay', 'c/mail']) shop.rows.delete(id, name)
}
const queued: History = (shop) => shop.write({ key: 'k', group: 'g' }).then(shop.relayPending)
const purged: History = ({ direct }) =>
  direct.sqs.send(new PurgeQueueCommand({ QueueUrl: direct.consumers[1]?.queueUrl }))
const first: History = (shop) => shop.order(['first'])

/** Plays the steps, and then puts an unrelated delayed message into the DLQ of `c`. */
async function play(steps: readonly History[]): Promise<WiredShop> {
  const shop = openWiredShop({ consumers: ['c', 'other'], names: ['pay', 'mail'] })
  shop.fix()
  for (const step of steps) await step(shop)
  shop.skip(3 * MINUTE)
  shop.deadLetters.setAttributes({ DelaySeconds: '900' })
  shop.deadLetters.accept({ MessageBody: 'unrelated', MessageGroupId: 'x', MessageDeduplicationId: 'x' })
  return shop
}

describe('while a DLQ has a delayed message, `forget`', () => {
  const options = { ...ANN, undelivered: true, scanLedgers: true, onEstimate: () => true }

  it.each<[string, History[]]>([
    ['is a dead letter', [dead]],
    ['was redriven, and is queued', [dead, (shop) => redrive(shop.system, ALL)]],
    ['was redriven and handled', [dead, redriven]],
    ['was redriven, handled and replayed', [dead, redriven, replayed]],
    ['was discarded', [dead, (shop) => discard(shop.system, ALL)]],
    ['is retrying', [retrying, dead]],
    ['is only queued', [first, queued]],
    ['is queued for a consumer that has never run', [queued]],
    ['was redriven and handled 15 minutes ago', [dead, redriven, (shop) => shop.run(12 * MINUTE)]],
    ['was discarded and replayed', [dead, (shop) => discard(shop.system, ALL), (shop) => shop.run(MINUTE), replayed]],
    ['waits for one of two handlers', [first, paused('c/mail'), anHourLater, handled]],
    ['is the only dead letter of its group', [(shop) => shop.order(['first'], 'g'), dead]],
  ])('reports that a copy may remain if the event %s', async (_, steps) => {
    const { system } = await play(steps)
    for (const call of ['first', 'second']) {
      const report = await forget(system, GROUP, options)
      expect(report.remains, call).toContainEqual(expect.objectContaining({ name: 'c-dead.fifo' }))
      expect(aboutDelays(report), call).toEqual([])
    }
  })

  it.each<[string, History[], typeof K | typeof GROUP]>([
    ['was handled', [handled], GROUP],
    ['was handled after a retry', [retrying, dead, (shop) => shop.run(5 * MINUTE)], GROUP],
    ['was just replayed', [handled, replayed], GROUP],
    ['was declined', [async (shop) => shop.deploy({ handler: { when: () => false } }), handled], GROUP],
    ['is older than its handlers', [unsubscribed, handled, subscribed], GROUP],
    ['is older than its handlers, and its outbox row has expired', [unsubscribed, expired, subscribed], K],
    ['was handled, and its ledger rows have expired', [ledgerExpired], K],
    ['waits for another consumer', [first, paused('other/mail'), anHourLater, handled, purged], GROUP],
    ['was redriven and handled an hour ago', [dead, redriven, anHourLater], GROUP],
    ['is a dead letter of another consumer', [unsubscribed, dead], GROUP],
    ['was handled, and its outbox row has expired', [expired], K],
    ['was for another consumer, and its outbox row has expired', [unsubscribed, expired], K],
    ['is scheduled', [first, (shop) => shop.write({ key: 'k', deliverAt: shop.clock.now() + DAY })], K],
  ])('only warns if the event %s', async (_, steps, ref) => {
    const { system } = await play(steps)
    for (const call of ['first', 'second']) {
      const report = await forget(system, ref, options)
      expect([report.remains, report.unchecked], call).toEqual([undefined, undefined])
      expect(aboutDelays(report), call).toEqual([expect.stringContaining('c-dead.fifo hides 1 message')])
    }
  })

  it.each(['InternalServerError', 'AccessDeniedException'])(
    'neither throws nor rules out a copy if reading the pauses fails with %s',
    async (name) => {
      const shop = await play([handled])
      let hasErased = false
      shop.operator.once((request) => {
        hasErased ||= writes(request)
        return hasErased && asks('Query', 'pause', shop.ledgerTable)(request)
      }, refused(name))
      expect((await forget(shop.system, GROUP, options)).remains).toMatchObject([{ name: 'c-dead.fifo' }])
    },
  )

  it('reports a dead letter that arises between the search for the event and its erasure', async () => {
    const shop = await play([handled])
    shop.failOnly('pay k')
    shop.operator.once(
      writes,
      precededBy(() => replayed(shop)),
    )
    expect((await forget(shop.system, GROUP, options)).remains).toContainEqual(
      expect.objectContaining({ name: 'c-dead.fifo' }),
    )
  })

  it('only warns about a consumer that has never run if the event was not sent to it', async () => {
    const { system } = await play([(shop) => shop.write({ key: 'k', deliverAt: shop.clock.now() + DAY })])
    expect((await forget(system, K, options)).remains).toBeUndefined()
  })

  it('reports a shared DLQ if any of its consumers has a dead letter', async () => {
    const { system, deadLetters } = await play([unsubscribed, dead])
    const consumers = system.consumers.map((one) => ({ ...one, deadLetterQueueUrl: deadLetters.url }))
    expect((await forget({ ...system, consumers }, GROUP, options)).remains).toMatchObject([{ name: 'c-dead.fifo' }])
  })

  it('does not take an unreadable ledger for one without dead letters', async () => {
    const shop = await play([dead])
    shop.operator.always(
      (request) => asks('Query')(request) && Object(request.input).TableName === shop.ledgerTable,
      refused('AccessDeniedException'),
    )
    await expect(forget(shop.system, GROUP, options)).rejects.toMatchObject({ name: 'AccessDeniedException' })
  })
})
