import { afterAll, expect, it } from 'vitest'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { on } from '../../../src/consumer/index.ts'
import { forget, showEvent } from '../../../src/ops/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { runCommand } from '../../support/command-line.ts'
import { openCommanded } from '../../support/commanded.ts'
import { openDynamo } from '../../support/dynamo.ts'
import { silent } from '../../support/pipeline.ts'

const dynamo = await openDynamo()
afterAll(dynamo.stop)

const NO_ROUTE = 'No route takes order.lost of shop.'

async function open() {
  const service = { handlers: [on('order.placed', 'pay', () => {})], ignore: ['order.seen'] }
  const world = await openCommanded(dynamo.client, { shop: service })
  const { system, routes, clock, where } = world
  const options = { client: system.dynamo, tableName: system.outboxTable, region: 'eu-west-1', clock, logger: silent }
  return {
    ...world,
    storeRoutes: createSweeper({ ...options, routes: routes() }),
    type: async (line: string) => (await runCommand([...line.split(' '), ...where])).out,
    notSent: async (key: string) => (await showEvent(system, { source: 'shop', key }))?.notSent,
  }
}

it('list, show and the console say that no route takes a pending event, once the routes are known', async () => {
  const { write, storeRoutes, type, notSent, system } = await open()
  const id = await write({ type: 'order.lost', key: 'lost', group: 'g' })
  await write({ key: 'behind', group: 'g' })
  await write({ type: 'order.seen', key: 'seen' })
  await write({ type: 'order.lost', key: 'later', deliverAt: new Date(Date.now() + 86_400_000) })
  expect(await type('list --state pending')).not.toContain('No route')
  expect(await notSent('lost')).toBeUndefined()

  await storeRoutes()
  expect((await type('list --state pending')).match(/No route takes \S+ of shop\./g)).toEqual([NO_ROUTE])
  expect(JSON.parse(await type('list --state pending --json')).unrouted).toEqual([id])
  expect(await type('show shop lost')).toContain(NO_ROUTE)
  const details = await readEventDetails(checkSystem('test', system), { id }, undefined)
  expect(details?.notes).toEqual([expect.stringContaining(NO_ROUTE)])
  expect(await Promise.all(['behind', 'seen', 'later'].map(notSent))).toEqual([undefined, undefined, undefined])
})

it('show says that a type is ignored, but not of an event that was sent or forgotten', async () => {
  const { write, relayPending, type, notSent, system } = await open()
  await write({ type: 'order.seen', key: 'seen' })
  await write({ key: 'sent' })
  await write({ key: 'forgotten' })
  await forget(system, { source: 'shop', key: 'forgotten' }, { by: 'ann', reason: 'asked', undelivered: true })
  await relayPending()
  expect(await type('show shop seen')).toContain('It was sent nowhere, because its type is ignored.')
  expect(await Promise.all(['sent', 'forgotten'].map(notSent))).toEqual([undefined, undefined])
})

it('list names an event of a group by its group and sequence', async () => {
  const { write, type } = await open()
  await write({ key: 'mine', group: 'a group' })
  await write({ key: 'alone' })
  const text = (await type('list --state pending')).replace(/\s+/g, ' ')
  expect(text).toMatch(/source shop, group 'a group', sequence \d+ /)
  expect(text).toContain('source shop, key alone ')
})
