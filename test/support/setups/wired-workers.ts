import type { SQSClient } from '@aws-sdk/client-sqs'
import { expect } from 'vitest'
import type { MetricKey } from '../../../src/base/telemetry.ts'
import type { Event, NewEvent } from '../../../src/event/event.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { runWorker, type WorkerOptions } from '../../../src/worker/worker.ts'
import { createWire } from '../faults/wire.ts'
import { REGION } from '../outbox-rows.ts'
import { fastClient } from '../services/fast-client.ts'

export const LEASE_MS = 60_000

export type WiredWorkers = ReturnType<typeof openWiredWorkers>

/**
 * Workers with the fake DynamoDB, and a clock that only moves when told. Their requests go through a wire, where a test
 * adds its faults. `row`, `isDead` and `runs` take the data of an event for its name.
 */
export function openWiredWorkers() {
  const clock = createManualClock()
  const fake = createFakeDynamo({ clock })
  const { outboxTable, ledgerTable } = fake
  const rows = fake.table(outboxTable)
  let executed = 0
  const execute: typeof fake.execute = (...request) => {
    executed += 1
    return fake.execute(...request)
  }
  const direct = fastClient({ ...fake, execute })
  const outbox = createOutbox({ client: direct, tableName: outboxTable, region: REGION, delivery: 'worker', clock })
  const wire = createWire()
  const counts = new Map<MetricKey, number>()
  const logs: Record<string, unknown>[] = []
  const log = (message: string, fields = {}): void => void logs.push({ message, ...fields })
  const optionsWith = (client: typeof direct) => ({
    client,
    tableName: outboxTable,
    source: 'shop',
    ledger: createLedger({ client, tableName: ledgerTable, clock }),
    clock,
    logger: { info: log, warn: log, error: log },
    telemetry: { count: (metric: MetricKey, value = 1) => void counts.set(metric, (counts.get(metric) ?? 0) + value) },
  })
  const shared = optionsWith(direct)
  const wired = (isAlive?: () => boolean) => optionsWith(wire.tap(direct, isAlive))
  const row = (name: string) => rows.items().find(({ body }) => body?.S?.includes(`"${name}"`))
  const runs: string[] = []
  const requestsSoFar = (): number => executed + wire.requests.length
  /** Lets the time pass, from one sleep to the next, until `holds` returns true. False if it has not within `ms`. */
  const pass = async (ms: number, holds = (): boolean => false): Promise<boolean> => {
    for (const end = clock.now() + ms; ;) {
      // Each write waits for one turn of the event loop, so that others can share its request.
      for (let sent = -1; sent !== requestsSoFar();) {
        sent = requestsSoFar()
        for (let turn = 0; turn < 3; turn += 1) await new Promise((resolve) => setImmediate(resolve))
      }
      if (holds() || clock.now() >= end) return holds()
      await clock.advance(Math.min(end, clock.nextWake() ?? end) - clock.now())
    }
  }
  const until = async (holds: () => boolean, ms = 3_600_000): Promise<void> => {
    if (!(await pass(ms, holds))) throw new Error(`it did not hold within ${ms} ms`)
  }
  const answered = async <T>(answer: Promise<T>): Promise<T> => {
    let isOver = false
    answer.finally(() => (isOver = true)).catch(() => {})
    await until(() => isOver)
    return answer
  }
  const waiting = (): number => rows.items().filter(({ shard }) => shard?.S?.startsWith('w#')).length

  return {
    clock,
    outbox,
    ledger: shared.ledger,
    counts,
    rows,
    entries: fake.table(ledgerTable),
    write: (...events: readonly Partial<NewEvent>[]) =>
      outbox.transact({
        events: events.map((event) => ({ source: 'shop', type: 'order.placed', data: {}, ...event })),
      }),
    wire,
    /** The options of one process. */
    wired,
    /** Options for a claimer that stands for a process of the worker, with claims that a test ends. It owns no source. */
    besideWorker: () => {
      const options = wired()
      const swapWorkerName = async () => ({ status: 'stored', previous: undefined }) as const
      return { ...options, ledger: { ...options.ledger, swapWorkerName } }
    },
    /** The options of `wired`, without the wire. */
    shared,
    logs,
    row,
    /** The runs that have begun, as `handler event`. */
    runs,
    pass,
    until,
    answered,
    waiting,
    /** Waits until no row waits for a worker. */
    drain: (ms?: number): Promise<void> => until(() => waiting() === 0, ms),
    isDead: (name: string): boolean => row(name)?.['shard']?.S?.startsWith('d#') === true,
    system: {
      dynamo: shared.client,
      sqs: {
        send: async () => expect.fail('workers have no queue'),
        config: { serviceId: 'SQS' },
      } as unknown as SQSClient,
      outboxTable: shared.tableName,
      consumers: [],
      ledgerTables: [ledgerTable],
      workerSources: ['shop'],
      clock,
    },
    handler: (
      name: string,
      act: (event: Event, ctx: HandlerContext) => unknown = () => {},
      options?: Parameters<typeof on>[3],
    ) =>
      on(
        'order.placed',
        name,
        async (event, ctx) => {
          runs.push(`${name} ${event.data}`)
          await act(event, ctx)
        },
        options,
      ),
    start: (handlers: WorkerOptions['handlers'], more: Partial<WorkerOptions> = {}) => {
      let isAlive = true
      const stop = new AbortController()
      const options = { ...wired(() => isAlive), name: 'shop', handlers, signal: stop.signal, ...more }
      const sleep: typeof clock.sleep = async (ms, signal) => {
        await clock.sleep(ms, signal)
        if (!isAlive) await new Promise(() => {})
      }
      const ended = runWorker({ ...options, clock: { ...options.clock, sleep } } as WorkerOptions)
      return {
        ended,
        /** Ends the process at once: it sends no more requests, and none of its timers fires. */
        kill: (): void => {
          isAlive = false
        },
        stop: (): Promise<void> => {
          stop.abort()
          return answered(ended)
        },
      }
    },
  }
}
