import { DescribeTableCommand, DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { SNSClient } from '@aws-sdk/client-sns'
import { SetQueueAttributesCommand, SQSClient } from '@aws-sdk/client-sqs'
import { SSMClient } from '@aws-sdk/client-ssm'
import type { Context } from 'aws-lambda'
import { expect, vi } from 'vitest'
import { createVerifier } from '../../../functions/runtime/create-verifier.ts'
import { systemClock } from '../../../src/base/clock.ts'
import { createConsumer, createLedger, createSqsQueue, on, permanentError } from '../../../src/consumer/index.ts'
import { VARIABLES } from '../../../src/deployment/settings.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createSnsPublisher } from '../../../src/destination/publishers/sns-publisher.ts'
import { createOutbox } from '../../../src/index.ts'
import { createRelay, createSqsHints, createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { createFakeEventBridge, type LocalAws, waitFor } from '../../../src/testing/index.ts'
import { connectHints, createHintQueues } from '../../../src/testing/kit/local-hints.ts'
import { createClaimer, runWorker } from '../../../src/worker/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { awsError } from '../../support/faults/faults.ts'
import { asRole, recordRequests } from './record-requests.ts'

const EVENT = { source: 'shop', type: 'order.placed', data: {} }

/**
 * Runs the code that uses each IAM role from `synthesizeRoles`, and that of workers, against local emulators. Returns,
 * by role, the permissions that its requests needed.
 */
export async function playRoles(aws: LocalAws): Promise<ReadonlyMap<string, ReadonlySet<string>>> {
  const world = await createWorld(aws)
  await deliverEvents(world)
  await operate(world)
  await runVerifier(world)
  await runWorkers()
  return world.needed
}

type World = Awaited<ReturnType<typeof createWorld>>

async function createWorld(aws: LocalAws) {
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const { outboxTable, ledgerTable } = aws
  const queue = await aws.createQueue('shop', { deadLetter: true })
  const { url: queueUrl, deadLetterUrl: deadLetterQueueUrl = '' } = queue
  const hints = await createHintQueues(aws, 'relay')
  const { Table } = await aws.dynamo.send(new DescribeTableCommand({ TableName: outboxTable }))
  const names = {
    OutboxTable: outboxTable,
    OutboxShopLedger: ledgerTable,
    OutboxShopQueue: queueUrl,
    OutboxShopDeadLetterQueue: deadLetterQueueUrl,
    OutboxRelayHandOvers: hints.handOverQueueUrl,
    OutboxRelayWakeUps: hints.wakeUpQueueUrl,
  }
  const idOf = (name: string) =>
    Object.entries(names).find(([, own]) => own === name || own.endsWith(`/${name}`))?.[0] ?? name
  const arnOf = (url: string) => queue.arn.replace(/[^:]+$/, url.replace(/.*\//, ''))
  const mappings: Record<string, object> = {
    Handler: { OutboxShopMapping: queue.arn },
    OutboxRelay: {
      OutboxRelayMapping: Table?.LatestStreamArn,
      OutboxRelayHandOversMapping: arnOf(hints.handOverQueueUrl),
      OutboxRelayWakeUpsMapping: arnOf(hints.wakeUpQueueUrl),
    },
  }
  const parameters = [
    { kind: 'outbox', outboxTable, relay: 'OutboxRelay', sweeper: 'OutboxSweeper' },
    { kind: 'consumer', name: 'shop', handler: 'Handler', ledgerTable, queueUrl, deadLetterQueueUrl },
  ]
  const Variables = {
    [VARIABLES.handOverQueueUrl]: hints.handOverQueueUrl,
    [VARIABLES.wakeUpQueueUrl]: hints.wakeUpQueueUrl,
  }
  for (const client of [aws.dynamo, aws.sqs]) asRole('test', client)
  const recorded = recordRequests(idOf, {
    'ssm:GetParametersByPath': () => ({
      Parameters: parameters.map((one) => ({ Name: `/dynamodb-outbox/Stack/${one.kind}`, Value: JSON.stringify(one) })),
    }),
    'sns:PublishBatch': ({ PublishBatchRequestEntries }) => ({ Successful: PublishBatchRequestEntries }),
    'lambda:GetFunctionConfiguration': () => ({ Environment: { Variables } }),
    'lambda:GetFunctionConcurrency': () => ({}),
    'lambda:ListEventSourceMappings': ({ FunctionName = '' }) => ({
      EventSourceMappings: Object.entries(mappings[FunctionName] ?? {}).map(([UUID, EventSourceArn]) => ({
        UUID,
        EventSourceArn,
        State: 'Disabled',
      })),
    }),
    'cloudwatch:DescribeAlarms': () => ({
      MetricAlarms: [{ Dimensions: [{ Value: outboxTable }], AlarmActions: ['arn:aws:sns:r:1:pager'] }],
    }),
  })
  return { aws, queue, deadLetterQueueUrl, hints, ...recorded }
}

async function deliverEvents({ aws, queue, deadLetterQueueUrl, hints }: World): Promise<void> {
  const { outboxTable: tableName } = aws
  const writerAt = (now: number) =>
    createOutbox({
      client: asRole('Writer', new DynamoDBClient()),
      tableName,
      clock: { ...systemClock, now: () => now },
    })
  const bus = createFakeEventBridge({
    buses: ['Bus'],
    refuseEntry: ({ DetailType }) => (DetailType === 'refused' ? { code: 'MalformedDetail' } : undefined),
  })
  const sendingAs = (role: string) => {
    const sqs = asRole(role, new SQSClient())
    const to = [
      createSqsPublisher({ client: sqs, queueUrl: queue.url }),
      createEventBridgePublisher({ client: asRole(role, new EventBridgeClient(bus.config)), busName: 'Bus' }),
      createSnsPublisher({ client: asRole(role, new SNSClient()), topicArn: 'arn:aws:sns:r:1:News' }),
    ]
    const client = asRole(role, new DynamoDBClient())
    return { client, tableName, routes: [{ to }], hints: createSqsHints({ client: sqs, ...hints }) }
  }
  const soon = (key: string) => ({ ...EVENT, key, deliverAt: new Date(Date.now() + 45_000) })
  const busyGroup = (group: string) => Array.from({ length: 30 }, () => ({ ...EVENT, group }))

  // Writes with the clock set to yesterday's midnight. Near midnight, a producer adds a `ConditionCheck` on the
  // adjacent day's sequence number, which needs another permission. The events are also old enough for the sweeper to
  // send.
  const midnight = new Date().setUTCHours(-24, 0, 0, 0)
  await writerAt(midnight).transact({ events: [EVENT, ...busyGroup('old'), soon('swept')] })
  await createSweeper(sendingAs('OutboxSweeperRole'))()

  // So do the relay and the sweeper, when they fire a timer into its group.
  const atMidnight = (role: string) => ({ ...sendingAs(role), clock: { ...systemClock, now: () => midnight } })
  const setTimer = (key: string) =>
    writerAt(midnight - 60_000).transact({ events: [{ ...EVENT, key, group: key, deliverAt: midnight - 30_000 }] })
  await setTimer('woken')
  const wakeUp = JSON.stringify({ kind: 'wake-up', keys: [{ pk: 'K#shop/woken', sk: '-' }] })
  await createRelay(atMidnight('OutboxRelayRole'))({ Records: [{ body: wakeUp }] })
  await setTimer('overdue')
  await createSweeper(atMidnight('OutboxSweeperRole'))()

  const writer = writerAt(Date.now())
  const dying = ['a', 'b', 'c'].map((key) => ({ ...EVENT, type: 'dies', key, group: key }))
  await writer.transact({ events: [...dying, ...busyGroup('busy'), { ...EVENT, type: 'refused' }, soon('timer')] })
  // A gap in the sequence numbers makes the relay check whether the rows in between exist.
  for (const sequence of [1, 5]) await writer.transact({ events: [{ ...EVENT, group: 'gap', sequence }] })
  // This error leaves the transaction's outcome unknown, so the producer has to read its rows to see whether they were
  // written.
  const send = () => Promise.reject(awsError('IdempotentParameterMismatchException'))
  await expect(writer.transact({ events: [EVENT], send })).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })

  const relay = createRelay(sendingAs('OutboxRelayRole'))
  await aws.connectStream({ handler: relay })
  connectHints(aws, hints, relay)
  const dies = on('dies', 'pay', () => Promise.reject(permanentError('no')))
  const ledger = createLedger({
    client: asRole('HandlerServiceRole', new DynamoDBClient()),
    tableName: aws.ledgerTable,
  })
  await ledger.letters?.raiseAlarm?.({ id: 'a dead letter without a copy', name: 'shop/pay' })
  // Only a hold that lasts for hours needs these two requests.
  const ownQueue = createSqsQueue({ client: asRole('HandlerServiceRole', new SQSClient()), deadLetterQueueUrl })
  const body = JSON.stringify({ ...EVENT, specversion: '1.0', id: 'parked' })
  const traceHeader = 'Root=1-5759e988-bd862e3fe1be46a994272793'
  await ownQueue.send?.(queue.arn, { body, groupId: 'held', deduplicationId: 'parked', attributes: {}, traceHeader })
  await ownQueue.hasDeadLetters?.()
  const consumer = createConsumer({
    name: 'shop',
    handlers: [on('order.placed', 'ship', () => {}), on('refused', 'note', () => {}), dies],
    ledger,
    queue: ownQueue,
  })
  const source = aws.startConsumer({ queue, consumer })
  await aws.idle()
  await source.stop()
  await writer.transact({ cancels: [{ source: 'shop', key: 'timer' }] })
}

async function operate({ aws, queue, deadLetterQueueUrl, command }: World): Promise<void> {
  const type = async (line: string) => {
    const env = { DYNAMODB_OUTBOX_BY: 'ann', AWS_ENDPOINT_URL_CLOUDWATCH: aws.address.sqsEndpoint }
    const { code, err } = await runCommand(line.split(' '), env)
    expect(code, `${line}: ${err}`).toBeLessThan(EXIT.refused)
  }
  const looks = ['status', 'dead-letters', 'show shop a', 'list --state dead', 'list --state relayed --scan']
  looks.push('verify --after-seconds 0')
  command.role = 'Reader'
  for (const line of looks) await type(`${line} --outbox-table ${aws.outboxTable}`)

  // Misconfigures the DLQ's retention, so that `doctor --fix` has something to repair.
  await aws.sqs.send(
    new SetQueueAttributesCommand({ QueueUrl: deadLetterQueueUrl, Attributes: { MessageRetentionPeriod: '3600' } }),
  )

  command.role = 'Operator'
  const queueNames = [queue.url, deadLetterQueueUrl].map((url) => url.replace(/.*\//, ''))
  for (const line of [
    ...looks,
    `status --consumer shop=${aws.ledgerTable},${queueNames}`,
    'list --state retrying',
    'discard --group a --reason test --yes',
    'forget shop b --undelivered --related --yes',
    'redrive --all --yes',
    'replay --source shop --missing --handler shop/new --from 1h --per-second 1000 --yes',
    'verify --after-seconds 0 --repair --yes',
    'verify --after-seconds 0 --accept --reason test --yes',
    'pause shop --reason test --yes',
    'doctor --fix --yes',
  ])
    await type(line)
  const { pauses } = JSON.parse((await runCommand(['status', '--json'])).out)
  expect(pauses, 'doctor --fix leaves a pause alone').toHaveLength(1)
  await type('resume shop --yes')
}

async function runVerifier({ aws }: World): Promise<void> {
  const verifier = createVerifier({
    outboxTable: aws.outboxTable,
    dynamo: asRole('Verifier', new DynamoDBClient()),
    sqs: asRole('Verifier', new SQSClient()),
    ssm: asRole('Verifier', new SSMClient()),
    // The verifier checks only events that are some hours old.
    clock: { ...systemClock, now: () => Date.now() + 7 * 3_600_000 },
  })
  await verifier({}, { getRemainingTimeInMillis: () => 600_000 } as Context)
}

/** Does what docs/guides/workers.md shows. Only `WritingWorker` has handlers that write events. */
async function runWorkers(): Promise<void> {
  const clientOf = (role: string) => asRole(role, new DynamoDBClient())
  const outboxOf = (role: string) => createOutbox({ client: clientOf(role), delivery: 'worker' })
  const write = (source: string, ...events: object[]) =>
    outboxOf('Writer').transact({ events: events.map((event) => ({ ...EVENT, source, ...event })) })

  const runs: string[] = []
  const workUntil = async (count: number, options: Parameters<typeof runWorker>[0]) => {
    const stop = new AbortController()
    const worker = runWorker({ ...options, signal: stop.signal })
    await waitFor(() => runs.length >= count).finally(() => stop.abort())
    await worker
  }

  const handlers = [
    on('order.placed', 'send', ({ id }) => void runs.push(id), { rateLimit: { runs: 100, perSeconds: 1 } }),
    on('dies', 'pay', ({ id }) => Promise.reject(permanentError(String(runs.push(id))))),
    on('fails', 'call', ({ id }) => Promise.reject(new Error(String(runs.push(id))))),
  ]
  const mail = { source: 'mail', handlers, client: clientOf('Worker') }
  await write('mail', {}, { group: 'g' }, { group: 'g', type: 'dies' }, { group: 'g' }, { type: 'fails' })
  await workUntil(4, { ...mail, name: 'mail' })
  await write('mail', {})
  await workUntil(runs.length + 1, { ...mail, name: 'post', formerName: 'mail' })

  await write('export', { key: 'a' }, { key: 'b', group: 'g' })
  const claimer = createClaimer({ consumer: 'export', handler: 'line', source: 'export', client: clientOf('Worker') })
  const claimed = await claimer.claim({ limit: 10 })
  expect(claimed).toHaveLength(2)
  await claimed[0]?.acknowledge()
  await claimed[1]?.fail('the export is down')

  const billed = { source: 'billing', type: 'order.billed', data: {}, key: 'billed', group: 'g' }
  const bill = on('order.placed', 'bill', (_, ctx) => ctx.commit([], { events: [billed] }).then(() => {}))
  const note = on('order.billed', 'note', ({ id }) => void runs.push(id))
  await write('billing', {})
  await workUntil(runs.length + 1, {
    name: 'billing',
    source: 'billing',
    handlers: [bill, note],
    client: clientOf('WritingWorker'),
    outbox: outboxOf('WritingWorker'),
  })
}
