import { expect, it } from 'vitest'
import { repairTargetsOf } from '../../../../src/ops/verify/repair-targets.ts'
import { ANN, createRecorder, startLossySystem } from '../../../support/setups/lossy-system.ts'

async function loseAndDeploy(after: Record<string, string>) {
  const { handler, runs } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('track', 'parcel.lost')] } })
  await world.deliver({})
  await world.lose({ type: 'parcel.lost', key: 'lost' })
  world.skip(60_000)
  world.release({ handlers: Object.entries(after).map(([name, type]) => handler(name, type)) })
  const consumers = world.system.consumers.map((one) => ({
    ...one,
    handlers: Object.keys(after).map((name) => `shop/${name}`),
  }))
  return { ...world, runs, declared: { ...world.system, consumers } }
}

const REPAIR = { afterSeconds: 0, repair: ANN }

it.for([
  ['has been removed', { pay: 'order.placed' }],
  ['now subscribes to another type', { pay: 'order.placed', track: 'parcel.found' }],
] as const)('`verify --repair` skips a lost event whose handler %s', async ([, after]) => {
  const world = await loseAndDeploy(after)
  await world.deliver({})
  const counts = { repaired: 0, unrepaired: { removed: 1 } }
  expect((await world.check({ ...REPAIR, dryRun: true }, world.declared)).planned).toEqual(counts)
  expect(await world.check(REPAIR, world.declared)).toMatchObject(counts)
  expect(world.queue.depth().visible).toBe(0)
  // Without the list of deployed handlers, the repair sends the event, because a newer deployment might handle its
  // type.
  expect(await world.check(REPAIR)).toMatchObject({
    repaired: 1,
    notes: [expect.stringContaining('no handler for the type parcel.lost')],
  })
})

it('`verify --repair` delivers a lost event to a renamed handler that has not run yet', async () => {
  const world = await loseAndDeploy({ pay: 'order.placed', trace: 'parcel.lost' })
  expect(await world.check(REPAIR, world.declared)).toMatchObject({ repaired: 1 })
  await world.run()
  expect(world.runs.at(-1)).toBe('trace lost')
})

it.for([
  ['skips a lost event if the route lists only another type', ['a'], false],
  ["resends a lost event if the route lists the event's type", ['a', 'b'], true],
  ['resends a lost event if the route matches all types', undefined, true],
] as const)('for a consumer that has never run, `verify --repair` %s', ([, type, isSent]) => {
  const queueUrl = 'http://127.0.0.1/1/shop.fifo'
  const check = { recipients: { routes: [{ type, to: [{ name: 'shop', queueUrl }] }] } }
  const loss = {
    found: { handlers: [] },
    recipient: { hasUnknownTypes: true, queueUrl, handlers: ['shop/pay'] },
    names: { type: 'b' },
    handlerRecords: [],
  }
  expect(repairTargetsOf(check as never, loss as never).isSent).toBe(isSent)
})

it("`verify --repair` resends a lost event if a new handler's event types are still unknown", () => {
  const nextVersion = { name: 'shop', handlers: [{ name: 'old', types: ['a'] }], ignore: [] }
  const recipient = {
    hasUnknownTypes: true,
    queueUrl: 'http://127.0.0.1/1/shop.fifo',
    handlers: ['shop/pay'],
    nextVersion,
  }
  const loss = { found: { handlers: [] }, recipient, names: { type: 'b' }, handlerRecords: [] }
  expect(repairTargetsOf({ recipients: {} } as never, loss as never).isSent).toBe(true)
})
