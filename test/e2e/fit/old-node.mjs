// Runs on Node.js 20, in a project that has the built package.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'

const load = process.argv[2] === 'require' ? createRequire(import.meta.url) : (name) => import(name)
const { createOutbox } = await load('dynamodb-outbox')
const { createLedger, processOnce } = await load('dynamodb-outbox/consumer')
const { readStatus } = await load('dynamodb-outbox/ops')
const { createFakeDynamo, createFakeSqs } = await load('dynamodb-outbox/testing')

const { client, table, ledgerTable } = createFakeDynamo()
const outbox = createOutbox({ client, tableName: 'outbox' })
const write = (group) => outbox.transact({ events: [{ source: 'shop', type: 'order.placed', group, data: {} }] })
const system = { dynamo: client, sqs: createFakeSqs().client, outboxTable: 'outbox', consumers: [] }
for (const call of [() => write(), () => write('c-1'), () => readStatus(system)])
  await assert.rejects(call, /needs Node\.js 22 or newer, but this is v20\./)

// A function that could not commit must not run, because each attempt would repeat its side effects.
const ledger = createLedger({ client, tableName: ledgerTable })
let runs = 0
const { status } = await processOnce(ledger, { consumer: 'shop', handler: 'charge', eventId: 'e-1' }, (ctx) => {
  runs += 1
  return ctx.commit([])
})
assert.deepEqual({ status, runs }, { status: 'later', runs: 0 })

// A program needs polyfills only for the built-ins that its calls use.
Map.groupBy = (items, keyOf) =>
  [...items].reduce((groups, item) => groups.set(keyOf(item), [...(groups.get(keyOf(item)) ?? []), item]), new Map())
Promise.withResolvers = () => {
  const resolvers = {}
  const promise = new Promise((resolve, reject) => Object.assign(resolvers, { resolve, reject }))
  return { promise, ...resolvers }
}
await write()
assert.equal(table('outbox').items().length, 1)
