import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import type { RelayOptions } from '../../../src/relay/run.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { MINUTE } from '../durations.ts'
import { openWiredShop } from './wired-shop.ts'

export const GROUP = { source: 'shop', group: 'order-17' }
export const UNPAID = { source: 'shop', timer: 'unpaid/17' }

/** Leaves a sweep no time to wait for later timers. */
const BRIEF = { getRemainingTimeInMillis: () => 20_000 }

/** A wired shop with a sweeper and wake-ups, whose requests go through the relay's wire. Its handlers succeed. */
export function openWiredTimers(options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop(options)
  shop.fix()
  const { dynamo, sqs, outboxTable: tableName, clock } = shop.direct
  const log = (message: string, fields = {}): void => void shop.logs.push({ message, ...fields })
  const relayOptions = (more: Partial<RelayOptions> = {}): RelayOptions => ({
    client: shop.relay.tap(dynamo),
    tableName,
    clock,
    logger: { info: log, warn: log, error: log },
    routes: [{ to: createSqsPublisher({ client: sqs, queueUrl: shop.queue.url }) }],
    ...more,
  })
  const sweep = (more?: Partial<RelayOptions>) => createSweeper(relayOptions(more))(undefined, BRIEF)
  const receive = (body: string, more?: Partial<RelayOptions>) =>
    createRelay(relayOptions(more))({ Records: [{ body }] })
  const scheduled = () => shop.outboxRows.items().filter(({ shard }) => shard?.S?.startsWith('t#'))

  return Object.assign(shop, {
    sweep,
    /** Gives the relay a message from one of its own queues. */
    receive,
    scheduled,
    /** Gives the relay one wake-up for all scheduled rows. */
    wake: (more?: Partial<RelayOptions>) => {
      const keys = scheduled().map(({ pk, sk }) => ({ pk: pk?.S, sk: sk?.S }))
      return receive(JSON.stringify({ kind: 'wake-up', keys }), more)
    },
    /** Sets the timer `UNPAID` in `GROUP` to 30 minutes from now, with the key `timer`. Returns its event's id. */
    setTimer: (event: Partial<NewEvent> = {}) =>
      shop.write({ ...UNPAID, ...GROUP, key: 'timer', deliverAt: clock.now() + 30 * MINUTE, ...event }),
    /** Lets 30 minutes pass, fires the due timers, and delivers everything. */
    fire: async (): Promise<void> => {
      shop.skip(30 * MINUTE)
      await sweep()
      await shop.run()
    },
    /** The rows of `GROUP`, in order. */
    groupRows: () => shop.outboxRows.items().filter(({ pk }) => pk?.S === 'G#shop/order-17'),
  })
}

export type WiredTimers = ReturnType<typeof openWiredTimers>
