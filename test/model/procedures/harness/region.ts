import { createConsumer } from '../../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../../src/consumer/sqs-queue.ts'
import { deriveRoutes, outlineOf } from '../../../../src/deployment/declaration.ts'
import { createLedger } from '../../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../../src/outbox/transact/create-outbox.ts'
import { createRelay, createSqsHints, createSqsPublisher, type RelayOptions } from '../../../../src/relay/index.ts'
import { createTableInput, LEDGER_TABLE, OUTBOX_TABLE } from '../../../../src/table/definition.ts'
import type { LocalQueue } from '../../../../src/testing/sqs/local-queue.ts'
import { consume } from '../../stage/consume.ts'
import type { Item, Table } from '../../stage/dynamo.ts'
import type { Process } from '../../stage/process.ts'
import { type Stage, silent } from '../../stage/stage.ts'
import { type Senders, startStream, startSweeper } from './relays.ts'
import { applyChange, type Change, createRollout, type DeployedConsumer, declarationOf, type Stack } from './stack.ts'

const RETENTION_SECONDS = 1_209_600
const IDLE_POLL_MS = 20_000

export type Region = ReturnType<typeof openRegion>

/** Runs a stack on a stage. Regions on one stage need different names for their tables and consumers' ids. */
export function openRegion(stage: Stage, region: string, first: Stack) {
  const { dynamo, sqs } = stage
  const { stack, versionOf, begin } = createRollout(stage, first)
  const tables = new Set(['outbox', 'ledger', 'data'])
  const streams = new Set<string>()
  const consumers = new Map<string, { readonly queue: LocalQueue; readonly deadLetters: LocalQueue }>()
  const counts = new Map<string, number>()
  const telemetry = { count: (metric: string, n = 1) => void counts.set(metric, (counts.get(metric) ?? 0) + n) }

  const table = (name: string, kind: 'outbox' | 'ledger' = 'ledger', items: readonly Item[] = []): Table => {
    if (!tables.has(name)) dynamo.createTable(createTableInput(name, kind === 'outbox' ? OUTBOX_TABLE : LEDGER_TABLE))
    tables.add(name)
    for (const item of items) dynamo.table(name).put(item)
    return dynamo.table(name)
  }
  const queue = (name: string): LocalQueue =>
    sqs.queues().find((one) => one.name === name) ??
    sqs.create(name, { VisibilityTimeout: '180', MessageRetentionPeriod: String(RETENTION_SECONDS) })
  const queuesOf = (id: string) => {
    const found = consumers.get(id)
    if (found === undefined) throw new Error(`The consumer ${id} was never deployed`)
    return found
  }
  const urlsOf = (id: string) => ({
    queueUrl: queuesOf(id).queue.url,
    deadLetterQueueUrl: queuesOf(id).deadLetters.url,
  })
  const tableFor = (process: Process, tableName: string) => ({
    client: dynamo.clientFor(process),
    clock: process.clock,
    tableName,
  })
  const outboxFor = (process: Process, { outboxTable }: Stack = versionOf('producer')) =>
    createOutbox({ ...tableFor(process, outboxTable), region })

  const handOvers = queue(`hand-overs-${region}.fifo`)
  const wakeUps = queue(`wake-ups-${region}`)
  const optionsOf = (process: Process, version: Stack): RelayOptions => {
    const client = sqs.clientFor(process)
    const derived = Object.entries(version.consumers).flatMap(([id, { route, ...consumer }]) => {
      if (route === false) return []
      const to = createSqsPublisher({ client, queueUrl: urlsOf(id).queueUrl })
      return consumer.isDeclared === false ? [{ ...route, to: [to] }] : deriveRoutes(outlineOf(consumer), to, route)
    })
    return {
      ...tableFor(process, version.outboxTable),
      routes: [...derived, ...(version.routes?.(process) ?? [])],
      hints: createSqsHints({ client, handOverQueueUrl: handOvers.url, wakeUpQueueUrl: wakeUps.url }),
      takeOverRegions: version.takeOverRegions ?? [],
      logger: silent,
      telemetry,
      region,
    }
  }
  const senders: Senders = { region, versionOf, optionsOf }
  for (const hints of [handOvers, wakeUps])
    consume(stage, {
      role: 'relay',
      queue: hints,
      functionMs: 120_000,
      idlePollMs: IDLE_POLL_MS,
      atOnce: () => (versionOf('relay').hasRelay === false ? 0 : 10),
      consumerOf: (process) => createRelay(optionsOf(process, versionOf('relay'))),
    })

  const startConsumer = (id: string, created: DeployedConsumer): void => {
    const ending = created.fifo === false ? '' : '.fifo'
    consumers.set(id, { queue: queue(`${id}${ending}`), deadLetters: queue(`${id}-dead${ending}`) })
    let latest = created
    consume(stage, {
      queue: queuesOf(id).queue,
      idlePollMs: IDLE_POLL_MS,
      atOnce: () => {
        const mapped = versionOf(`mapping ${id}`).consumers[id]
        return mapped === undefined || mapped.isEnabled === false ? 0 : 3
      },
      consumerOf: (process) => {
        const version = versionOf(`function ${id}`)
        // CloudFormation creates a function before its mapping, and deletes it afterwards.
        latest = version.consumers[id] ?? latest
        const { ledgerTable, fifo: _f, isEnabled: _e, isDeclared: _d, route: _r, ...options } = latest
        return createConsumer({
          clock: process.clock,
          logger: silent,
          telemetry,
          retentionSeconds: RETENTION_SECONDS,
          ...options,
          ledger: createLedger(tableFor(process, ledgerTable ?? `${id}-ledger`)),
          outbox: outboxFor(process, version),
          queue: createSqsQueue({ client: sqs.clientFor(process), ...urlsOf(id) }),
        })
      },
    })
  }
  const createResources = ({ outboxTable, consumers: wanted }: Stack): void => {
    table(outboxTable, 'outbox')
    if (!streams.has(outboxTable)) startStream(stage, outboxTable, senders)
    streams.add(outboxTable)
    for (const [id, consumer] of Object.entries(wanted)) {
      table(consumer.ledgerTable ?? `${id}-ledger`)
      if (!consumers.has(id)) startConsumer(id, consumer)
    }
  }
  createResources(first)

  return {
    region,
    stack,
    versionOf,
    /** Returns a table, and creates it if necessary. Pass `items` to restore a backup into it. */
    table,
    /** Returns a queue, and creates it if necessary. */
    queue,
    queuesOf,
    outboxFor,
    /** The metrics of relay, sweeper and consumers. */
    counts,
    catchUpSweeper: startSweeper(stage, senders),
    /** Starts a deployment, and returns how long it takes. */
    beginDeployment: (change: Change, overlapMs: number): number => {
      const next = applyChange(stack(), change)
      createResources(next)
      return begin(next, overlapMs)
    },
    /** The SSM parameters, by their paths. */
    parameters: (): Record<string, object> => {
      const { outboxTable, consumers: deployed } = stack()
      const entries = Object.entries(deployed)
      const queues = entries.flatMap(([id, { route }]) => (route === false ? [] : [urlsOf(id).queueUrl]))
      const described = entries.map(([id, one]) => {
        const names = { handler: id, outboxTable, ledgerTable: one.ledgerTable ?? `${id}-ledger`, ...urlsOf(id) }
        return [`Shop/${id}`, { kind: 'consumer', ...names, ...declarationOf(id, one) }]
      })
      const outbox = { kind: 'outbox', outboxTable, relay: 'relay', sweeper: 'sweeper', queues }
      return { 'Shop/Outbox': outbox, ...Object.fromEntries(described) }
    },
    /** Deletes the items whose TTL has passed. */
    expire: (): void => {
      for (const one of Array.from(tables, dynamo.table))
        for (const { pk, sk, expires } of one.items())
          if (Number(expires?.N) * 1000 <= stage.scheduler.now()) one.delete(pk?.S ?? '', sk?.S)
    },
  }
}
