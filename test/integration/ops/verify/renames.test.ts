import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { replay, showEvent, verify } from '../../../../src/ops/index.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { stillLost } from '../../../../src/ops/verify/accept.ts'
import { readRecipients } from '../../../../src/ops/wiring/recipients.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { hideVersions } from '../../../support/faults/hidden-versions.ts'
import { asks, followedBy } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'

const MISSING = { source: 'shop', handlers: ['c/charge'], missing: true, dryRun: true, onEstimate: () => true, ...ANN }

const check = (shop: WiredShop) => verify(shop.system, { afterSeconds: 0, onEstimate: () => true })
const note = (other: string, name: string): unknown =>
  expect.stringMatching(`c/${other} took some events in place of c/${name}. .* do not send those events with --force`)

/** Each version, given by its handlers' names, handles one event. The event's key is the version's index. */
async function runVersions(...versions: readonly string[]): Promise<WiredShop> {
  const shop = openWiredShop()
  shop.fix()
  for (const [key, names] of versions.entries()) {
    shop.deploy({ names: names.split(' ') })
    await shop.order([key])
    shop.skip(MINUTE)
  }
  return shop
}

it.each([
  ['a canary', ['pay mail', 'charge mail', 'pay mail', 'charge mail']],
  ['a rename that was rolled back', ['charge', 'charge', 'pay', 'charge']],
  ['two renames at once', ['pay mail', 'charge send', 'pay mail', 'charge send']],
])('`verify` reports nothing as skipped, and `show` warns of a replay, after %s', async (_, versions) => {
  const shop = await runVersions(...versions)
  const { ok, skipped, notes } = await check(shop)
  expect({ ok, skipped }).toEqual({ ok: true, skipped: {} })
  expect(notes).toContainEqual(note('pay', 'charge'))
  const shown = await showEvent(shop.system, { source: 'shop', key: '2' })
  expect(shown?.skippedBy?.[0]).toMatchObject({
    name: 'c/charge',
    reason: expect.stringMatching(/c\/pay .* run the event twice/),
  })
})

it('`verify` does not mistake two handlers that were once deployed together for a rename', async () => {
  const result = await check(await runVersions('pay mail', 'pay', 'mail'))
  expect(result.skipped).toEqual({ 'c/mail': 1 })
  expect(result.notes).toBeUndefined()
})

it('`verify` and `replay` warn of a second run if either of two handlers may be the renamed one', async () => {
  const shop = await runVersions('charge index', 'pay', 'charge index')
  expect(await check(shop)).toMatchObject({
    skipped: { 'c/charge': 1, 'c/index': 1 },
    notes: [note('pay', 'charge'), note('pay', 'index')],
  })
  const { warnings } = await replay(shop.system, MISSING)
  expect(warnings).toContain('c/pay has already handled 1 event, and may be another name of c/charge.')
})

it('`verify` advises against a repair if an event failed under one name, and was handled under the other', async () => {
  const shop = openWiredShop({ names: ['charge'], handler: { maxAttempts: 5 } })
  await shop.order([1])
  shop.fix()
  // This process cannot see the old name, as in an earlier release.
  hideVersions(shop.consumer)
  shop.deploy({ names: ['pay'] })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 1'])
  expect(await check(shop)).toMatchObject({
    unaccounted: 1,
    notes: [note('pay', 'charge'), expect.stringContaining('accept them: a repair would run them twice')],
  })
})

/** `charge` claims an event, its process crashes, and `pay` is deployed. The message then leaves the queue. */
async function crashAfterClaim(shop: WiredShop, meanwhile: () => unknown = () => {}): Promise<void> {
  shop.deploy({ names: ['charge', 'mail'] })
  const crash = (): void => {
    void shop.crash()
    shop.deploy()
    meanwhile()
  }
  shop.consumer.once(asks('BatchExecuteStatement', 'c/charge'), followedBy(crash))
  await shop.run(2 * HOUR)
}

it('`verify` accepts a claim that a crash has left, if the other name had finished the event', async () => {
  const shop = openWiredShop({ names: ['pay', 'mail'], handler: { maxAttempts: 5 } })
  shop.failOnly('mail 1')
  await shop.order([1])
  shop.fix()
  await crashAfterClaim(shop)
  expect(shop.done).toEqual(['pay 1', 'mail 1'])
  expect(shop.rows.items().find(({ sk }) => sk?.S === 'c/charge')?.['status']).toEqual({ S: 'running' })
  expect(await check(shop)).toMatchObject({ ok: true, unaccounted: 0 })
})

/** Checks a loss of `mail` again, as the verifier does with those that it has stored. */
async function recheck(shop: WiredShop, id: string) {
  const now = shop.clock.now()
  const [recipient] = (await readRecipients(checkSystem('test', shop.system))).all
  const lost = { id, consumer: 'c', handlers: ['c/mail'], source: 'shop', sentAt: now - DAY }
  return stillLost({ times: () => ({ now, afterMs: 0 }) } as never, recipient, lost)
}

it('a stored loss does not pass to a name that has left the event to the other one', async () => {
  const shop = openWiredShop({ names: ['pay', 'mail'], handler: { maxAttempts: 5 } })
  const [id] = await shop.order([1])
  // A name that waits for the other leaves no row.
  const Key = { pk: { S: id }, sk: { S: 'c/pay' } }
  await shop.direct.dynamo.send(new DeleteItemCommand({ TableName: shop.ledgerTable, Key }))
  expect(await recheck(shop, id)).toMatchObject({ handlers: ['c/mail', 'c/pay'] })

  shop.fix()
  shop.deploy({ names: ['charge', 'mail'] })
  await shop.run(HOUR)
  expect(shop.done.toSorted()).toEqual(['charge 1', 'mail 1'])
  expect(await recheck(shop, id)).toBeUndefined()
})

it('a stored loss ends with its repair, although such a claim is left', async () => {
  const shop = openWiredShop({ names: ['pay', 'mail'], handler: { maxAttempts: 5 } })
  shop.failOnly('mail 1')
  const [id] = await shop.order([1])
  shop.fix()
  await crashAfterClaim(shop, () => shop.queue.purge())
  expect(await recheck(shop, id)).toMatchObject({ handlers: ['c/mail'] })

  await verify(shop.system, { afterSeconds: 0, onEstimate: () => true, repair: ANN })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 1', 'mail 1'])
  expect(await recheck(shop, id)).toBeUndefined()
})

it('`verify` reports such a claim if no name has finished the event, and its message is lost', async () => {
  const shop = openWiredShop({ names: ['pay', 'mail'], handler: { maxAttempts: 5 } })
  shop.fix()
  await shop.order([0])
  await shop.write({ key: '1' })
  await crashAfterClaim(shop, () => shop.queue.purge())
  expect((await check(shop)).events).toMatchObject([{ key: '1', handlers: expect.arrayContaining(['c/charge']) }])
})

it('`verify` reports the claim of a replay whose message is lost, although the other name had finished the event', async () => {
  const shop = await runVersions('charge mail', 'pay mail')
  shop.deploy({ names: ['charge', 'mail'] })
  await shop.order([2])
  await replay(shop.system, { events: [{ source: 'shop', key: '1' }], handlers: ['c/charge'], force: true, ...ANN })
  await crashAfterClaim(shop, () => shop.queue.purge())
  expect((await check(shop)).events).toMatchObject([{ key: '1', handlers: ['c/charge'] }])
})

it('`verify` and `replay` notice a rename although a handler of another type keeps the old name', async () => {
  const shop = openWiredShop()
  for (const name of ['charge', 'pay', 'charge']) {
    shop.deploy({ handlers: [on('order.placed', name, () => {}), on('order.returned', 'pay', () => {})] })
    await shop.write({})
    await shop.run(MINUTE)
  }
  expect((await check(shop)).skipped).toEqual({})
  expect((await replay(shop.system, MISSING)).warnings).toContain(
    'c/pay has already handled 1 event, and may be another name of c/charge.',
  )
})
