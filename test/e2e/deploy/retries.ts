import assert from 'node:assert/strict'
import { join } from 'node:path'
import { CloudWatchClient, GetMetricStatisticsCommand } from '@aws-sdk/client-cloudwatch'
import {
  DeleteFunctionConcurrencyCommand,
  GetEventSourceMappingCommand,
  PutFunctionConcurrencyCommand,
} from '@aws-sdk/client-lambda'
import { paginateScan } from '@aws-sdk/lib-dynamodb'
import { chunksOf } from '../../../src/base/chunks.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import type { OutboxStatus } from '../../../src/ops/index.ts'
import { TIME_LIMITS } from './clients.ts'
import { whileDisabled } from './mappings.ts'
import { outbox } from './outbox-command.ts'
import { dynamo, lambda, resourceId } from './sample.ts'
import { eventually, pace, type } from './shell.ts'

/* How Lambda treats a consumer that often retries, exits, hangs or is throttled. AWS's documentation leaves this open. */

const STACK = 'OutboxRetries'
/** Lambda stops a chain after about 16 invocations. */
const DELIVERIES = 20
/** So many events come to one that hangs. */
const HANGS_EVERY = 20

type Effect = {
  readonly pk: string
  readonly commits: number
  readonly attempt: number
  readonly receives: number
  readonly finishedAt: number
}

export async function deployRetries(folder: string): Promise<void> {
  const app = `--app "node test/e2e/deploy/retries-app.ts" --output ${join(folder, 'retries.out')}`
  await type(`npx cdk deploy ${app} --require-approval never`)
}

/** The relay sends the message, so it has the trace header in which Lambda counts invocations. */
export async function deliverOften(): Promise<void> {
  await write([{ source: 'check', type: 'check.failing', key: 'often', data: DELIVERIES }])
  const [effect] = await untilFinished('often', 1)
  assert.equal(effect?.attempt, DELIVERIES)
}

/** Lets the consumer work off two backlogs of this size. In the second one, some handlers end their process. */
export async function measureExits(size: number): Promise<string> {
  const calm = await workOff('calm', size, () => false)
  const exits = await workOff('exits', size, (n) => n % HANGS_EVERY === 0)
  return `${calm} events a second without exits, and ${exits} if one of ${HANGS_EVERY} handlers ends its process`
}

/** Returns how many events a second were finished, from the first to the last one that does not hang. */
async function workOff(name: string, size: number, hangs: (n: number) => boolean): Promise<string> {
  const events = Array.from({ length: size }, (_, n) => {
    const data = hangs(n) ? 'hangs' : 'works'
    return { source: 'check', type: 'check.working', key: `${name}/${data}/${n}`, data }
  })
  await writeBacklog(events)
  const effects = await untilFinished(name, size)
  const times = effects.filter(({ pk }) => pk.includes('/works/')).map(({ finishedAt }) => finishedAt)
  return ((1000 * times.length) / (Math.max(...times) - Math.min(...times))).toFixed(1)
}

/** The second of ten events of a group hangs. If Lambda took the empty event loop for a success, it would delete the batch. */
export async function neverSettle(): Promise<void> {
  const event = { source: 'check', type: 'check.waiting', group: 'unsettled' }
  await writeBacklog(
    Array.from({ length: 10 }, (_, n) => ({ ...event, key: `unsettled/${n}`, data: n === 1 ? 'hangs' : 'works' })),
  )
  await untilFinished('unsettled', 9)
  await eventually('the dead letter', async () => {
    assert.match(JSON.stringify((await outbox('dead-letters', '--system', STACK)).json), /check\/wait/)
  })
}

/**
 * Sends a burst to a function with a reserved concurrency of 1. Reports whether Lambda retries a throttled batch itself, or
 * leaves it hidden until its visibility timeout ends.
 */
export async function throttleBurst(onAws: boolean): Promise<string> {
  const UUID = await resourceId('OutboxCheckMapping', STACK)
  const { FunctionArn = '' } = await lambda.send(new GetEventSourceMappingCommand({ UUID }))
  const FunctionName = FunctionArn.split(':')[6] ?? ''
  const size = 200
  const begun = new Date()
  await lambda.send(new PutFunctionConcurrencyCommand({ FunctionName, ReservedConcurrentExecutions: 1 }))
  try {
    const event = { source: 'check', type: 'check.working', data: 'works' }
    await writeBacklog(Array.from({ length: size }, (_, n) => ({ ...event, key: `burst/${n}` })))
    // A batch can be throttled several times in a row.
    const effects = await untilFinished('burst', size, pace.changeSeconds)
    assert.deepEqual(new Set(effects.map(({ attempt }) => attempt)), new Set([1]), 'Throttling has used up an attempt')
    if (onAws) await eventually('the metric Throttles', () => wasThrottled(FunctionName, begun))
    const times = effects.map(({ finishedAt }) => finishedAt)
    const seconds = Math.round((Math.max(...times) - Math.min(...times)) / 1000)
    const returned = effects.filter(({ receives }) => receives > 1).length
    return `${size} events took ${seconds} s, and ${returned} of them were received more than once`
  } finally {
    await lambda.send(new DeleteFunctionConcurrencyCommand({ FunctionName }))
  }
}

async function wasThrottled(functionName: string, StartTime: Date): Promise<boolean> {
  const metric = {
    Namespace: 'AWS/Lambda',
    MetricName: 'Throttles',
    Dimensions: [{ Name: 'FunctionName', Value: functionName }],
  }
  const { Datapoints = [] } = await new CloudWatchClient(TIME_LIMITS).send(
    new GetMetricStatisticsCommand({ ...metric, StartTime, EndTime: new Date(), Period: 60, Statistics: ['Sum'] }),
  )
  return Datapoints.some(({ Sum = 0 }) => Sum > 0)
}

/** The consumer starts only when all events are in its queue, so that it gets full batches. */
async function writeBacklog(events: readonly NewEvent[]): Promise<void> {
  const mapping = await resourceId('OutboxCheckMapping', STACK)
  await whileDisabled(mapping, async () => {
    await write(events)
    await eventually('the backlog', async () => {
      const { pending } = (await outbox<OutboxStatus>('status', '--system', STACK)).json
      return pending.count === 0
    })
  })
}

async function write(all: readonly NewEvent[]): Promise<void> {
  const writer = createOutbox({ documentClient: dynamo, tableName: await resourceId('OutboxTable', STACK) })
  for (const events of chunksOf(all, 100)) await writer.transact({ events })
}

/** Waits for the effects whose keys begin like this. Each must have been committed once. */
async function untilFinished(prefix: string, count: number, seconds?: number): Promise<readonly Effect[]> {
  const TableName = await resourceId('Effects', STACK)
  let effects: Effect[] = []
  await eventually(
    `${count} events "${prefix}" to be handled`,
    async () => {
      effects = []
      for await (const { Items = [] } of paginateScan({ client: dynamo }, { TableName }))
        effects.push(...(Items as Effect[]).filter(({ pk }) => pk.startsWith(prefix)))
      assert.equal(effects.length, count)
    },
    seconds,
  )
  assert.deepEqual(new Set(effects.map(({ commits }) => commits)), new Set([1]))
  return effects
}
