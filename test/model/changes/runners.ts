import { createConsumer } from '../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { outlineOf } from '../../../src/deployment/declaration.ts'
import { declareHandlers } from '../../../src/deployment/declared-types.ts'
import type { ConsumerParameter } from '../../../src/deployment/deployed-names.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { DAY } from '../../support/durations.ts'
import { consume } from '../simulator/consume.ts'
import type { Process } from '../simulator/process.ts'
import { REGION, type Simulator, silent } from '../simulator/simulator.ts'
import { asOnAws } from '../simulator/site.ts'
import type { App } from './app.ts'
import type { Version } from './versions.ts'

/** What runs the handlers: Lambda consumers or workers. */
export type Runners = {
  /** From now on, these versions run side by side. The first one is the one that was deployed last. */
  readonly run: (...versions: readonly Version[]) => void
  /** Stops what would poll while no event arrives, until the next `run`. */
  readonly rest: () => void
  readonly queues: readonly LocalQueue[]
  /** The SSM parameters of the consumers, as their constructs write them. */
  readonly parameters: () => readonly ConsumerParameter[]
}

const QUEUE = { VisibilityTimeout: '180', MessageRetentionPeriod: String((14 * DAY) / 1000) }

function tablesFor({ dynamo }: Simulator, process: Process) {
  const connection = { client: dynamo.clientFor(process), clock: process.clock }
  return { ...connection, ledger: asOnAws(createLedger({ ...connection, tableName: 'ledger' })) }
}

/** One queue and function for each part. Each invocation takes any of the running versions. */
export function openConsumers(simulator: Simulator, app: App): Runners {
  const { sqs, randomAt } = simulator
  const queues: LocalQueue[] = []
  const urls: { readonly queueUrl: string; readonly deadLetterQueueUrl: string }[] = []
  let live: readonly Version[] = []

  const start = (part: number): void => {
    const queue = sqs.create(`q${part}.fifo`, QUEUE)
    const own = { queueUrl: queue.url, deadLetterQueueUrl: sqs.create(`q${part}-dead.fifo`, QUEUE).url }
    queues.push(queue)
    urls.push(own)
    consume(simulator, {
      queue,
      atOnce: () => (live[0]?.parts[part]?.isEnabled ? 2 : 0),
      idlePollMs: 5000,
      consumerOf: (process) => {
        const version = live[Math.floor(randomAt('version', process.name) * live.length)] as Version
        const { clock, ledger } = tablesFor(simulator, process)
        const sender = createSqsQueue({ client: sqs.clientFor(process), ...own })
        const code = app.codeOf(version, part, process)
        const consumer = createConsumer({ ...code, clock, ledger, queue: sender, logger: silent })
        // By `awsRegion`, a consumer tells an event source mapping from a custom poller.
        return ({ Records }, context) =>
          consumer({ Records: Records.map((one) => ({ ...one, awsRegion: REGION })) }, context)
      },
    })
  }

  return {
    queues,
    run: (...versions) => {
      live = versions
      while (queues.length < (versions[0]?.parts.length ?? 0)) start(queues.length)
    },
    rest: () => {},
    parameters: () =>
      urls.map((own, part) => {
        const code = app.codeOf(live[0] as Version, part)
        const name = part === 0 ? code.name : `Part${part}`
        return {
          kind: 'consumer',
          name,
          handler: name,
          ledgerTable: 'ledger',
          ...own,
          ...declareHandlers(outlineOf(code)),
        }
      }),
  }
}

/** One worker for each running version. It is restarted after a crash. */
export function openWorkers(simulator: Simulator, app: App): Runners {
  const { scheduler, spawn, violation } = simulator
  const stops = new Map<Version, AbortController>()
  let startedLast: Version | undefined

  const start = (version: Version, signal: AbortSignal): void => {
    if (signal.aborted) return
    const process = spawn('consumer')
    startedLast = version
    process.onEnd(() => void scheduler.in(3000, () => start(version, signal)))
    const table = { ...tablesFor(simulator, process), tableName: 'outbox', source: 'shop', region: REGION }
    const settings = { signal, logger: silent, leaseSeconds: 30, idleSeconds: 60 }
    runWorker({ ...app.codeOf(version, 0, process), ...table, ...settings }).catch((error) =>
      violation(`a worker must keep polling, but it threw ${String(error)}`),
    )
  }
  const run: Runners['run'] = (...versions) => {
    // The guide asks to restart the new worker if an old one has started after it.
    const staying = startedLast === versions[0] || versions.length > 1 ? versions : []
    for (const [version, stop] of stops) if (!staying.includes(version) && stops.delete(version)) stop.abort()
    for (const version of versions)
      if (!stops.has(version)) start(version, stops.getOrInsert(version, new AbortController()).signal)
  }

  return { queues: [], run, rest: () => run(), parameters: () => [] }
}
