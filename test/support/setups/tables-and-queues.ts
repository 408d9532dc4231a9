import { type AttributeValue, GetItemCommand, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { unmarshall } from '@aws-sdk/util-dynamodb'
import { sha256 } from '../../../src/event/event.ts'
import type { OutboxSystem } from '../../../src/ops/system.ts'
import type { RowImage } from '../../../src/table/read-row.ts'
import { deadShard, type RowKey, rowKey } from '../../../src/table/row.ts'
import { startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { createQueue } from '../../../src/testing/sqs/local-queue.ts'
import { sendLetter } from '../dead-letters.ts'
import { eventId, type Identity } from '../identity.ts'
import { bodyOf, rowNames, type TestEvent } from './consumer-kit.ts'

/** An outbox with one consumer. No function runs: the test itself adds rows, ledger rows and dead letters. */
export async function startTablesAndQueues() {
  const aws = await startLocalAws({ setEnv: false })
  const { dynamo, sqs, clock, outboxTable, ledgerTable } = aws
  // Operations read a DLQ until a long poll is empty, which takes a real second. A local short poll misses nothing.
  sqs.middlewareStack.add((next) => (request) => {
    if ('WaitTimeSeconds' in request.input) request.input.WaitTimeSeconds = 0
    return next(request)
  })
  const queue = await createQueue(sqs, 'shop', { deadLetter: true })
  const deadLetterQueueUrl = queue.deadLetterUrl ?? ''
  const system: OutboxSystem = {
    dynamo,
    sqs,
    outboxTable,
    consumers: [{ name: 'shop', ledgerTable, queueUrl: queue.url, deadLetterQueueUrl }],
    clock,
  }
  const put = (TableName: string, Item: Record<string, AttributeValue>) =>
    dynamo.send(new PutItemCommand({ TableName, Item }))
  const get = async (TableName: string, { pk, sk }: RowKey) => {
    const Key = { pk: { S: pk }, sk: { S: sk } }
    const { Item } = await dynamo.send(new GetItemCommand({ TableName, Key, ConsistentRead: true }))
    return Item === undefined ? undefined : unmarshall(Item)
  }
  return {
    aws,
    /** The queue, with its dead-letter queue. */
    queue,
    system,
    putRow: (image: RowImage) => put(outboxTable, image as Record<string, AttributeValue>),
    row: (identity: Identity) => get(outboxTable, rowKey(identity)),
    entry: (event: TestEvent, name: string) => get(ledgerTable, { pk: eventId(rowNames(event)), sk: name }),
    /** Adds a dead row to the ledger, and its copy to the dead-letter queue. */
    die: async (event: TestEvent, handler: string, reason: string) => {
      const id = eventId(rowNames(event))
      await put(ledgerTable, {
        pk: { S: id },
        sk: { S: handler },
        status: { S: 'dead' },
        token: { S: 't' },
        failure: { S: reason },
        ...Object.fromEntries(
          Object.entries({
            lease: 1,
            attempts: 8,
            runs: 8,
            changed: 1000,
            due: 1,
            round: 1000,
            expires: 2_000_000_000,
          }).map(([name, value]) => [name, { N: String(value) }]),
        ),
      })
      await sendLetter(sqs, deadLetterQueueUrl, {
        body: bodyOf(event),
        group: event.group ?? id,
        deduplicationId: sha256(`${id} ${handler}`),
        rerun: { round: 2000, handlers: [handler], attempts: 8, reason },
      })
    },
    depths: () => ({ queue: aws.queue(queue.url).depth(), deadLetters: aws.queue(deadLetterQueueUrl).depth() }),
    arrived: () => aws.queue(queue.url).receive(10),
  }
}

export type TablesAndQueues = Awaited<ReturnType<typeof startTablesAndQueues>>

/** A row that became dead because a destination refused it. */
export function deadAs(image: RowImage, failure: string): RowImage {
  return {
    ...image,
    shard: { S: deadShard({ pk: image['pk']?.S ?? '', sk: image['sk']?.S ?? '' }) },
    failure: { S: failure },
  }
}
