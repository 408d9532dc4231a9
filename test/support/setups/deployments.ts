import { onTestFinished } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { type OutboxSystem, readStatus, type VerifyOptions, verify } from '../../../src/ops/index.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { HOUR, MINUTE } from '../durations.ts'
import { openWiredShop } from './wired-shop.ts'
import { openWiredWorkers } from './wired-workers.ts'

export const RECEIVERS = ['consumer', 'worker'] as const

type Handlers = readonly ReturnType<typeof on>[]

/** What differs between a consumer and a worker. Both are named `shop`. */
type Receiver = {
  readonly clock: { readonly now: () => number }
  readonly system: () => OutboxSystem
  readonly rows: ReturnType<typeof openWiredWorkers>['rows']
  readonly deploy: (handlers: Handlers) => Promise<void>
  readonly write: (event: {
    readonly type?: string
    readonly key?: string
    readonly group?: string
  }) => Promise<unknown>
  /** Lets the time pass. The handlers run at its start and at its end. */
  readonly pass: (ms: number) => Promise<void>
  /** Waits for an operation, which may sleep. */
  readonly wait: <Result>(operation: Promise<Result>) => Promise<Result>
}

function openConsumer(): Receiver {
  const shop = openWiredShop({ consumers: ['shop'] })
  let handlers: readonly string[] = []
  return {
    clock: shop.clock,
    rows: shop.outboxRows,
    system: () => ({ ...shop.system, consumers: shop.system.consumers.map((one) => ({ ...one, handlers })) }),
    deploy: async (next) => {
      shop.skip(1000)
      shop.deploy({ handlers: next })
      handlers = next.map(({ name }) => `shop/${name}`)
    },
    write: shop.write,
    pass: shop.run,
    wait: (operation) => operation,
  }
}

function openWorker(): Receiver {
  const world = openWiredWorkers()
  let handlers: Handlers = []
  let worker: ReturnType<typeof world.start> | undefined
  onTestFinished(() => worker?.stop())
  const restartAfter = async (ms: number): Promise<void> => {
    await worker?.stop()
    await world.clock.advance(ms)
    worker = world.start(handlers)
  }

  return {
    clock: world.clock,
    rows: world.rows,
    // Like the verifier, it does not know the worker's ledger.
    system: () => ({ ...world.system, ledgerTables: [] }),
    deploy: async (next) => {
      handlers = next
      await restartAfter(1000)
      await world.pass(0)
    },
    write: world.write,
    pass: async (ms) => {
      await world.pass(Math.min(ms, 20_000))
      if (ms <= 20_000) return
      // Polling through days would take too long.
      await restartAfter(Math.max(0, ms - 40_000))
      await world.pass(20_000)
    },
    wait: world.answered,
  }
}

/**
 * A consumer or a worker that you can deploy again, with the verifier. An event's key is its number. A run, written as
 * `handler key`, becomes a dead letter while `failing` has it, and is retried while `retrying` has it.
 */
export function openDeployments(kind: (typeof RECEIVERS)[number]) {
  const receiver = kind === 'consumer' ? openConsumer() : openWorker()
  const { clock, system, pass, wait } = receiver
  const done: string[] = []
  const failing = new Set<string>()
  const retrying = new Set<string>()
  const replayable = new Set<string>()
  let written = 0

  const handler = (name: string) => {
    const handle = ({ key }: { readonly key?: string | undefined }): void => {
      if (failing.has(`${name} ${key}`)) throw permanentError('no')
      if (retrying.has(`${name} ${key}`)) throw new Error('down')
      done.push(`${name} ${key}`)
    }
    return on('order.placed', name, handle, { maxAttempts: 100, replayable: replayable.has(name) })
  }
  const write = (group = 'g') => receiver.write({ key: String(++written), group })
  const order = async (group?: string, thenMs = MINUTE): Promise<void> => {
    await write(group)
    await pass(thenMs)
  }
  const runTheVerifier = () => {
    const queueUrls = system().consumers.map(({ queueUrl }) => queueUrl)
    return wait(runVerifier(system(), { until: clock.now() + HOUR, queueUrls }))
  }

  return {
    ...receiver,
    failing,
    retrying,
    /** The next deployment declares these handlers `replayable`. */
    replayable,
    write,
    order,
    deploy: (...names: readonly string[]) => receiver.deploy([...names.map(handler), on('ping', 'ping', () => {})]),
    /** Writes an event of another type, which every version takes. */
    ping: () => receiver.write({ type: 'ping' }),
    /** The keys of the events that a handler has finished, in that order. */
    doneBy: (name: string): number[] =>
      done.flatMap((run) => (run.startsWith(`${name} `) ? Number(run.split(' ')[1]) : [])),
    /** Runs an operation, and then lets the handlers run. */
    act: async <Result>(operation: (system: OutboxSystem) => Promise<Result>): Promise<Result> => {
      const result = await wait(operation(system()))
      await pass(MINUTE)
      return result
    },
    verify: (options: VerifyOptions = {}) => wait(verify(system(), { onEstimate: () => true, ...options })),
    /** Invokes the verifier, and returns the value of the metric behind the alarm `Unverified`. */
    unverified: async (): Promise<number> => (await runTheVerifier()).unaccounted,
    status: async () => {
      const { concerns, notes } = await wait(readStatus(system()))
      return { concerns: concerns.filter(({ kind }) => kind !== 'no-sweeper'), notes }
    },
  }
}
