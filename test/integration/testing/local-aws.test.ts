import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { ReceiveMessageCommand, SendMessageCommand } from '@aws-sdk/client-sqs'
import { DynamoDBDocumentClient, GetCommand } from '@aws-sdk/lib-dynamodb'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { on } from '../../../src/handler/define/handler.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { startDynamoEngine } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import type { SqsEvent } from '../../../src/testing/lambda-events.ts'
import type { LocalQueueInfo } from '../../../src/testing/sqs/local-queue.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { proves } from '../../support/project/cases.ts'
import { silent } from '../../support/setups/pipeline.ts'

let aws: LocalAws
beforeAll(async () => {
  aws = await startLocalAws({ speed: 100, onFunctionError: () => {} })
})
afterAll(() => aws.stop())

const putRow = (pk: string) =>
  aws.dynamo.send(new PutItemCommand({ TableName: aws.outboxTable, Item: { pk: { S: pk }, sk: { S: '-' } } }))
const send = ({ url: QueueUrl }: LocalQueueInfo, MessageBody: string) =>
  aws.sqs.send(
    new SendMessageCommand({ QueueUrl, MessageBody, MessageGroupId: 'g', MessageDeduplicationId: aws.clock.id() }),
  )
const failing = () => {
  throw new Error('no')
}

describe('the local AWS emulation', () => {
  it('waits in `idle()` until the outbox rows written by handlers are delivered too', async () => {
    const queue = await aws.createQueue('flow')
    const received: string[] = []
    await aws.connectStream({
      handler: async ({ Records }) => {
        for (const { dynamodb } of Records) await send(queue, (dynamodb.Keys['pk'] as { S: string }).S)
      },
      filter: { eventName: ['INSERT'], dynamodb: { Keys: { pk: { S: [{ prefix: 'flow-' }] } } } },
    })
    aws.connectQueue({
      queue,
      handler: async ({ Records }) => {
        for (const { body } of Records) {
          received.push(body)
          if (!body.endsWith('x')) await putRow(`${body}x`)
        }
      },
    })
    await Promise.all(['flow-1', 'other', 'flow-2'].map(putRow))
    await aws.idle()
    expect(received.toSorted()).toEqual(['flow-1', 'flow-1x', 'flow-2', 'flow-2x'])
  })

  it('moves a failing message to the DLQ after `maxReceiveCount` receives', async () => {
    const options = { deadLetter: true, visibilityTimeoutSeconds: 60, maxReceiveCount: 3 }
    const queue = await aws.createQueue('retries', options)
    const consumer = aws.connectQueue({ queue, handler: failing })
    await send(queue, 'x')
    await expect(aws.idle({ timeoutMs: 100 })).rejects.toMatchObject({
      code: 'TIMED_OUT',
      message: expect.stringContaining('Still waiting after 100 ms for 1 messages in retries.fifo'),
    })
    await aws.idle()
    expect(consumer.function.counts().error).toBe(3)
    const { Messages } = await aws.sqs.send(
      new ReceiveMessageCommand({ QueueUrl: queue.deadLetterUrl, MessageSystemAttributeNames: ['All'] }),
    )
    expect(Messages).toMatchObject([{ Body: 'x', Attributes: { DeadLetterQueueSourceArn: queue.arn } }])
  })

  it('neither accepts nor delivers messages during a simulated SQS outage', async () => {
    const queue = await aws.createQueue('outage')
    const received: string[] = []
    await send(queue, 'before')
    aws.setSqsOutage(true)
    await expect(send(queue, 'lost')).rejects.toMatchObject({ $metadata: { httpStatusCode: 503 } })
    const handler = async ({ Records }: SqsEvent) => void received.push(...Records.map(({ body }) => body))
    aws.connectQueue({ queue, handler })
    // Let five DynamoDB round trips pass, which is enough time for an active poller to deliver the message.
    for (let n = 0; n < 5; n += 1) await putRow(`outage-${n}`)
    expect(received).toEqual([])
    aws.setSqsOutage(false)
    await waitFor(() => received.length > 0)
    await aws.idle()
    expect(received).toEqual(['before'])
  })

  it('invokes a scheduled function at its interval, and when you call `run`', async () => {
    const times: number[] = []
    const began = aws.clock.now()
    const schedule = aws.schedule({ everyMs: 10_000, handler: () => void times.push(aws.clock.now()) })
    await waitFor(() => times.length >= 3)
    await schedule.stop()
    // A real timer can fire 1 ms early, which is 100 ms on this clock at 100 times real speed.
    expect((times[2] ?? 0) - began).toBeGreaterThanOrEqual(30_000 - 100)
    const { length } = times
    expect((await schedule.run()).status).toBe('ok')
    expect(times).toHaveLength(length + 1)
  })

  it('rejects invalid options', async () => {
    const queue = await aws.createQueue('settings', { visibilityTimeoutSeconds: 30 })
    const filter = { body: { n: [{ numeric: ['>', 1] } as never] } }
    const handlers = [on('order.placed', 'rerun', () => {})]
    const wrong: [says: string, run: () => unknown][] = [
      ['"sped" is not an option', () => startLocalAws({ sped: 2 } as object)],
      ['"batchsize" is not an option', () => aws.connectStream({ handler: failing, batchsize: 1 } as never)],
      ['must have a stream', () => aws.connectStream({ handler: failing, table: aws.ledgerTable })],
      ['filter.body.n', () => aws.connectQueue({ queue, handler: failing, filter })],
      ['there is no queue nowhere', () => aws.connectQueue({ queue: 'nowhere', handler: failing })],
      ['timeoutMs must be at most', () => aws.connectQueue({ queue, handler: failing, timeoutMs: 30_001 })],
      ['created with deadLetter: true', () => aws.startConsumer({ queue, name: 'shop', handlers })],
      ['queue or routes must be set', () => aws.startSweeper({})],
      ['handlers that createConsumer has made', () => aws.deliverTo()],
    ]
    for (const [says, run] of wrong)
      await expect(Promise.resolve().then(run)).rejects.toMatchObject({
        code: 'INVALID_SETTING',
        message: expect.stringContaining(says),
      })
  })
})

describe('the relay and consumer pipeline on the local AWS emulation', () => {
  it('lets a handler commit a plain JavaScript item and cancel a scheduled event', async () => {
    await using aws = await startLocalAws()
    const documentClient = DynamoDBDocumentClient.from(aws.dynamo)
    const queue = await aws.createQueue('orders', { deadLetter: true })
    const outbox = createOutbox({ documentClient, tableName: aws.outboxTable })
    await aws.startRelay({ queue })
    // Write the handler's item to the ledger table, to avoid creating another table.
    const effect = { TableName: aws.ledgerTable, Item: { pk: 'effect', sk: '-', total: 42 } }
    const reminder = { source: 'shop', key: 'reminder' }
    const committed: unknown[] = []
    const store = on('order.placed', 'store', async ({ key = '' }, ctx) => {
      committed.push(await ctx.commit([{ Put: effect }], { cancels: [reminder, { source: 'shop', key }] }))
    })
    aws.startConsumer({ queue, name: 'shop', handlers: [store] })
    const later = { ...reminder, type: 'order.placed', data: {}, deliverAt: new Date(Date.now() + 3_600_000) }
    await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', key: 'order-1', data: {} }, later] })
    expect(await aws.skipToNextEvent()).toBe(false)
    const answers = [
      { source: 'shop', key: 'reminder', status: 'canceled' },
      { source: 'shop', key: 'order-1', status: 'too-late' },
    ]
    expect(committed).toEqual([{ events: [], cancels: answers }])
    const Key = { pk: 'effect', sk: '-' }
    const { Item } = await documentClient.send(new GetCommand({ TableName: aws.ledgerTable, Key }))
    expect(Item).toEqual(effect.Item)
  })

  it(
    'delivers all events in order when stream records are dropped, duplicated and reordered',
    proves('records-dropped-or-doubled'),
    async () => {
      await using aws = await startLocalAws({ speed: 30, onFunctionError: () => {} })
      const queue = await aws.createQueue('orders', { deadLetter: true })
      let read = 0
      const faults = <Record>(records: Record[]) => {
        const kept = records.filter(() => ++read % 3 !== 0)
        return [...kept, ...kept].reverse()
      }
      await aws.startRelay({ queue, logger: silent, mapping: { faults } })
      aws.startSweeper({ queue, logger: silent })
      const handled: [group: string | undefined, n: unknown][] = []
      const rerun = on('step', 'rerun', ({ group, data }) => handled.push([group, data]))
      aws.startConsumer({ queue, name: 'shop', handlers: [rerun], logger: silent })
      const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock: aws.clock })
      const groups = ['g0', 'g1', 'g2']
      const step = { source: 'shop', type: 'step', sequence: 'auto' } as const
      const numbers = Array.from({ length: 10 }, (_, n) => n)
      for (const data of numbers)
        for (const group of groups) await outbox.transact({ events: [{ ...step, group, data }] })
      await waitFor(() => handled.length >= 30)
      await aws.idle()
      for (const group of groups) expect(handled.filter(([one]) => one === group).map(([, n]) => n)).toEqual(numbers)
    },
  )
})

describe('instances of the local AWS emulation', () => {
  const answers = (endpoint: string) => fetch(endpoint).then(Boolean, () => false)

  it('use separate ports and queues', async () => {
    const [first, second] = [await startLocalAws({ dynamoEndpoint: '' }), await startLocalAws({ dynamoEndpoint: '' })]
    const endpoints = [first, second].flatMap(({ address }) => [address.dynamoEndpoint, address.sqsEndpoint])
    expect(new Set(endpoints).size).toBe(4)
    expect(endpoints.every((endpoint) => endpoint.startsWith('http://127.0.0.1:'))).toBe(true)
    await first.createQueue('mine')
    expect(() => second.queue('mine.fifo')).toThrow()
    await Promise.all([first.stop(), second.stop()])
    expect(await Promise.all(endpoints.map(answers))).toEqual([false, false, false, false])
  })

  it('use separate tables when sharing one DynamoDB emulator', async () => {
    const engine = await startDynamoEngine('')
    const options = { dynamoEndpoint: engine.endpoint }
    const [first, second] = [await startLocalAws(options), await startLocalAws(options)]
    expect(first.outboxTable).not.toBe(second.outboxTable)
    await first.stop()
    const scan = second.dynamo.send(new ScanCommand({ TableName: first.outboxTable }))
    await expect(scan).rejects.toMatchObject({ name: 'ResourceNotFoundException' })
    await second.stop()
    await engine.stop()
  })

  it('shut down their DynamoDB emulator when the parent process is killed', async () => {
    const module = new URL('../../../src/testing/kit/local-aws.ts', import.meta.url).href
    const script = `
      const { startLocalAws } = await import(${JSON.stringify(module)})
      const aws = await startLocalAws({ dynamoEndpoint: '' })
      process.stdout.write(aws.address.dynamoEndpoint)
    `
    const stdio = ['ignore', 'pipe', 'inherit'] as const
    const parent = spawn(process.execPath, ['--input-type=module', '-e', script], { stdio: [...stdio] })
    const endpoint = String((await once(parent.stdout as NonNullable<typeof parent.stdout>, 'data'))[0])
    expect(await answers(endpoint)).toBe(true)
    parent.kill('SIGKILL')
    await waitFor(async () => !(await answers(endpoint)))
  })
})
