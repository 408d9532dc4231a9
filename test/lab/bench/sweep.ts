import { OUTBOX_TABLE } from '../../../src/table/definition.ts'
import { HOUR } from '../../support/durations.ts'
import { createClients } from './clients.ts'
import { startEngine } from './engine.ts'
import { type Item, identities, pendingRow, putRows, relayedRows } from './events.ts'
import type { Part } from './figure.ts'
import { openSteps } from './steps.ts'
import { startStub } from './stub.ts'

const DELIVERED = 200_000
const PENDING = 1000
const BACKLOG = 50_000

/** Measures what the sweeper reads if there are many delivered events, and how fast it sends a backlog. */
export const measureSweep: Part = async (say) => {
  say(`filling tables with ${DELIVERED} delivered and ${BACKLOG} pending events`)
  const backlog = [...overdue(BACKLOG / 2, 'a'), ...overdue(BACKLOG / 2, 'b', 250)]
  const engine = await startEngine([
    { name: 'delivered', definition: OUTBOX_TABLE, rows: relayedRows(DELIVERED, 100) },
    { name: 'backlog', definition: OUTBOX_TABLE, rows: backlog },
  ])
  const stub = await startStub()
  const { dynamo } = createClients('peer', { dynamo: engine.endpoint, sqs: stub.endpoint })
  say(`${PENDING} pending events: unordered, in groups of ten, and alone in their groups`)
  const steps = openSteps({ engine, stub }, { outbox: 'delivered' })
  const units: number[] = []
  for (const perGroup of [undefined, 10, 1]) {
    await putRows(dynamo, 'delivered', overdue(PENDING, `in-${perGroup}`, perGroup))
    units.push((await steps.sweep(PENDING)).readUnits / PENDING)
  }
  say(`sending a backlog of ${BACKLOG} events`)
  const drain = openSteps({ engine, stub }, { outbox: 'backlog' })
  const started = performance.now()
  const { relayed } = await drain.sweep()
  const seconds = (performance.now() - started) / 1000
  stub.stop()
  engine.stop()
  return [
    {
      key: 'sweepReadUnitsPerPending',
      label: `sweeper: read units per event, beside ${DELIVERED} delivered ones`,
      value: Math.max(...units),
      bound: { atMost: 2 },
    },
    { key: 'drainPerSecond', label: `sweeper: events a second of a backlog, local engines`, value: relayed / seconds },
  ]
}

/** Rows that are due, so that the sweeper sends them at once. */
function overdue(count: number, name: string, perGroup?: number): Item[] {
  return identities(count, name, perGroup).map((identity) => pendingRow(identity, Date.now() - HOUR))
}
