import type { MetricKey } from '../../src/base/telemetry.ts'
import type { NewEvent } from '../../src/event/event.ts'
import { createLedger } from '../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../src/outbox/create-outbox.ts'
import { createManualClock } from '../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../src/testing/dynamodb/fake-dynamo.ts'
import { runWorker, type WorkerOptions } from '../../src/worker/worker.ts'
import { fastClient } from './fast-client.ts'
import { REGION } from './outbox-rows.ts'

export const LEASE_MS = 60_000

/** Workers with the fake DynamoDB, and with a clock that only moves when told. */
export function createWorkerKit() {
  const clock = createManualClock()
  const fake = createFakeDynamo({ clock })
  const { outboxTable, ledgerTable } = fake
  const client = fastClient(fake)
  const outbox = createOutbox({ client, tableName: outboxTable, region: REGION, delivery: 'worker', clock })
  const ledger = createLedger({ client, tableName: ledgerTable, clock })
  const counts = new Map<MetricKey, number>()
  const silent = (): void => {}
  const shared = {
    client,
    tableName: outboxTable,
    source: 'shop',
    ledger,
    clock,
    logger: { info: silent, warn: silent, error: silent },
    telemetry: { count: (metric: MetricKey, value = 1) => void counts.set(metric, (counts.get(metric) ?? 0) + value) },
  }
  /** Moves the clock in small steps until `holds` returns true. Fails after `limitMs` of the clock. */
  const until = async (holds: () => boolean, limitMs = 3_600_000): Promise<void> => {
    for (const end = clock.now() + limitMs; !holds(); await clock.advance(50)) {
      if (clock.now() >= end) throw new Error(`it did not hold within ${limitMs} ms`)
      // Each write waits for one turn of the event loop, so that others can share its request.
      for (let turn = 0; turn < 4; turn++) await new Promise((resolve) => setImmediate(resolve))
    }
  }
  return {
    clock,
    ledger,
    counts,
    shared,
    until,
    rows: fake.table(outboxTable),
    entries: fake.table(ledgerTable),
    write: (...events: readonly Partial<NewEvent>[]) =>
      outbox.transact({
        events: events.map((event) => ({ source: 'shop', type: 'order.placed', data: {}, ...event })),
      }),
    start: (handlers: WorkerOptions['handlers'], more: Partial<WorkerOptions> = {}) => {
      const stop = new AbortController()
      let isAlive = true
      const sleep: typeof clock.sleep = async (ms, signal) => {
        await clock.sleep(ms, signal)
        if (!isAlive) await new Promise(() => {})
      }
      const options = { ...shared, name: 'shop', handlers, signal: stop.signal, ...more }
      const ended = runWorker({ ...options, clock: { ...options.clock, sleep } } as WorkerOptions)
      return {
        /** From now on, no timer of this worker fires. */
        kill: (): void => {
          isAlive = false
        },
        ended,
        stop: async (): Promise<void> => {
          stop.abort()
          let isOver = false
          void ended.finally(() => (isOver = true))
          await until(() => isOver)
        },
      }
    },
  }
}

export type WorkerKit = ReturnType<typeof createWorkerKit>
