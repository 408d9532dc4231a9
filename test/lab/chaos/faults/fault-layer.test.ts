import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SendMessageBatchCommand, SQSClient } from '@aws-sdk/client-sqs'
import {
  BatchGetCommand,
  DynamoDBDocumentClient,
  GetCommand,
  PutCommand,
  QueryCommand,
  TransactGetCommand,
  TransactWriteCommand,
  UpdateCommand,
} from '@aws-sdk/lib-dynamodb'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { createManualClock, type LocalAws, startLocalAws } from '../../../../src/testing/index.ts'
import { type FaultRates, NO_FAULTS } from './decide-fault.ts'
import { type FaultLayer, startFaultLayer } from './fault-layer.ts'
import { newCounts } from './kills.ts'

/**
 * Only the tests advance this clock, so a delayed request or an open transaction stays pending until a test releases
 * it.
 */
const clock = createManualClock()
const counts = newCounts()
let aws: LocalAws
let layer: FaultLayer
let TableName: string
let names = 0

beforeAll(async () => {
  aws = await startLocalAws()
  TableName = aws.outboxTable
  const { dynamoEndpoint: dynamo, sqsEndpoint: sqs } = aws.address
  layer = await startFaultLayer({ dynamo, sqs, seed: 7, clock, counts })
})
afterEach(() => layer.quiet())
afterAll(async () => {
  await layer.stop()
  await aws.stop()
})

/** Creates SDK clients with retries disabled. */
function clientsOf(process: string, endpoint = layer.endpointFor(process)) {
  const credentials = { accessKeyId: 'local', secretAccessKey: 'local' }
  const config = { endpoint, credentials, region: 'us-east-1', maxAttempts: 1 }
  return { dynamo: DynamoDBDocumentClient.from(new DynamoDBClient(config)), sqs: new SQSClient(config) }
}

const only = (rates: Partial<FaultRates>): void => layer.setRates({ ...NO_FAULTS, ...rates })
const count = (kind: string): number => counts.faults.get(kind) ?? 0
const nameOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'answered',
    (error: Error) => error.name,
  )

/**
 * Creates a counter item. `add` increments it through the fault injection proxy, and `value` reads it directly from the
 * emulator.
 */
function counter(process = 'relay-1') {
  const Key = { pk: `counter-${++names}`, sk: '-' }
  const input = { TableName, Key, UpdateExpression: 'ADD times :one', ExpressionAttributeValues: { ':one': 1 } }
  const { dynamo } = clientsOf(process)
  const direct = clientsOf('', aws.address.dynamoEndpoint).dynamo
  return {
    add: () => nameOf(dynamo.send(new UpdateCommand(input))),
    value: async () => Number((await direct.send(new GetCommand({ TableName, Key }))).Item?.['times'] ?? 0),
  }
}

describe('The fault injection proxy', () => {
  it.each<[what: string, rates: Partial<FaultRates>, isAnswered: boolean, applied: number]>([
    ['applies and answers a request that has no fault', {}, true, 1],
    ['does not apply a dropped request', { dropped: 1 }, false, 0],
    ['applies a request whose response is lost', { answerLost: 1 }, false, 1],
    ['applies a duplicated request twice', { duplicated: 1 }, true, 2],
  ])('%s', async (_, rates, isAnswered, applied) => {
    only(rates)
    const { add, value } = counter()
    expect((await add()) === 'answered').toEqual(isAnswered)
    expect(await value()).toEqual(applied)
  })

  it('can return an error to the client and then apply the request anyway', async () => {
    only({ late: 1 })
    const { add, value } = counter()
    expect((await add()) === 'answered').toEqual(false)
    expect(await value()).toEqual(0)
    await layer.quiet()
    expect(await value()).toBe(1)
  })

  it('can delay a request before applying it', async () => {
    only({ delayed: 1 })
    const { add, value } = counter()
    const added = add()
    await expect.poll(clock.sleepers).toBe(1)
    expect(await value()).toBe(0)
    await clock.advance(3000)
    expect(await added).toEqual('answered')
    expect(await value()).toEqual(1)
  })

  it('throttles a request with the error that the real AWS service uses', async () => {
    only({ throttled: 1 })
    const { add, value } = counter()
    const errors = new Set(await Promise.all(Array.from({ length: 20 }, add)))
    const known = ['ProvisionedThroughputExceededException', 'RequestLimitExceeded', 'ThrottlingException']
    expect([...errors].sort()).toEqual(known)
    expect(await value()).toEqual(0)
    const send = new SendMessageBatchCommand({ QueueUrl: 'q', Entries: [{ Id: '0', MessageBody: 'x' }] })
    expect(await nameOf(clientsOf('relay-1').sqs.send(send))).toBe('RequestThrottled')
  })

  it('sometimes applies a request although it returns a server error', async () => {
    only({ serverError: 1 })
    const { add, value } = counter()
    const errors = new Set(await Promise.all(Array.from({ length: 20 }, add)))
    expect([...errors].sort()).toEqual(['InternalServerError', 'ServiceUnavailable'])
    expect(await value()).toBeGreaterThan(0)
    expect(await value()).toBeLessThan(20)
  })

  it('does not apply the requests that fail during a simulated outage', async () => {
    only({ outage: 1 })
    const { add, value } = counter()
    const calls: Promise<string>[] = []
    for (let spell = 0; spell < 12; spell++) {
      const before = counts.requests
      calls.push(add())
      await expect.poll(() => counts.requests).toBe(before + 1)
      await clock.advance(5000)
    }
    const answers = await Promise.all(calls)
    expect(new Set(answers).size).toBeGreaterThan(2)
    expect(answers.filter((answer) => answer === 'answered')).toHaveLength(await value())
  })

  it('returns AccessDeniedException to only one role during a simulated IAM denial', async () => {
    only({ denial: 1 })
    const [relay, writer] = [counter('relay-1'), counter('writer-1')]
    while ((await relay.add()) === 'answered') await clock.advance(5000)
    expect([await relay.add(), await writer.add()]).toEqual(['AccessDeniedException', 'answered'])
  })

  it('can return an outdated result for a GSI query', async () => {
    const shard = 'p#07'
    const { dynamo } = clientsOf('sweeper-1')
    const query = async () => {
      const KeyConditionExpression = '#shard = :shard'
      const names = { ExpressionAttributeNames: { '#shard': 'shard' }, ExpressionAttributeValues: { ':shard': shard } }
      return (
        await dynamo.send(new QueryCommand({ TableName, IndexName: 'pending', KeyConditionExpression, ...names }))
      ).Count
    }
    expect(await query()).toBe(0)
    await dynamo.send(new PutCommand({ TableName, Item: { pk: 'indexed', sk: '-', shard, due: 1 } }))
    only({ staleIndex: 1 })
    expect(await query()).toBe(0)
    only({})
    expect(await query()).toBe(1)
  })
})

describe('A batch request with an injected partial failure', () => {
  it.each([
    ['random entries fail', { partial: 1 }],
    ['the queue is overloaded', { congestion: 1 }],
  ])('reports only enqueued SQS messages as successful when %s', async (_, rates) => {
    only(rates)
    const { url: QueueUrl } = await aws.createQueue(`parts-${++names}.fifo`)
    const { sqs } = clientsOf('relay-1')
    let [sent, failed] = [0, 0]
    for (let spell = 0; spell < 12; spell++) {
      const Entries = Array.from({ length: 10 }, (_, n) => {
        return { Id: String(n), MessageBody: 'x', MessageGroupId: `g${n}`, MessageDeduplicationId: `${spell}-${n}` }
      })
      const { Successful = [], Failed = [] } = await sqs.send(new SendMessageBatchCommand({ QueueUrl, Entries }))
      sent += Successful.length
      failed += Failed.length
      await clock.advance(5000)
    }
    expect(failed).toBeGreaterThan(0)
    // Some messages that were reported as failed may have reached the queue too.
    expect(aws.queue(QueueUrl).depth().visible).toBeGreaterThanOrEqual(sent)
    expect(aws.queue(QueueUrl).depth().visible).toBeLessThan(120)
  })

  it('lists the unread DynamoDB keys in UnprocessedKeys', async () => {
    const { dynamo } = clientsOf('relay-1')
    const Keys = Array.from({ length: 6 }, (_, n) => ({ pk: `part-${n}`, sk: '-' }))
    for (const Item of Keys) await dynamo.send(new PutCommand({ TableName, Item }))
    only({ partial: 1 })
    const answer = await dynamo.send(new BatchGetCommand({ RequestItems: { [TableName]: { Keys } } }))
    const left = answer.UnprocessedKeys?.[TableName]?.Keys ?? []
    expect(left.length).toBeGreaterThan(0)
    const all = [...(answer.Responses?.[TableName] ?? []), ...left].map(({ pk }) => pk)
    expect(all.sort()).toEqual(Keys.map(({ pk }) => pk))
  })
})

describe('A DynamoDB transaction that the proxy keeps open', () => {
  const ROWS = 8

  /** Inserts eight rows of one group in a transaction that stays in progress until `end`. */
  async function begin() {
    const pk = `G#s/torn-${++names}`
    const items = Array.from({ length: ROWS }, (_, n) => ({ pk, sk: String(n).padStart(16, '0') }))
    const ConditionExpression = 'attribute_not_exists(pk)'
    const TransactItems = items.map((Item) => ({ Put: { TableName, Item, ConditionExpression } }))
    const send = () => {
      return clientsOf('writer-1').dynamo.send(new TransactWriteCommand({ ClientRequestToken: pk, TransactItems }))
    }
    const before = count('transaction in progress')
    only({ inProgress: 1 })
    const answer = send()
    await expect.poll(() => count('transaction in progress'), { interval: 1 }).toBe(before + 1)
    const { dynamo } = clientsOf('relay-1')
    const query = async () => {
      const condition = { KeyConditionExpression: 'pk = :pk', ExpressionAttributeValues: { ':pk': pk } }
      const { Items = [] } = await dynamo.send(new QueryCommand({ TableName, ConsistentRead: true, ...condition }))
      return Items.map(({ sk }) => Number(sk))
    }
    const end = async () => {
      await layer.quiet()
      await answer
    }
    return { items, send, end, query, dynamo }
  }

  it('becomes visible to queries a few items at a time', async () => {
    const { query, end } = await begin()
    let seen = await query()
    expect(seen.length).toBeLessThan(ROWS)
    for (let n = 0; n < 8; n++) {
      const more = await query()
      expect(more).toEqual(expect.arrayContaining(seen))
      seen = more
    }
    await end()
    expect(await query()).toHaveLength(ROWS)
  })

  it('conflicts with other writes and transactional reads of its items', async () => {
    const { items, dynamo, end, send } = await begin()
    const [Key = {}] = items
    const errors = await Promise.all([
      nameOf(dynamo.send(new PutCommand({ TableName, Item: Key }))),
      nameOf(dynamo.send(new TransactWriteCommand({ TransactItems: [{ Put: { TableName, Item: Key } }] }))),
      nameOf(dynamo.send(new TransactGetCommand({ TransactItems: [{ Get: { TableName, Key } }] }))),
      nameOf(send()),
    ])
    await end()
    const canceled = 'TransactionCanceledException'
    expect(errors).toEqual(['TransactionConflictException', canceled, canceled, 'TransactionInProgressException'])
  })

  it('can be missed by eventually consistent reads shortly after the commit', async () => {
    const { items, dynamo, end } = await begin()
    await end()
    only({ staleRead: 1 })
    const [Key = {}] = items
    const isFound = async (ConsistentRead: boolean) =>
      (await dynamo.send(new GetCommand({ TableName, Key, ConsistentRead }))).Item !== undefined
    expect([await isFound(false), await isFound(true)]).toEqual([false, true])
    await clock.advance(5000)
    expect(await isFound(false)).toBe(true)
  })
})

describe('A process under fault injection', () => {
  let child: ChildProcess
  afterEach(() => void child.kill('SIGKILL'))

  /**
   * Sends a request on behalf of a child process that the proxy can kill. Returns the outcome, and how often the
   * request was applied.
   */
  async function ask(): Promise<{ readonly name: string; readonly answer: string; readonly applied: number }> {
    child = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)'], { stdio: 'ignore' })
    const name = `victim-${++names}`
    layer.register(name, child.pid ?? 0)
    const { add, value } = counter(name)
    const answer = await add()
    return { name, answer, applied: await value() }
  }

  it('can be killed before a write, after the write, or after the response', async () => {
    only({ killed: 1 })
    const seen: unknown[] = []
    for (let n = 0; n < 3; n++) {
      const asked = ask()
      const [, signal] = await once(child, 'exit')
      const { answer, applied } = await asked
      seen.push([signal, answer === 'answered', applied])
    }
    expect(seen).toEqual([
      ['SIGKILL', false, 0],
      ['SIGKILL', false, 1],
      ['SIGKILL', true, 1],
    ])
  })

  it('resumes after being frozen', async () => {
    only({ frozen: 1 })
    const before = count('frozen')
    const asked = ask()
    await expect.poll(() => count('frozen')).toBe(before + 1)
    await layer.quiet()
    expect((await asked).answer).toEqual('answered')
    expect(child.exitCode ?? child.signalCode).toEqual(null)
  })

  it('appears in the debug trace of an item that it tried to update', async () => {
    only({ killed: 1 })
    const { name } = await ask()
    const row = `counter-${names} -`
    await counter('other-1').add()
    expect(layer.trace([row])).toEqual([expect.stringMatching(`${name} 1 UpdateItem .killed \\w+. ${row} → `)])
  })
})
