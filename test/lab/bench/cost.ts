import type { NewEvent } from '../../../src/index.ts'
import { LEDGER_TABLE, OUTBOX_TABLE } from '../../../src/table/definition.ts'
import { itemSize } from '../../../src/transaction/check-transaction.ts'
import { byteMonths, MAPPING_REQUESTS, type PerEvent, payloadRequests, peers, usdPerMillion } from './bill.ts'
import { createClients } from './clients.ts'
import { startEngine } from './engine.ts'
import { DATA, type Item, identities, TYPE } from './events.ts'
import type { Figure, Part, Say } from './figure.ts'
import { orderOf } from './orders.ts'
import { openSteps, type Services, type Step, scanRows } from './steps.ts'
import { startStub } from './stub.ts'

const EVENTS = 1000
const PER_GROUP = 10

/** The allowed write units for the whole life of an event, by the size of its data in KB. */
const SIZES = [
  { table: 'kb0.3', kb: 0.3, atMost: 7 },
  { table: 'kb4', kb: 4, atMost: 11 },
  { table: 'kb40', kb: 40, atMost: 27 },
  { table: 'kb200', kb: 200, atMost: 85 },
]
const EVENTS_OF_A_SIZE = 20

/**
 * Measures what each step of an event consumes, counted by the engine and the stub, and calculates its price on AWS.
 */
export const measureCost: Part = async (say) => {
  const names = ['unordered', 'empty', 'busy', ...SIZES.map(({ table }) => table)]
  const outboxes = names.map((name) => ({ name, definition: OUTBOX_TABLE }))
  const ledgers = ['ledger', 'orders'].map((name) => ({ name, definition: LEDGER_TABLE }))
  const engine = await startEngine([...outboxes, ...ledgers])
  const stub = await startStub()
  const costs = await measureSteps({ engine, stub }, say)
  const bySize = await measureSizes({ engine, stub }, say, costs.sizes.ledger)
  const busy = await measureBusyGroups({ engine, stub }, say)
  stub.stop()
  engine.stop()
  return [...figuresOf(costs), ...bySize, ...busy]
}

/** Measures events that are written, relayed, and handled by one simple handler. */
async function measureSizes(services: Services, say: Say, ledgerBytes: number): Promise<Figure[]> {
  const { dynamo } = createClients('peer', { dynamo: services.engine.endpoint, sqs: services.stub.endpoint })
  const figures: Figure[] = []
  for (const { table, kb, atMost } of SIZES) {
    say(`events with ${kb} KB of data`)
    const steps = openSteps(services, { outbox: table, ledger: 'ledger' })
    const events = Array.from({ length: EVENTS_OF_A_SIZE }, (_, n): NewEvent => {
      return { source: 'shop', type: TYPE, key: `order-${n}`, data: orderOf(kb * 1024, n + 1) }
    })
    const enqueue = await steps.enqueue(events)
    const rows = await scanRows(dynamo, table)
    const life = [enqueue, await steps.relay(rows), await steps.consume(rows, table, () => {})]
    const value = life.reduce((sum, { writeUnits }) => sum + writeUnits, 0) / EVENTS_OF_A_SIZE
    const label = `cost: write units of an event with ${kb} KB of JSON, its whole life`
    figures.push({ key: `writeUnits${kb}Kb`, label, value, bound: { atMost } })
    // As text, with the other attributes of a row.
    const bytes = kb * 1024 + 400
    const { ByHand, OnlySend } = peers(bytes)
    const ours: PerEvent = {
      ...ByHand,
      writeUnits: value,
      sqsRequests: 2 * payloadRequests(bytes) + 0.2,
      byteMonths: byteMonths(Math.max(...rows.map(itemSize)), ledgerBytes),
    }
    for (const [name, bill] of Object.entries({ '': ours, ByHand, OnlySend })) {
      const usd = `cost: dollars for a million events with ${kb} KB of JSON${name && `, ${name} (calculated)`}`
      figures.push({ key: `usd${kb}Kb${name}`, label: usd, value: usdPerMillion(bill) })
    }
  }
  return figures
}

/**
 * Measures what the relay consumes for one more event of a large group, and for events of one group that come together.
 */
async function measureBusyGroups(services: Services, say: Say): Promise<Figure[]> {
  const { dynamo } = createClients('peer', { dynamo: services.engine.endpoint, sqs: services.stub.endpoint })
  const steps = openSteps(services, { outbox: 'busy', ledger: 'ledger' })
  const relayNext = async (group: string, kb: number, count: number): Promise<Step> => {
    const events = Array.from({ length: count }, (_, n): NewEvent => {
      return { source: 'shop', type: TYPE, group, data: orderOf(kb * 1024, n + 1) }
    })
    await steps.enqueue(events)
    const rows = await scanRows(dynamo, 'busy')
    return steps.relay(rows.filter(({ pk, shard }) => shard !== undefined && pk?.S?.endsWith(`/${group}`)))
  }
  const figures: Figure[] = []
  for (const { kb, atMost } of [
    { kb: 0.3, atMost: 1.5 },
    { kb: 40, atMost: 6 },
  ]) {
    say(`one more event of a busy group, ${kb} KB`)
    const group = `busy-${kb}`
    await relayNext(group, kb, 30)
    const { readUnits: value } = await relayNext(group, kb, 1)
    const label = `cost: the relay's read units for one more event of a busy group, ${kb} KB of JSON`
    figures.push({ key: `busyGroupReadUnits${kb}Kb`, label, value, bound: { atMost } })
  }
  const { sqsRequests } = await relayNext('hot', 0.3, PER_GROUP)
  const label = "cost: the relay's SQS requests for an event of a hot group"
  return [...figures, { key: 'hotGroupRequests', label, value: sqsRequests / PER_GROUP, bound: { atMost: 1.2 } }]
}

async function measureSteps(services: Services, say: Say) {
  const { engine, stub } = services
  const { dynamo } = createClients('peer', { dynamo: engine.endpoint, sqs: stub.endpoint })
  say(`${EVENTS} events`)
  const steps = openSteps(services, { outbox: 'unordered', ledger: 'ledger' })
  const events = identities(EVENTS, 'order').map((identity): NewEvent => ({ ...identity, type: TYPE, data: DATA }))
  const enqueue = await steps.enqueue(events)
  const rows = await scanRows(dynamo, 'unordered')
  const relay = await steps.relay(rows)
  say('handlers: plain, with ctx.commit, and a second time')
  const plain = await steps.consume(rows, 'plain', () => {})
  const commit = await steps.consume(rows, 'commit', ({ id }, ctx) =>
    ctx.commit([{ Put: { TableName: 'orders', Item: { pk: { S: id }, sk: { S: '-' } } } }]),
  )
  const duplicate = await steps.consume(rows, 'plain', () => {})
  const sweeper = openSteps(services, { outbox: 'empty' })
  await sweeper.sweep(0)
  const idle = await sweeper.sweep(0)
  const largest = (items: readonly Item[]): number => Math.max(...items.map(itemSize))
  const sizes = { row: largest(rows), ledger: largest(await scanRows(dynamo, 'ledger')) }
  if (sizes.row > 1024) throw new Error(`a row has ${sizes.row} bytes, and must have less than 1 KB`)
  return { enqueue, relay, plain, commit, duplicate, idle, sizes }
}

function figuresOf(costs: Awaited<ReturnType<typeof measureSteps>>): Figure[] {
  const { enqueue, relay, plain, commit, duplicate, idle } = costs
  const perEvent = (unit: keyof Step, ...steps: readonly Step[]): number =>
    steps.reduce((sum, step) => sum + step[unit], 0) / EVENTS
  const life = [enqueue, relay, plain]
  const sqsRequests = perEvent('sqsRequests', ...life) + MAPPING_REQUESTS
  const figures: readonly (readonly [key: string, label: string, value: number, atMost?: number])[] = [
    ['writeUnitsPerEvent', 'write units an event, unordered, one plain handler', perEvent('writeUnits', ...life), 7],
    ['sqsRequestsPerEvent', 'SQS requests an event, full batches', sqsRequests, 0.45],
    ['readUnitsPerEvent', 'read units an event, unordered', perEvent('readUnits', ...life)],
    ['dynamoRequestsPerEvent', 'DynamoDB requests an event, unordered', perEvent('requests', ...life)],
    ['enqueueWriteUnits', 'write units, enqueue', perEvent('writeUnits', enqueue)],
    ['relayWriteUnits', 'write units, relay', perEvent('writeUnits', relay)],
    ['handleWriteUnits', 'write units, a plain handler', perEvent('writeUnits', plain)],
    ['commitWriteUnits', 'write units, ctx.commit of one item (2 are for the item)', perEvent('writeUnits', commit)],
    ['duplicateWriteUnits', 'write units, a duplicate', perEvent('writeUnits', duplicate)],
    ['idleSweepReadUnits', 'read units, a sweep that finds nothing', idle.readUnits],
  ]
  return figures.map(([key, label, value, atMost]) => {
    return { key, label: `cost: ${label}`, value, ...(atMost === undefined ? {} : { bound: { atMost } }) }
  })
}
