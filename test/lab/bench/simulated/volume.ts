import { createSqsPublisher, createSweeper } from '../../../../src/relay/index.ts'
import { OUTBOX_TABLE } from '../../../../src/table/definition.ts'
import { rowKey, waitingShard } from '../../../../src/table/row.ts'
import { createClients } from '../clients.ts'
import { startEngine } from '../engine.ts'
import { type Item, identities, pendingRow } from '../events.ts'
import type { Part } from '../figure.ts'
import { interleave, median, type RoundsOptions } from '../rounds.ts'
import { silent } from '../steps.ts'
import { startStub } from '../stub.ts'
import { busyGroup } from './speed.ts'
import { simulate } from './system.ts'
import { readWiring } from './wiring.ts'

const HOUR = 3_600_000
const TIMERS = 100_000
/** Two whole looks at the index. A longer backlog repeats them. */
const BACKLOG = 64_000
/** Enough rows that the reads which every sweep makes count for little. */
const SAMPLE_ROWS = 16_000
/** Node optimizes the code during the first 50,000 rows. That is half of the timers, but little of a long backlog. */
const ROUNDS = { backlog: { warmUp: 3, rounds: 7 }, timers: { warmUp: 1, rounds: 2 } }

function backlog(count: number, now: number): Item[] {
  return identities(count, 'order').map((identity, n) => pendingRow(identity, now - HOUR + n))
}

/** Timers that are all due in the second from `due` on. */
function timers(count: number, due: number): Item[] {
  return identities(count, 'timer').map((identity, n) => ({
    ...pendingRow(identity, due - HOUR),
    shard: { S: waitingShard(rowKey(identity)) },
    due: { N: String(due + Math.floor((1000 * n) / count)) },
  }))
}

/**
 * Very many rows at once. For backlogs and timers, the CPU of a function is the limit. So this measures the CPU time for a row on this
 * machine, and then simulates the deployed functions with their share of such a core.
 */
export const measureVolume: Part = async (say) => {
  say('CPU time for a row of a backlog, and for a timer')
  const rowMs = await cpuMsPerRow(backlog(SAMPLE_ROWS, Date.now()), ROUNDS.backlog)
  const timerMs = await cpuMsPerRow(timers(SAMPLE_ROWS, Date.now() - 1000), ROUNDS.timers)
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
  const minutes = ((await drain(rowMs, 0, (now) => backlog(BACKLOG, now))) * (1e7 / BACKLOG)) / 60
  say(`${TIMERS} timers`)
  const seconds = await drain(timerMs, 15_000, (due) => timers(TIMERS, due))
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
    { key: 'timerCpuMs', label: 'CPU for a timer, ms', value: timerMs },
    {
      key: 'backlogMinutes',
      label: 'a backlog of 10 million rows, extrapolated: minutes',
      value: minutes,
      bound: { atMost: 45 },
    },
    { key: 'timersSeconds', label: '100,000 timers of one second: seconds', value: seconds, bound: { atMost: 60 } },
  ]
}

/** The sweeper sends these rows with the real SDK, to engines in other processes. */
async function cpuMsPerRow(rows: readonly Item[], options: RoundsOptions): Promise<number> {
  const names = Array.from({ length: options.warmUp + options.rounds }, (_, n) => `round-${n}`)
  const engine = await startEngine(names.map((name) => ({ name, definition: OUTBOX_TABLE, rows })))
  const stub = await startStub()
  const { dynamo, sqs } = createClients('ours', { dynamo: engine.endpoint, sqs: stub.endpoint })
  const routes = [{ to: createSqsPublisher({ client: sqs, queueUrl: stub.queueUrl }) }]
  const sweep = async (): Promise<void> => {
    const { relayed } = await createSweeper({
      client: dynamo,
      tableName: names.shift() ?? '',
      routes,
      logger: silent,
    })()
    if (relayed !== rows.length) throw new Error(`${relayed} of ${rows.length} rows were relayed`)
  }
  try {
    const [samples = []] = await interleave([{ prepare: () => sweep }], options)
    return (1000 * median(samples.map(({ cpu }) => cpu))) / rows.length
  } finally {
    stub.stop()
    engine.stop()
  }
}
