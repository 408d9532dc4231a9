import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { unmarshall } from '@aws-sdk/util-dynamodb'
import { type FastForward, startFastForward } from '../../../src/cli/demo/fast-forward.ts'
import type { Route } from '../../../src/destination/destinations.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { createOutbox, type Outbox } from '../../../src/outbox/create-outbox.ts'
import { type RowNames, rowKey } from '../../../src/table/row.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import type { LocalQueueInfo } from '../../../src/testing/sqs/local-queue.ts'

export const silent = { info: () => {}, warn: () => {}, error: () => {} }

/** The options of a pipeline. The events of each source go to a queue with the name of the source. */
export type PipelineOptions = {
  readonly sources: readonly string[]
  /** More destinations, by source. Each gets the URL of the source's queue, and returns another URL. */
  readonly also?: Readonly<Record<string, (url: string) => string>>
}

export type Pipeline = Pick<FastForward, 'include'> & {
  readonly aws: LocalAws
  readonly outbox: Outbox
  readonly queue: (source: string) => LocalQueueInfo & { readonly deadLetterUrl: string }
  /** Sources whose stream records get lost. */
  readonly lost: Set<string>
  /** Returns the ids of the events. */
  readonly write: (...events: readonly NewEvent[]) => Promise<readonly string[]>
  /** The row of an event. */
  readonly row: (names: RowNames) => Promise<Record<string, unknown> | undefined>
  /** The ledger's row of an event and a handler (`consumer/handler`). */
  readonly entry: (names: RowNames, name: string) => Promise<Record<string, unknown> | undefined>
  readonly deadLetters: (source: string) => number
}

/** A local AWS with relay and sweeper, whose clock skips waits. Each source has its own queue, for one test. */
export async function startPipeline({ sources, also = {} }: PipelineOptions): Promise<Pipeline> {
  const aws = await startLocalAws({ setEnv: false, onFunctionError: () => {} })
  const ended = new AbortController()
  const { include } = startFastForward(aws, ended.signal)
  const queues = new Map<string, LocalQueueInfo>()
  const routes: Route[] = []
  for (const source of sources) {
    const queue = await aws.createQueue(source, { deadLetter: true })
    queues.set(source, queue)
    const more = also[source]
    const urls = more === undefined ? [queue.url] : [queue.url, more(queue.url)]
    routes.push({ source, to: urls.map((queueUrl) => createSqsPublisher({ client: aws.sqs, queueUrl })) })
  }
  const lost = new Set<string>()
  const isLost = (pk: string): boolean => [...lost].some((source) => pk.slice(2).startsWith(`${source}/`))
  const faults = (records: readonly { readonly dynamodb: { readonly Keys: object } }[]) =>
    records.filter(({ dynamodb }) => !isLost((dynamodb.Keys as { pk: { S: string } }).pk.S))
  await aws.startRelay({ routes, logger: silent, mapping: { faults: faults as never } })
  aws.startSweeper({ routes, logger: silent })
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock: aws.clock })
  const get = async (TableName: string, pk: string, sk: string) => {
    const Key = { pk: { S: pk }, sk: { S: sk } }
    const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName, Key, ConsistentRead: true }))
    return Item === undefined ? undefined : unmarshall(Item)
  }
  const queue = (source: string) => {
    const found = queues.get(source)
    if (found?.deadLetterUrl === undefined) throw new Error(`no queue for ${source}`)
    return { ...found, deadLetterUrl: found.deadLetterUrl }
  }
  const row = (names: RowNames) => get(aws.outboxTable, rowKey(names).pk, rowKey(names).sk)
  return {
    aws: { ...aws, stop: () => aws.stop().finally(() => ended.abort()) },
    include,
    outbox,
    queue,
    lost,
    write: async (...events) => (await outbox.transact({ events })).events.map(({ id = '' }) => id),
    row,
    entry: async (names, name) => get(aws.ledgerTable, String((await row(names))?.['id']), name),
    deadLetters: (source) => aws.queue(queue(source).deadLetterUrl).depth().visible,
  }
}
