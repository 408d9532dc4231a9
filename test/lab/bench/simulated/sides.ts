import { TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
import { isGauge, type MetricKey, silentTelemetry } from '../../../../src/base/telemetry.ts'
import * as current from '../../../../src/consumer/index.ts'
import { NO_METRICS_VARIABLE, VARIABLES } from '../../../../src/deployment/settings.ts'
import { createOutbox, type NewEvent } from '../../../../src/index.ts'
import { createRelay, createSqsHints, createSqsPublisher, createSweeper } from '../../../../src/relay/index.ts'
import type { StreamEvent } from '../../../../src/testing/index.ts'
import type { Clients } from '../clients.ts'
import { TYPE } from '../events.ts'
import { orderOf, powertoolsConsumer, relayByHand } from '../peers.ts'
import { silent } from '../steps.ts'
import type { Cloud } from './cloud.ts'
import { TABLES } from './dynamo.ts'
import type { Handler } from './lambda.ts'
import { consumerQueues, type Mapping, type Role, type Wiring } from './wiring.ts'

/** The code of one solution. */
export type Side = {
  readonly table: string
  readonly mappings: readonly Mapping[]
  /** The custom metrics that it has reported. Each costs money. */
  readonly metrics: ReadonlySet<MetricKey>
  /** Starts a process that writes events, each transaction with an item of its own. */
  readonly writer: () => (events: readonly NewEvent[]) => Promise<unknown>
  readonly start: (role: Role, clients: Clients, queue?: string) => Handler
}

/** `handler` tells the handlers of all consumers apart. */
type Handle = (event: { readonly data: unknown }, handler: string) => Promise<void>

export type ConsumerSetup = {
  /** Each handler writes an item with `ctx.commit`. */
  readonly commits?: boolean
  /** How many handlers each consumer has. Default: 1. */
  readonly handlers?: number
  /** Finished groups wait for the end of their batch, as with a queue that cannot delete. */
  readonly waitsForBatch?: boolean
  /** The consumer's functions of a released version. Default: those of this checkout. */
  readonly api?: typeof current
  /** While this returns true, the first handler makes a dead letter of its event. */
  readonly isBroken?: () => boolean
}

export function ourSide(cloud: Cloud, { functions, mappings }: Wiring, handle: Handle, setup: ConsumerSetup): Side {
  const { clock } = cloud
  const { createConsumer, createLedger, createSqsQueue, on, permanentError } = setup.api ?? current
  const { outboxTable: tableName, ledgerTable } = cloud.tables
  const urlOf = (role: Role, variable: string): string | undefined => {
    const name = functions[role].variables[variable]
    return name && cloud.queue(name).url
  }
  const queues = consumerQueues({ mappings })
  const metrics = new Set<MetricKey>()
  const count = (metric: MetricKey, value = 1): void => {
    if (value > 0 || isGauge(metric)) metrics.add(metric)
  }
  const handlersOf = (consumer: string) =>
    Array.from({ length: setup.handlers ?? 1 }, (_, n) =>
      on(TYPE, `note${n || ''}`, async (event, ctx) => {
        if (n === 0 && setup.isBroken?.()) throw permanentError('broken')
        await handle(event, `${consumer} ${n}`)
        if (setup.commits) await ctx.commit([orderOf(clock.id())])
      }),
    )
  const nameOf = (queue: string): string => `shop${queues.indexOf(queue) || ''}`
  return {
    table: tableName,
    mappings,
    metrics,
    writer: () => {
      // With the same clock object, writers would take turns as if they were one process.
      const outbox = createOutbox({ client: cloud.clients().dynamo, tableName, clock: { ...clock } })
      return (events) => outbox.transact({ writes: [orderOf(clock.id())], events })
    },
    start: (role, { dynamo: client, sqs }, own = '') => {
      if (role === 'consumer') {
        const whole = createSqsQueue({
          client: sqs,
          queueUrl: cloud.queue(own).url,
          deadLetterQueueUrl: urlOf(role, VARIABLES.deadLetterQueueUrl) ?? '',
        })
        const ledger = createLedger({ client, tableName: ledgerTable, clock })
        const { deleteMessages: _, ...waiting } = whole
        const [name, queue] = [nameOf(own), setup.waitsForBatch ? waiting : whole]
        return createConsumer({ name, handlers: handlersOf(name), queue, ledger, clock, logger: silent })
      }
      const hints = createSqsHints({
        client: sqs,
        handOverQueueUrl: urlOf(role, VARIABLES.handOverQueueUrl),
        wakeUpQueueUrl: urlOf(role, VARIABLES.wakeUpQueueUrl),
      })
      const routes = [
        {
          to: queues.map((queue) =>
            createSqsPublisher({ client: sqs, queueUrl: cloud.queue(queue).url, name: nameOf(queue) }),
          ),
        },
      ]
      const telemetry = functions[role].variables[NO_METRICS_VARIABLE] === 'true' ? silentTelemetry : { count }
      const options = { client, tableName, routes, hints, clock, logger: silent, telemetry }
      return role === 'relay' ? createRelay(options) : createSweeper(options)
    },
  }
}

/** A relay that marks nothing, and Powertools in the consumer. It has no numbers, no timers and no sweeper. */
export function peerSide(cloud: Cloud, { mappings }: Wiring, handle: Handle): Side {
  const { clock } = cloud
  const queueUrls = consumerQueues({ mappings }).map((name) => cloud.queue(name).url)
  const putOf = (event: NewEvent) => {
    const id = clock.id()
    const pk = event.group === undefined ? id : `${event.source}/${event.group}`
    return {
      Put: {
        TableName: TABLES.peer,
        Item: { pk: { S: pk }, sk: { S: id }, body: { S: JSON.stringify({ id, ...event }) } },
      },
    }
  }
  return {
    table: TABLES.peer,
    mappings: mappings
      .filter(({ role, queue }) => role === 'consumer' || queue === undefined)
      .map((mapping) => ({ ...mapping, filters: [] })),
    metrics: new Set(),
    writer: () => (events) =>
      cloud
        .clients()
        .dynamo.send(new TransactWriteItemsCommand({ TransactItems: [orderOf(clock.id()), ...events.map(putOf)] })),
    start: (role, clients) =>
      role === 'consumer'
        ? powertoolsConsumer(clients.dynamo, TABLES.idempotency, (event) => handle(event, 'peer'))
        : ({ Records }: StreamEvent) =>
            Promise.all(
              queueUrls.map((queueUrl) =>
                relayByHand({ ...clients, queueUrl, tableName: TABLES.peer }, Records, 'none'),
              ),
            ),
  }
}
