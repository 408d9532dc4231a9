import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { on } from '../../../src/consumer/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { forget, showEvent } from '../../../src/ops/index.ts'
import type { RowSummary } from '../../../src/ops/row-summary.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { lacksRoute } from '../../../src/ops/wiring/unrouted.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import { runCommand } from '../../support/command-line.ts'
import { awsError } from '../../support/faults/faults.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { silent } from '../../support/setups/pipeline.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

const dynamo = await startDynamo()
afterAll(dynamo.stop)

const NO_ROUTE = 'No route takes order.lost of shop.'

async function open() {
  const service = { handlers: [on('order.placed', 'pay', () => {})], ignore: ['order.seen'] }
  const world = await startSystemWithCli(dynamo.client, { shop: service })
  const { system, routes, clock, where } = world
  const options = { client: system.dynamo, tableName: system.outboxTable, region: 'eu-west-1', clock, logger: silent }
  return {
    ...world,
    storeRoutes: createSweeper({ ...options, routes: routes() }),
    type: async (line: string) => (await runCommand([...line.split(' '), ...where])).out,
    notSent: async (key: string) => (await showEvent(system, { source: 'shop', key }))?.notSent,
  }
}

it('`list`, `show` and the console warn about a pending event that matches no route', async () => {
  const { write, storeRoutes, type, notSent, system } = await open()
  const id = await write({ type: 'order.lost', key: 'lost', group: 'g' })
  const second = await write({ type: 'order.lost', key: 'lost too' })
  await write({ key: 'behind', group: 'g' })
  await write({ type: 'order.seen', key: 'seen' })
  await write({ type: 'order.lost', key: 'later', deliverAt: new Date(Date.now() + 86_400_000) })
  expect(await type('list --state pending')).not.toContain('No route')
  expect(await notSent('lost')).toBeUndefined()

  await storeRoutes()
  expect((await type('list --state pending')).match(/No route takes \S+ of shop\./g)).toEqual([NO_ROUTE])
  expect(JSON.parse(await type('list --state pending --json')).unrouted.toSorted()).toEqual([id, second].toSorted())
  expect(await type('show shop lost')).toContain(NO_ROUTE)
  expect(await type('status')).toMatch(/Deploy\sa\sroute\sor\sa\shandler/)
  const details = await readEventDetails(checkSystem('test', system), { id }, undefined)
  expect(details?.notes).toEqual([expect.stringContaining(NO_ROUTE)])
  expect(await Promise.all(['behind', 'seen', 'later'].map(notSent))).toEqual([undefined, undefined, undefined])
})

it('`lacksRoute` returns true for a pending event from a source that has no route', () => {
  const routes = [{ source: ['shop'], type: ['t'], to: [] }]
  const rows = [{ source: 'shop', type: 't' }, { source: 'other', type: 't' }, { source: 'shop' }, { type: 't' }]
  const lacking = rows.filter((row) => lacksRoute({ state: 'pending', ...row } as RowSummary, routes))
  expect(lacking).toEqual([{ source: 'other', type: 't' }])
})

it('`show` does not warn about a missing route after `forget` has erased the event', async () => {
  const { write, storeRoutes, type, notSent, system } = await open()
  await write({ type: 'order.lost', key: 'lost' })
  await write({ type: 'order.lost', key: 'forgotten' })
  await forget(system, { source: 'shop', key: 'forgotten' }, { by: 'ann', reason: 'asked', undelivered: true })
  await storeRoutes()
  expect(await Promise.all(['lost', 'forgotten'].map(notSent))).toEqual(['unrouted', undefined])

  // The CLI creates its own client, so spy on the prototype.
  const client = DynamoDBClient.prototype
  const { send } = client
  const refusing = vi.spyOn(client, 'send').mockImplementation(async function (this: unknown, command, ...more) {
    if (JSON.stringify(command.input).includes('H#routes')) throw awsError('ThrottlingException')
    return Reflect.apply(send, this, [command, ...more])
  })
  onTestFinished(() => refusing.mockRestore())
  expect(await type('list --state pending')).toMatch(/2 rows\.\n`show <id>` tells more.*\n$/)
})

it.for(['routes', 'consumer'])(
  '`show` explains that an event was not sent because its type is on the `ignore` list of the %s',
  async (witness) => {
    const { write, relayPending, storeRoutes, run, type, notSent, system } = await open()
    await write({ type: 'order.seen', key: 'seen' })
    await write({ key: 'sent' })
    await write({ type: 'order.seen', key: 'forgotten' })
    await forget(system, { source: 'shop', key: 'forgotten' }, { by: 'ann', reason: 'asked', undelivered: true })
    await relayPending()
    await (witness === 'routes' ? storeRoutes() : run())
    expect(await type('show shop seen')).toContain('It was sent nowhere, because its type was ignored.')
    expect(await Promise.all(['sent', 'forgotten'].map(notSent))).toEqual([undefined, undefined])
  },
)

it('once a type is removed from the `ignore` list, `show` does not label its sent events as ignored', async () => {
  const { write, relayPending, storeRoutes, deploy, deployRoutes, run, type, notSent } = await open()
  await write({ type: 'order.seen', key: 'replayed' })
  await relayPending()
  await storeRoutes()
  const next = { handlers: [on('order.seen', 'count', () => {})], ignore: [] }
  deploy(next)
  deployRoutes(next)
  await type('replay --source shop --handler shop/count --force --scan --yes')
  await run()
  await write({ type: 'order.seen', key: 'queued' })
  await relayPending()
  expect(await Promise.all(['replayed', 'queued'].map(notSent))).toEqual([undefined, undefined])
})

it('`show` does not label an event as ignored if a polling worker handled it', async () => {
  const { write, storeRoutes, run, notSent, system, clock } = await open()
  await write({ key: 'for the queue' })
  await storeRoutes()
  await run()
  const table = { client: system.dynamo, tableName: system.outboxTable, region: 'eu-west-1', clock }
  const events = [{ source: 'shop', type: 'order.placed', key: 'taken', data: {} }]
  await createOutbox({ ...table, delivery: 'worker' }).transact({ events })
  const ledgerTable = dynamo.tableName('workers')
  await createTables({ client: system.dynamo, outboxTable: system.outboxTable, ledgerTable })
  const ledger = createLedger({ client: system.dynamo, tableName: ledgerTable, clock })
  const claimer = createClaimer({ ...table, ledger, consumer: 'w', handler: 'h', source: 'shop', logger: silent })
  for (const { acknowledge } of await claimer.claim({ limit: 1 })) await acknowledge()
  expect((await showEvent(system, { source: 'shop', key: 'taken' }))?.row?.state).toBe('relayed')
  expect(await notSent('taken')).toBeUndefined()
})

it('`list` identifies a grouped event by its group and sequence number', async () => {
  const { write, type } = await open()
  await write({ key: 'mine', group: 'a group' })
  await write({ key: 'alone' })
  const text = (await type('list --state pending')).replace(/\s+/g, ' ')
  expect(text).toMatch(/source shop, group 'a group', sequence \d+ /)
  expect(text).toContain('source shop, key alone ')
})
