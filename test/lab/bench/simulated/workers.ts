import { createLedger, on, permanentError, retryLater } from '../../../../src/consumer/index.ts'
import { createOutbox } from '../../../../src/index.ts'
import { runWorker } from '../../../../src/worker/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { upTo } from '../../../support/up-to.ts'
import { SOURCE, TYPE } from '../events.ts'
import { silent } from '../steps.ts'
import { createCloud } from './cloud.ts'

type Outcome = 'handled' | 'held' | 'retried'

type Site = {
  readonly write: (group: string, outcome: Outcome) => Promise<unknown>
  readonly sleep: (ms: number) => Promise<void>
  readonly start: () => void
  /** The worker's requests so far, and how long each handled event has waited, in ms. */
  readonly seen: { requests: number; readonly waits: number[] }
}

/** A worker revisits each waiting group once in this time. */
const CYCLE_MS = 5 * MINUTE
/** The virtual time between two healthy events. */
const EVENT_GAP_MS = 7300

/** The latencies decide which statements share a request, so single runs differ by more than 1 %. */
const SEEDS = 20

/** The mean number of requests for each event, while a worker handles a backlog of 50 groups with ten events each. */
export async function healthyWorker(): Promise<number> {
  const handleBacklog = async ({ write, sleep, start, seen }: Site): Promise<number> => {
    for (const n of upTo(500)) await write(`g${n % 50}`, 'handled')
    start()
    while (seen.waits.length < 500) await sleep(10)
    return seen.requests / 500
  }

  let sum = 0
  for (const n of upTo(SEEDS)) sum += await play(handleBacklog, String(n))
  return sum / SEEDS
}

/** One worker beside groups of two events that cannot go on: one idle cycle, and one with an event every 7.3 s. */
export function besideWaitingGroups(
  groups: number,
  why: 'held' | 'retried',
): Promise<{ readonly requestsPerSecond: number; readonly waitMs: number }> {
  return play(async ({ write, sleep, start, seen }) => {
    for (const n of upTo(2 * groups)) await write(`g${n % groups}`, why)
    start()
    await sleep(2 * MINUTE)

    seen.requests = 0
    await sleep(CYCLE_MS)
    const requestsPerSecond = seen.requests / (CYCLE_MS / 1000)

    for (const n of upTo(41)) await write(`other${n}`, 'handled').then(() => sleep(EVENT_GAP_MS))
    while (seen.waits.length < 41) await sleep(10)
    return { requestsPerSecond, waitMs: seen.waits.reduce((sum, ms) => sum + ms) / 41 }
  })
}

async function play<Result>(scenario: (site: Site) => Promise<Result>, seed?: string): Promise<Result> {
  const { clock, scheduler, tables, clients } = createCloud({ queues: [] }, undefined, seed)
  const table = { tableName: tables.outboxTable, clock }
  const outbox = createOutbox({ ...table, client: clients().dynamo, delivery: 'worker' })
  const seen: Site['seen'] = { requests: 0, waits: [] }
  const handler = on(TYPE, 'note', ({ data }) => {
    const { outcome, at } = data as { outcome: Outcome; at: number }
    if (outcome === 'held') throw permanentError('broken')
    if (outcome === 'retried') throw retryLater({ seconds: 3600 })
    seen.waits.push(clock.now() - at)
  })

  const client = clients(() => (seen.requests += 1)).dynamo
  const ledger = createLedger({ client, tableName: tables.ledgerTable, clock })
  const site: Site = {
    seen,
    sleep: (ms) => clock.sleep(ms),
    write: (group, outcome) =>
      outbox.transact({ events: [{ source: SOURCE, type: TYPE, group, data: { outcome, at: clock.now() } }] }),
    start: () =>
      void runWorker({ ...table, client, ledger, name: 'shop', source: SOURCE, handlers: [handler], logger: silent }),
  }

  const results: Result[] = []
  scheduler.in(0, async () => results.push(await scenario(site)))
  await scheduler.run(() => results.length > 0, scheduler.now() + 60 * MINUTE)
  if (results[0] === undefined) throw new Error('the scenario did not end')
  return results[0]
}
