import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Page } from 'playwright-core'
import { serveConsole } from '../../../src/console/serve.ts'
import { on } from '../../../src/consumer/index.ts'
import { pause } from '../../../src/ops/index.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { MINUTE } from '../../support/durations.ts'
import { type Service, startSystem } from '../../support/setups/system.ts'
import { checkAll, examine, open, ROOT, say, shows } from './kit.ts'

const NAMES =
  `payment shipping billing mail search stock tax fraud loyalty reviews returns pricing catalog accounts audit
  reports coupons wishlist support refunds labels customs sms push archive`.split(/\s+/)
const DOWN = ['mail', 'sms', 'push', 'support']
const fails = (message: string) => () => Promise.reject(new Error(message))
const QUIET = { info: () => {}, warn: () => {}, error: () => {} }

function serviceOf(name: string): Service {
  const type = `${name}.requested`
  if (name === 'billing')
    return { handlers: [on(type, 'invoice', fails('No VAT id'), { maxAttempts: 1, onDeadLetter: 'hold' })] }
  if (DOWN.includes(name))
    return { handlers: [on(type, 'notify', fails('The gateway answered 503'), { backoff: { firstSeconds: 1800 } })] }
  const more = name === 'shipping' ? [on('parcel.lost', 'trace', () => {})] : []
  return { handlers: [on([type, 'order.placed'], 'run', () => {}), ...more] }
}

/** A purged queue, a stopped sweeper, held groups, an outage, a pause and a forgotten route, all at once. */
async function breakSystem() {
  const world = await startSystem(
    createFakeDynamo().client,
    Object.fromEntries(NAMES.map((name) => [name, serviceOf(name)])),
  )
  const { system } = world
  const { dynamo: client, sqs, outboxTable: tableName, consumers } = system
  for (const name of NAMES.filter((one) => !DOWN.includes(one) && one !== 'billing' && one !== 'archive'))
    await world.write({ type: `${name}.requested` })
  await world.run()
  for (const key of ['lost-1', 'lost-2']) await world.write({ type: 'payment.requested', key })
  await world.relayPending()
  world.queue.purge()
  const routes = consumers.map(({ name, queueUrl }) => ({
    type: serviceOf(name).handlers[0]?.types ?? [],
    to: createSqsPublisher({ client: sqs, queueUrl }),
  }))
  await createSweeper({ client, tableName, routes, logger: QUIET })({}, { getRemainingTimeInMillis: () => 60_000 })
  world.skip(361 * MINUTE)
  await runVerifier(system, { until: world.clock.now() + MINUTE, queueUrls: [] })
  await pause(system, { name: 'search', by: 'ann', reason: 'reindexing' })
  for (const name of [...DOWN, 'billing'])
    for (const group of ['a', 'a', 'b']) await world.write({ type: `${name}.requested`, group: `${name}-${group}` })
  await world.run(2 * MINUTE)
  return world
}

export async function showManyConsumers(page: Page): Promise<void> {
  const world = await breakSystem()
  const about = { mode: 'console', title: 'Shop/Outbox', options: ' --system Shop/Outbox' } as const
  const built = pathToFileURL(join(ROOT, 'dist/console/'))
  const running = await serveConsole({ system: world.system, about, page: built, explain: String }, 0)
  try {
    await page.clock.setFixedTime(world.clock.now())
    await page.goto(running.url())
    await shows(page, 'no route sends parcel.lost')
    await shows(page, 'Its handlers are not known')
    await shows(page, 'Something is wrong')
    const lines = await page.locator('.causes > li').allInnerTexts()
    const causes = [/2 unaccounted/, /sweeper/, /2 held groups.*No VAT id/, /^4 handlers.*503/, /search is paused/]
    assert.deepEqual(
      lines.map((line) => causes.findIndex((cause) => cause.test(line))),
      [0, 1, 2, 3, 4],
      `${lines}`,
    )
    await examine(page, 'many')

    await open(page, 'Verify')
    await shows(page, 'The daily check: 2 deliveries unaccounted')
    await shows(page, 'Check now')
    assert.equal(await page.getByText('read unit').count(), 0, 'the cost of a tiny scan is shown')
    await checkAll(page, 'verify --repair --after-seconds 0 --system Shop/Outbox')
    assert.equal(await page.getByRole('button', { name: 'Repair' }).count(), 0)
    await examine(page, 'verify')
    say('25 consumers with several faults have one line for each cause')
  } finally {
    await running.stop()
    await world.stop()
  }
}
