import type { PublishBatchCommand } from '@aws-sdk/client-sns'
import { omitUndefined } from '../../../../src/base/members.ts'
import { createConsumer } from '../../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../../src/consumer/sqs-queue.ts'
import {
  type DestinationSetting,
  optionalNumber,
  requiredVariable,
  VARIABLES,
} from '../../../../src/deployment/settings.ts'
import { createSnsPublisher } from '../../../../src/destination/publishers/sns-publisher.ts'
import { createLedger } from '../../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../../src/outbox/create-outbox.ts'
import { createRelay, createSqsHints, createSqsPublisher, type RelayOptions } from '../../../../src/relay/index.ts'
import { createTableInput, LEDGER_TABLE, OUTBOX_TABLE } from '../../../../src/table/definition.ts'
import type { LocalQueue } from '../../../../src/testing/sqs/local-queue.ts'
import { consume } from '../../simulator/consume.ts'
import type { Item, Table } from '../../simulator/dynamo.ts'
import type { Process } from '../../simulator/process.ts'
import { type Simulator, silent } from '../../simulator/simulator.ts'
import { type ConsumerResources, createProvisioner, type Provisioned } from './provision.ts'
import { type Senders, startStream, startSweeper } from './relays.ts'
import {
  applyChange,
  type Change,
  optionsOf as codeOf,
  createRollout,
  type DeployedConsumer,
  type Stack,
  typesOf,
} from './stack.ts'

const RETENTION_SECONDS = 1_209_600
const IDLE_POLL_MS = 20_000

export type Region = ReturnType<typeof openRegion>

/**
 * Runs a stack on a simulator. Each function gets its settings from a synthesis of the real constructs. Regions on one
 * simulator need different names for their tables and consumers' ids.
 */
export function openRegion(simulator: Simulator, region: string, first: Stack) {
  const { dynamo, sqs } = simulator
  const { stack, versionOf, begin } = createRollout(simulator, first)
  /** When each table was created. */
  const tables = new Map(['outbox', 'ledger', 'data'].map((name) => [name, simulator.scheduler.now()]))
  const streams = new Set<string>()
  const consumers = new Map<string, Pick<ConsumerResources, 'queue' | 'deadLetters'>>()
  const versions = new Map<Stack, Provisioned>()
  const counts = new Map<string, number>()
  const telemetry = { count: (metric: string, n = 1) => void counts.set(metric, (counts.get(metric) ?? 0) + n) }

  const table = (name: string, kind: 'outbox' | 'ledger' = 'ledger', items: readonly Item[] = []): Table => {
    if (!tables.has(name)) {
      dynamo.createTable(createTableInput(name, kind === 'outbox' ? OUTBOX_TABLE : LEDGER_TABLE))
      tables.set(name, simulator.scheduler.now())
    }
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
  const provision = createProvisioner(region, { queue, table })
  const provisioned = (version: Stack): Provisioned => versions.get(version) as Provisioned
  const tableFor = (process: Process, tableName: string) => ({
    client: dynamo.clientFor(process),
    clock: process.clock,
    tableName,
  })
  const outboxFor = (process: Process, { outboxTable }: Stack = versionOf('producer')) =>
    createOutbox({ ...tableFor(process, outboxTable), region })

  const handOvers = queue(`hand-overs-${region}.fifo`)
  const wakeUps = queue(`wake-ups-${region}`)
  const publishTo =
    (topic: string) =>
    async ({ input }: PublishBatchCommand) => {
      const { PublishBatchRequestEntries: entries = [] } = input
      for (const id of consumers.keys()) {
        const version = versionOf(`subscription ${id}`)
        const subscriber = version.consumers[id]
        if (subscriber?.topic !== topic) continue
        for (const { Message = '', MessageGroupId = '', MessageDeduplicationId = '' } of entries)
          if (typesOf(subscriber).includes(JSON.parse(Message).type))
            provisioned(version).consumers[id]?.queue.accept({
              MessageBody: Message,
              MessageGroupId,
              MessageDeduplicationId,
            })
      }
      return { Successful: entries.map(({ Id }) => ({ Id })) }
    }
  const optionsOf = (process: Process, version: Stack): RelayOptions => {
    const client = sqs.clientFor(process)
    const { routes, tableName, ...settings } = provisioned(version).relay
    const connect = ({ name, queueUrl, topicArn = '' }: DestinationSetting) =>
      queueUrl === undefined
        ? createSnsPublisher({ client: { send: publishTo(name) } as never, name, topicArn })
        : createSqsPublisher({ client, name, queueUrl })
    // A destination that several routes name is one publisher.
    const destinations = new Map(routes.flatMap(({ to }) => to).map((one) => [one.name, one]))
    const publishers = Array.from(destinations.values(), connect)
    const connected = routes.map(({ to, ...selection }) => ({
      ...selection,
      to: publishers.filter(({ name }) => to.some((one) => one.name === name)),
    }))
    return {
      ...tableFor(process, tableName),
      ...settings,
      routes: [...connected, ...(version.routes?.(process) ?? [])],
      hints: createSqsHints({ client, handOverQueueUrl: handOvers.url, wakeUpQueueUrl: wakeUps.url }),
      logger: silent,
      telemetry,
      region,
    }
  }
  const senders: Senders = { region, versionOf, optionsOf }
  for (const hints of [handOvers, wakeUps])
    consume(simulator, {
      role: 'relay',
      queue: hints,
      functionMs: 120_000,
      idlePollMs: IDLE_POLL_MS,
      atOnce: () => (versionOf('relay').hasRelay === false ? 0 : 10),
      consumerOf: (process) => createRelay(optionsOf(process, versionOf('relay'))),
    })

  const startConsumer = (id: string, source: LocalQueue, created: Stack): void => {
    const mappedIn = (version: Stack): ConsumerResources | undefined => {
      const resources = provisioned(version).consumers[id]
      return resources?.queue === source ? resources : undefined
    }
    let latest = created
    consume(simulator, {
      queue: source,
      idlePollMs: IDLE_POLL_MS,
      atOnce: () => (mappedIn(versionOf(`mapping ${id}`))?.isEnabled ? 3 : 0),
      consumerOf: (process) => {
        const version = versionOf(`function ${id}`)
        // CloudFormation creates a function before its mapping, and deletes it afterwards.
        if (mappedIn(version) !== undefined) latest = version
        const { environment } = mappedIn(latest) as ConsumerResources
        const keepDays = optionalNumber(environment, VARIABLES.ledgerKeepDays)
        const outboxTable = environment[VARIABLES.outboxTable]
        return createConsumer({
          clock: process.clock,
          logger: silent,
          telemetry,
          ...codeOf(latest.consumers[id] as DeployedConsumer),
          ledger: createLedger({
            ...tableFor(process, requiredVariable(environment, VARIABLES.ledgerTable)),
            ...omitUndefined({ keepDays }),
          }),
          ...(outboxTable && { outbox: createOutbox({ ...tableFor(process, outboxTable), region }) }),
          queue: createSqsQueue({
            client: sqs.clientFor(process),
            queueUrl: requiredVariable(environment, VARIABLES.queueUrl),
            deadLetterQueueUrl: requiredVariable(environment, VARIABLES.deadLetterQueueUrl),
          }),
        })
      },
    })
  }
  const createResources = (version: Stack): void => {
    const { outboxTable } = version
    table(outboxTable, 'outbox')
    if (!streams.has(outboxTable)) startStream(simulator, outboxTable, senders)
    streams.add(outboxTable)
    versions.set(version, provision(version))
    for (const [id, { queue: source, deadLetters }] of Object.entries(provisioned(version).consumers)) {
      if (consumers.get(id)?.queue !== source) startConsumer(id, source, version)
      consumers.set(id, { queue: source, deadLetters })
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
    /** The newest queues of a consumer, also after it was removed. */
    queuesOf,
    /** When a table was created, in epoch milliseconds. */
    createdAt: (name: string): number | undefined => tables.get(name),
    outboxFor,
    /** The metrics of relay, sweeper and consumers. */
    counts,
    catchUpSweeper: startSweeper(simulator, senders),
    /** Starts a deployment, and returns how long it takes. */
    beginDeployment: (change: Change, overlapMs: number): number => {
      const next = applyChange(stack(), change)
      createResources(next)
      return begin(next, overlapMs)
    },
    /** The SSM parameters of the last deployment. */
    parameters: (): Provisioned['parameters'] => provisioned(stack()).parameters,
    /** Deletes the items whose TTL has passed. */
    expire: (): void => {
      for (const one of Array.from(tables.keys(), dynamo.table))
        for (const { pk, sk, expires } of one.items())
          if (Number(expires?.N) * 1000 <= simulator.scheduler.now()) one.delete(pk?.S ?? '', sk?.S)
    },
  }
}
