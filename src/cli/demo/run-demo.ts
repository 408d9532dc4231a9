import { once } from 'node:events'
import type { Order } from '../../../examples/shop/src/place-order.ts'
import { repeatInBackground, systemClock } from '../../base/clock.ts'
import { isOutboxError } from '../../base/errors.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { redrive } from '../../ops/dead-letters/redrive.ts'
import { verify } from '../../ops/verify/verify.ts'
import { startLocalAws } from '../../testing/kit/local-aws.ts'
import { audit, countDead, countEffects, readFinalState } from './audit.ts'
import { seededRandom } from './chance.ts'
import { PROGRESS_MS, waitWhileMoving } from './progress.ts'
import { openShop, SHOP_TABLE, type Shop } from './shop.ts'
import { hideUserSettings } from './user-settings.ts'

const CUSTOMERS = 60
const SKUS = 20
const WRITERS = 6
/** One order in ten is never paid. */
const UNPAID = 10
/** The duration of the SQS outage, in simulated seconds. */
const OUTAGE_SECONDS = 100

/** Prints a progress message before each step of the demo. */
type Say = (text: string) => void
type DemoOptions = { readonly orders: number; readonly seed: number; readonly signal: AbortSignal; readonly say: Say }

export type DemoFigures = ReturnType<typeof audit> &
  Readonly<
    Record<'dropped' | 'outageSeconds' | 'unpaid' | 'deadLettered' | 'verified' | 'unaccounted' | 'seconds', number>
  >

/**
 * Runs the sample shop on local emulators with injected faults, then audits the tables.
 *
 * Returns undefined if the signal aborts. Throws `ENGINE_MISSING` if no DynamoDB emulator is available.
 */
export async function runDemo({ orders: length, seed, signal, say }: DemoOptions): Promise<DemoFigures | undefined> {
  const random = seededRandom(seed)
  const orders = Array.from({ length }, (_, n) => ({
    orderId: `order-${n}`,
    customerId: `customer-${Math.floor(random() * CUSTOMERS)}`,
    sku: `sku-${Math.floor(random() * SKUS)}`,
    quantity: 1,
  }))
  const killAfterMail = [0.2, 0.5, 0.7].map((share) => idAt(orders, share))

  const ended = new AbortController()
  const restoreSettings = hideUserSettings()
  try {
    await using aws = await startLocalAws({
      tables: { [SHOP_TABLE]: ['pk'] },
      setEnv: false,
      onFunctionError: () => {},
    })
    const shop = await openShop(aws, { random, killAfterMail, ended: ended.signal })
    if (signal.aborted) return undefined
    return await Promise.race([once(signal, 'abort').then(() => undefined), play(shop, orders, say)])
  } finally {
    ended.abort()
    restoreSettings()
  }
}

function idAt(orders: readonly Order[], share: number): string {
  return orders[Math.floor(orders.length * share)]?.orderId ?? ''
}

async function play(shop: Shop, orders: readonly Order[], say: Say): Promise<DemoFigures> {
  const started = systemClock.now()
  const { aws, documentClient } = shop
  const unpaid = Math.ceil(orders.length / UNPAID)
  const describe = async (): Promise<string> =>
    `  ${await countEffects(shop)} of ${3 * orders.length + unpaid} events and timers handled`
  const progress = { describe, say }

  // Stock only about 90 % of what will be ordered, so that the demo also has rejected orders.
  const available = Math.ceil((orders.length / SKUS) * 0.9)
  for (let n = 0; n < SKUS; n++)
    await documentClient.put({ TableName: SHOP_TABLE, Item: { pk: `STOCK#sku-${n}`, available } })
  const refused = { pk: `BLOCKED#${idAt(orders, 0.3)}` }
  await documentClient.put({ TableName: SHOP_TABLE, Item: refused })

  say(`Placing ${orders.length} orders on local emulators. A simulated clock advances through the waits.`)
  say('DynamoDB Streams records are dropped, duplicated and reordered, and the consumer is killed several times.')
  await placeAll(shop, orders, say)
  say('All orders are placed. Waiting for the retries. One mail keeps failing, and goes to the dead-letter queue.')
  await waitWhileMoving(aws.idle, progress)
  const deadLettered = countDead(await readFinalState(shop))

  say('Fixing the cause, and redriving the dead letter.')
  await documentClient.delete({ TableName: SHOP_TABLE, Key: refused })
  await redrive(shop.system, { select: { all: true }, by: 'demo' })
  await waitWhileMoving(aws.idle, progress)

  say('Advancing the clock by 15 minutes, so that timers cancel the unpaid orders.')
  while (await waitWhileMoving(aws.skipToNextEvent, progress));

  say('Running `verify`, which checks every event in the outbox against the idempotency ledger.')
  const found = await verify(shop.system, { afterSeconds: 0, onEstimate: () => true })
  for (const what of found.unchecked ?? []) say(`Not checked: ${what}.`)

  return {
    ...audit(await readFinalState(shop), available * SKUS),
    dropped: shop.dropped(),
    outageSeconds: OUTAGE_SECONDS,
    unpaid,
    deadLettered,
    verified: found.ok ? found.checked - found.waiting - found.unknown : 0,
    unaccounted: found.unaccounted,
    seconds: Math.round((systemClock.now() - started) / 100) / 10,
  }
}

/**
 * Places the orders from several concurrent producers. Meanwhile, it starts an SQS outage and later kills the consumer.
 */
async function placeAll(
  { aws, consumer, ended, placeOrder, payOrder }: Shop,
  orders: readonly Order[],
  say: Say,
): Promise<void> {
  let outage: Promise<void> | undefined
  let reportedAt = systemClock.now()

  await forEachConcurrently(orders.entries(), WRITERS, async ([n, order]) => {
    if (order.orderId === idAt(orders, 0.4)) {
      say(`SQS is down for ${OUTAGE_SECONDS} simulated seconds.`)
      aws.setSqsOutage(true)
      outage = aws.clock
        .sleep(OUTAGE_SECONDS * 1000, ended)
        .catch(() => {})
        .then(() => aws.setSqsOutage(false))
    }
    // The clock does not advance while producers write, so the outage would otherwise outlast them.
    if (n >= orders.length * 0.6) await outage
    if (order.orderId === idAt(orders, 0.8)) repeatInBackground(10, () => !ended.aborted && consumer.kill() === 0)

    if (systemClock.now() - reportedAt >= PROGRESS_MS) {
      say(`  placing order ${n + 1} of ${orders.length}`)
      reportedAt = systemClock.now()
    }

    await withRetries(() => placeOrder(order))
    if (n % UNPAID > 0) await withRetries(() => payOrder(order))
  })
}

/**
 * Retries a write that fails with `TRANSACTION_BUSY`, as after repeated transaction conflicts. The outbox already
 * retries those for 5 seconds, but the demo's clock can advance through most of that time.
 */
async function withRetries(write: () => Promise<unknown>, callsLeft = 10): Promise<void> {
  try {
    await write()
  } catch (error) {
    if (callsLeft === 1 || !isOutboxError(error, 'TRANSACTION_BUSY')) throw error
    await withRetries(write, callsLeft - 1)
  }
}
