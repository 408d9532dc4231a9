import type { NewEvent } from '../../../src/index.ts'
import { LEDGER_TABLE, OUTBOX_TABLE } from '../../../src/table/definition.ts'
import { HOUR } from '../../support/durations.ts'
import { createClients } from './clients.ts'
import { startEngine } from './engine.ts'
import {
  DATA,
  FIRST_SEQUENCE,
  type Item,
  identities,
  pendingRow,
  putRows,
  relayedRows,
  SOURCE,
  TYPE,
} from './events.ts'
import type { Part } from './figure.ts'
import { compare, interleave } from './rounds.ts'
import { openSteps, type Services, type Step } from './steps.ts'
import { startStub } from './stub.ts'

/** How many events the outbox table and the ledger have at first, and later. */
const [FEW, MANY] = [1000, 100_000]
/** Half of the stored events are in these groups. */
const GROUPS = 10
/** How many events one measurement has. Half have no group, and half are the next ones of the stored groups. */
const EVENTS = 400

/** Measures how the cost of each operation changes with 100 times as many stored events: requests, units and CPU. */
export const measureGrowth: Part = async (say) => {
  say(`filling tables with ${FEW} and ${MANY} events`)
  const engine = await startEngine(
    [FEW, MANY].flatMap((stored) => [
      { name: `outbox-${stored}`, definition: OUTBOX_TABLE, rows: relayedRows(stored, GROUPS) },
      { name: `ledger-${stored}`, definition: LEDGER_TABLE, rows: doneEntries(stored) },
    ]),
  )
  const stub = await startStub()
  const [few, many] = [openOperations({ engine, stub }, FEW), openOperations({ engine, stub }, MANY)]
  const growths: number[] = []
  // `enqueue` comes last, because its events stay pending.
  for (const name of ['relay', 'sweep', 'claim', 'enqueue'] as const) {
    const sides = [many, few].map((operations) => {
      const steps: Step[] = []
      const prepare = async () => {
        const work = await operations[name]()
        return async () => steps.push(await work())
      }
      return { steps, prepare }
    })
    const samples = await interleave(sides, { rounds: 9, warmUp: 2 })
    const ratio = (quantity: (step: Step) => number): number => {
      const [large = 0, small = 0] = sides.map(({ steps }) => steps.reduce((sum, step) => sum + quantity(step), 0))
      return large / small
    }
    const growth = {
      requests: ratio((step) => step.requests + step.sqsRequests),
      units: ratio((step) => step.readUnits + step.writeUnits),
      cpu: compare({ unit: 's', of: ({ cpu }) => cpu }, ...samples).value,
    }
    say(`${name}: ${JSON.stringify(growth)}`)
    growths.push(...Object.values(growth))
  }
  stub.stop()
  engine.stop()
  const label = 'growth: worst of requests, units and CPU, with 100 times the events stored'
  return [{ key: 'growth100x', label, value: Math.max(...growths), bound: { atMost: 1.2 } }]
}

function* doneEntries(count: number): Iterable<Item> {
  const lease = { N: '1700000000000' }
  const entry = { sk: { S: 'bench/handle' }, status: { S: 'done' }, token: { S: '0123456789' }, lease, round: lease }
  for (let n = 0; n < count; n += 1)
    yield { ...entry, pk: { S: `old-${n}` }, attempts: { N: '0' }, due: { N: '0' }, expires: { N: '4000000000' } }
}

/** Each operation prepares its work, and returns a function that does it. */
function openOperations(services: Services, stored: number) {
  const outbox = `outbox-${stored}`
  const steps = openSteps(services, { outbox, ledger: `ledger-${stored}` })
  const { dynamo } = createClients('peer', { dynamo: services.engine.endpoint, sqs: services.stub.endpoint })
  let sequence = FIRST_SEQUENCE - 1 + stored / 2 / GROUPS
  let rounds = 0
  const newRows = async (created: number): Promise<Item[]> => {
    const ordered = Array.from({ length: EVENTS / 2 }, (_, n) => {
      return { source: SOURCE, group: `old-${n % GROUPS}`, sequence: sequence + 1 + Math.floor(n / GROUPS) }
    })
    sequence += EVENTS / 2 / GROUPS
    const all = [...identities(EVENTS / 2, `new-${++rounds}`), ...ordered]
    const rows = all.map((identity) => pendingRow(identity, created))
    await putRows(dynamo, outbox, rows)
    return rows
  }
  return {
    relay: async () => {
      const rows = await newRows(Date.now())
      return () => steps.relay(rows)
    },
    sweep: async () => {
      await newRows(Date.now() - HOUR)
      return () => steps.sweep(EVENTS)
    },
    claim: async () => {
      const rows = identities(EVENTS / 2, `claim-${++rounds}`).map((identity) => pendingRow(identity))
      return () => steps.consume(rows, 'bench', () => {})
    },
    enqueue: async () => {
      const events = Array.from({ length: 50 }, (_, n): NewEvent => {
        return { source: SOURCE, group: `old-${n % GROUPS}`, sequence: 'auto', type: TYPE, data: DATA }
      })
      return () => steps.enqueue(events)
    },
  }
}
