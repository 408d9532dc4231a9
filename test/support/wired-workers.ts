import type { SQSClient } from '@aws-sdk/client-sqs'
import type { Event } from '../../src/event/event.ts'
import { type HandlerContext, on } from '../../src/handler/handler.ts'
import { createLedger } from '../../src/ledger/dynamo-ledger.ts'
import type { WorkerOptions } from '../../src/worker/worker.ts'
import { createWire } from './wire.ts'
import { createWorkerKit } from './worker-kit.ts'

export type WiredWorkers = ReturnType<typeof openWiredWorkers>

/** Workers whose requests go through a wire, where a test adds its troubles. The data of an event is its name. */
export function openWiredWorkers() {
  const kit = createWorkerKit()
  const { clock, shared } = kit
  const wire = createWire()
  const ledgerTable = kit.ledger.tableName
  const logs: Record<string, unknown>[] = []
  const log = (message: string, fields = {}): void => void logs.push({ message, ...fields })
  /** The options of one process. */
  const wired = (isAlive?: () => boolean) => {
    const client = wire.tap(shared.client, isAlive)
    const ledger = createLedger({ client, tableName: ledgerTable, clock })
    return { ...shared, client, ledger, logger: { info: log, warn: log, error: log } }
  }
  const row = (name: string) => kit.rows.items().find(({ body }) => body?.S?.includes(`"${name}"`))
  const runs: string[] = []
  /** Lets the time pass, from one sleep to the next, until `holds` returns true. False if it has not within `ms`. */
  const pass = async (ms: number, holds = (): boolean => false): Promise<boolean> => {
    for (const end = clock.now() + ms; ; ) {
      // Each write waits for one turn of the event loop, so that others can share its request.
      for (let sent = -1; sent !== wire.requests.length; ) {
        sent = wire.requests.length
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
  const waiting = (): number => kit.rows.items().filter(({ shard }) => shard?.S?.startsWith('w#')).length

  return {
    ...kit,
    wire,
    wired,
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
      sqs: { send: () => Promise.reject(new Error('no queue')), config: { serviceId: 'SQS' } } as unknown as SQSClient,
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
      const options = { ...wired(() => isAlive), signal: stop.signal, ...more }
      const worker = kit.start(handlers, options as Partial<WorkerOptions>)
      return {
        /** Ends the process at once. */
        kill: (): void => {
          isAlive = false
          worker.kill()
        },
        stop: (): Promise<void> => {
          stop.abort()
          return answered(worker.ended)
        },
      }
    },
  }
}
