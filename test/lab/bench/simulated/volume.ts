import { createSqsPublisher, createSweeper } from '../../../../src/relay/index.ts'
import { OUTBOX_TABLE } from '../../../../src/table/definition.ts'
import { rowKey, scheduledShard } from '../../../../src/table/row.ts'
import { HOUR } from '../../../support/durations.ts'
import { createClients } from '../clients.ts'
import { startEngine } from '../engine.ts'
import { type Item, identities, pendingRow } from '../events.ts'
import type { Part } from '../figure.ts'
import { sweepByHand } from '../peers.ts'
import { compare, interleave, median, type RoundsOptions, type Sample } from '../rounds.ts'
import { silent } from '../steps.ts'
import { startStub } from '../stub.ts'
import { busyGroup } from './speed.ts'
import { simulate } from './system.ts'
import { groupedTimers } from './timer-burst.ts'
import { readWiring } from './wiring.ts'

const TIMERS = 100_000
/** Two whole looks at the index. A longer backlog repeats them. */
const BACKLOG = 64_000
/** Enough rows that the reads which every sweep makes count for little. */
const SAMPLE_ROWS = 16_000
/** Node optimizes the code during the first 50,000 rows. That is half of the timers, but little of a long backlog. */
const ROUNDS = { backlog: { warmUp: 3, rounds: 13 }, timers: { warmUp: 1, rounds: 2 } }
/**
 * The core for which the backlog has its bound: `sweepByHand` takes so many ms for a row on it. Machines differ by more
 * than the bound's margin, so only the ratio of the sweeper to this loop is taken from the machine.
 */
const REFERENCE_MS = 0.167
const PER_ROW = { unit: 'ms', of: ({ cpu }: Sample): number => (1000 * cpu) / SAMPLE_ROWS }

function backlog(count: number, now: number): Item[] {
  return identities(count, 'order').map((identity, n) => pendingRow(identity, now - HOUR + n))
}

/** Timers that are all due in the second from `due` on. */
function timers(count: number, due: number): Item[] {
  return identities(count, 'timer').map((identity, n) => ({
    ...pendingRow(identity, due - HOUR),
    shard: { S: scheduledShard(rowKey(identity)) },
    due: { N: String(due + Math.floor((1000 * n) / count)) },
  }))
}

/**
 * Very many rows at once. For backlogs and timers, the CPU of a function is the limit. So this measures the CPU time for a row on this
 * machine, and then simulates the deployed functions with their share of such a core.
 */
export const measureVolume: Part = async (say) => {
  say('CPU time for a row of a backlog, and for a timer')
  const [swept = [], sweptByHand] = await sweepRounds([ours, byHand], backlog(SAMPLE_ROWS, Date.now()), ROUNDS.backlog)
  const [fired = []] = await sweepRounds([ours], timers(SAMPLE_ROWS, Date.now() - 1000), ROUNDS.timers)
  const rowMs = median(swept.map(PER_ROW.of))
  const timerMs = median(fired.map(PER_ROW.of))
  const vsBare = compare(PER_ROW, swept, sweptByHand)
  const wiring = readWiring()
  /** Seconds from the time at which the rows are due until all are sent. */
  const drain = (cpuMs: number, aheadMs: number, rowsAt: (due: number) => Item[]): Promise<number> =>
    simulate({ wiring, cpuMs }, async ({ tables, clock, start, until, sent }) => {
      const due = clock.now() + aheadMs
      const rows = rowsAt(due)
      for (const row of rows) tables.table(tables.outboxTable).put(row)
      start('relay', 'sweeper')
      await until(() => sent.length >= rows.length)
      if (sent.some(({ isNew }) => !isNew)) throw new Error('an event was sent twice')
      return (clock.now() - due) / 1000
    })
  say(`a backlog of ${BACKLOG} rows`)
  const minutesAt = async (cpuMs: number): Promise<number> =>
    ((await drain(cpuMs, 0, (now) => backlog(BACKLOG, now))) * (1e7 / BACKLOG)) / 60
  const [minutes, minutesHere] = [await minutesAt(vsBare.value * REFERENCE_MS), await minutesAt(rowMs)]
  say(`${TIMERS} timers`)
  const seconds = await drain(timerMs, 15_000, (due) => timers(TIMERS, due))
  say('timers with groups')
  const grouped = await groupedTimers({ wiring })
  say('150 events a second in one group')
  // Long enough for rows to wait more than two minutes, so that the sweeper meets them too.
  const { othersP99Ms, twice } = await busyGroup({ wiring }, { rate: 150, seconds: 200 })
  return [
    {
      key: 'floodOthersP99Ms',
      label: '150 a second in a group: p99 of other events, ms',
      value: othersP99Ms,
      bound: { atMost: 500 },
    },
    { key: 'floodSentTwice', label: '150 a second: events sent twice', value: twice, bound: { atMost: 0 } },
    { key: 'backlogCpuMs', label: 'CPU for a row of a backlog, ms', value: rowMs },
    { key: 'backlogCpuVsBare', label: 'the same, against its requests by hand', ...vsBare },
    { key: 'timerCpuMs', label: 'CPU for a timer, ms', value: timerMs },
    {
      key: 'backlogMinutes',
      label: 'a backlog of 10 million rows, extrapolated: minutes on the reference core',
      value: minutes,
      bound: { atMost: 45 },
    },
    { key: 'backlogMinutesHere', label: "the same, on this machine's core", value: minutesHere },
    { key: 'timersSeconds', label: '100,000 timers of one second: seconds', value: seconds, bound: { atMost: 60 } },
    ...grouped,
  ]
}

type Sweep = (at: Endpoints, queueUrl: string) => (tableName: string) => Promise<number>
type Endpoints = Parameters<typeof createClients>[1]

const ours: Sweep = (at, queueUrl) => {
  const { dynamo, sqs } = createClients('ours', at)
  const routes = [{ to: createSqsPublisher({ client: sqs, queueUrl }) }]
  return async (tableName) => (await createSweeper({ client: dynamo, tableName, routes, logger: silent })()).relayed
}

const byHand: Sweep = (at, queueUrl) => {
  const clients = createClients('peer', at)
  return (tableName) => sweepByHand({ ...clients, queueUrl, tableName })
}

/** Each side sends these rows with the real SDK, to engines in other processes. */
async function sweepRounds(
  sweeps: readonly Sweep[],
  rows: readonly Item[],
  options: RoundsOptions,
): Promise<Sample[][]> {
  const names = Array.from({ length: sweeps.length * (options.warmUp + options.rounds) }, (_, n) => `round-${n}`)
  const engine = await startEngine(names.map((name) => ({ name, definition: OUTBOX_TABLE, rows })))
  const stub = await startStub()
  const sides = sweeps.map((open) => {
    const sweep = open({ dynamo: engine.endpoint, sqs: stub.endpoint }, stub.queueUrl)
    const work = async (): Promise<void> => {
      const relayed = await sweep(names.shift() ?? '')
      if (relayed !== rows.length) throw new Error(`${relayed} of ${rows.length} rows were relayed`)
    }
    return { prepare: () => work }
  })
  try {
    return await interleave(sides, options)
  } finally {
    stub.stop()
    engine.stop()
  }
}
