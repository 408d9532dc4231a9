import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { systemClock } from '../../../src/base/clock.ts'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { createFakeDynamo, type FakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { processFunction, startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { peakOf } from '../../support/starts.ts'
import type { Figure, Part, Say } from './figure.ts'

const CALLS = 150
const RECIPIENTS = 100_000

/** A rate limit and pages in real time, with consumers in processes of their own. */
export const measureRealWork: Part = async (say) => [...(await measureCalls(say)), ...(await measureFanOut(say))]

/** The DynamoDB in memory, for other processes. The local engine would need a quarter of an hour for 100,000 recipients. */
async function serveFakeDynamo(): Promise<Pick<FakeDynamo, 'table'> & { readonly endpoint: string } & Disposable> {
  const fake = createFakeDynamo({ clock: systemClock })
  const server = createServer(async (request, response) => {
    const action = String(request.headers['x-amz-target']).split('.').at(-1) ?? ''
    const answer = await json(request)
      .then((input) => (action === 'DeleteTable' ? {} : fake.execute(action, input as object)))
      .catch(({ name, message, ...members }) => {
        response.statusCode = 400
        return { __type: name, message, ...members }
      })
    response.setHeader('content-type', 'application/x-amz-json-1.0').end(JSON.stringify(answer))
  })
  return {
    table: fake.table,
    endpoint: `http://127.0.0.1:${await listen(server)}`,
    [Symbol.dispose]: () => void server.close(),
  }
}

async function openRig(timeoutMs: number, dynamoEndpoint = '') {
  const folder = mkdtempSync(join(tmpdir(), 'real-work-'))
  const NOTES = join(folder, 'notes')
  writeFileSync(NOTES, '')
  const aws = await startLocalAws({ tables: { recipients: ['n:N'] }, dynamoEndpoint, onFunctionError: () => {} })
  const queue = await aws.createQueue('mail.fifo', { deadLetter: true, visibilityTimeoutSeconds: 60 })
  const module = new URL('./real-work-consumer.ts', import.meta.url)
  const code = processFunction({
    module,
    nodeArgs: ['--expose-gc'],
    env: { NOTES, DEAD_LETTER_QUEUE_URL: queue.deadLetterUrl ?? '' },
  })
  return {
    aws,
    code,
    start: () => aws.startConsumer({ queue, consumer: code, mapping: { timeoutMs, maxConcurrency: 4 } }),
    notes: () => readFileSync(NOTES, 'utf8').split('\n').slice(0, -1),
    isEmpty: () => Object.values(aws.queue(queue.url).depth()).every((messages) => messages === 0),
    send: (type: string, id: string, data: number) => {
      const MessageBody = JSON.stringify({ specversion: '1.0', id, source: 'shop', type, data })
      return aws.sqs.send(
        new SendMessageCommand({ QueueUrl: queue.url, MessageBody, MessageGroupId: id, MessageDeduplicationId: id }),
      )
    },
    [Symbol.asyncDispose]: async () => {
      await aws.stop()
      rmSync(folder, { recursive: true })
    },
  }
}

async function measureCalls(say: Say): Promise<readonly Figure[]> {
  say(`${CALLS} events at 5 a second`)
  await using rig = await openRig(30_000)
  for (let n = 0; n < CALLS; n += 1) await rig.send('call', `call-${n}`, n)
  rig.start()
  await waitFor(rig.isEmpty, { timeoutMs: 180_000 })
  const starts = rig.notes().map(Number)
  say(`${starts.length} calls, at most ${peakOf(starts, 1000)} in a second`)
  return [
    {
      key: 'realLimitWrongCalls',
      label: `${CALLS} events at 5 a second, in 4 processes: calls too many or too few`,
      value: Math.abs(starts.length - CALLS),
      bound: { atMost: 0 },
    },
    { key: 'realLimitPeak', label: '  most starts in a second', value: peakOf(starts, 1000), bound: { atMost: 5 } },
    {
      key: 'realLimitSeconds',
      label: '  s from the first to the last',
      value: (Math.max(...starts) - Math.min(...starts)) / 1000,
    },
  ]
}

async function measureFanOut(say: Say): Promise<readonly Figure[]> {
  using dynamo = await serveFakeDynamo()
  await using rig = await openRig(20_000, dynamo.endpoint)
  await rig.send('campaign', 'campaign', RECIPIENTS)
  rig.start()
  let kills = 0
  for (const notes of [3, 6, 9]) {
    await waitFor(() => rig.notes().length >= notes && rig.code.kill() > 0, { timeoutMs: 600_000 })
    say(`${RECIPIENTS} recipients: ${++kills} processes killed`)
  }
  await waitFor(rig.isEmpty, { timeoutMs: 1_800_000 })
  const [items, events] = [new Uint8Array(RECIPIENTS), new Uint8Array(RECIPIENTS)]
  for (const { n, times } of dynamo.table('recipients').items()) items[Number(n?.N)] = Number(times?.N)
  for (const { body } of dynamo.table(rig.aws.outboxTable).items()) {
    const { data } = JSON.parse(body?.S ?? '{}')
    events[data] = (events[data] ?? 0) + 1
  }
  const wrong = items.filter((times, n) => times !== 1 || events[n] !== 1).length
  const notes = rig.notes().map((line) => line.split(' ').map(Number))
  // The first pages of a process load and compile code.
  const heaps = notes.flatMap(([pid, heap = 0]) => (pid === notes.at(-1)?.[0] ? heap : [])).slice(2)
  return [
    {
      key: 'fanOutWrong',
      label: `${RECIPIENTS} recipients, ${kills} killed processes: without exactly one item and event`,
      value: wrong,
      bound: { atMost: 0 },
    },
    {
      key: 'fanOutHeapGrowthMb',
      label: `  MB by which the heap grows in the last ${(heaps.length - 1) * 2000}`,
      value: ((heaps.at(-1) ?? Number.NaN) - (heaps[0] ?? 0)) / 1e6,
      bound: { atMost: 3 },
    },
  ]
}
