import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { type ClientRequest, createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { CloudWatchClient } from '@aws-sdk/client-cloudwatch'
import { CreateTableCommand, DeleteItemCommand, ScanCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { LambdaClient, UpdateEventSourceMappingCommand } from '@aws-sdk/client-lambda'
import { PurgeQueueCommand, SendMessageCommand, SetQueueAttributesCommand } from '@aws-sdk/client-sqs'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { systemClock } from '../../../src/base/clock.ts'
import { PACKAGE_VERSION } from '../../../src/base/version.ts'
import { readDeployment } from '../../../src/cli/doctor/read-deployment.ts'
import { runCli } from '../../../src/cli/run-cli.ts'
import { OWN_FUNCTION } from '../../../src/deployment/deployed-names.ts'
import { consumerEnvironment } from '../../../src/deployment/settings.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import type { Finding } from '../../../src/ops/doctor/deployment.ts'
import { queueName } from '../../../src/ops/store/sqs-queues.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { writeVerifierState } from '../../../src/ops/verify/dynamo-verifier-state.ts'
import { noLosses } from '../../../src/ops/verify/recorded-losses.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { createTableInput, LEDGER_TABLE, OUTBOX_TABLE, type TableDefinition } from '../../../src/table/definition.ts'
import { type Heartbeat, heartbeatUpdate } from '../../../src/table/heartbeat.ts'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { someFunction, synthesise, textOf } from '../../support/cdk/cdk.ts'
import { connectCommand, EXIT, resetCommand, runCommand } from '../../support/command-line.ts'
import { DAY } from '../../support/durations.ts'
import { serveParameters } from '../../support/setups/system-with-cli.ts'
import { startTablesAndQueues, type TablesAndQueues } from '../../support/setups/tables-and-queues.ts'

beforeEach(resetCommand)

let world: TablesAndQueues
beforeAll(async () => {
  world = await startTablesAndQueues()
})
afterAll(() => world.aws.stop())
afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

const { sleep } = systemClock

/**
 * Starts a fake of Lambda's management API. All functions read the same queue. The CLI does not wait between its
 * requests, unless the test calls `limitRate`.
 */
async function serveLambda() {
  let isLimited = false
  const pauses = vi.spyOn(systemClock, 'sleep').mockImplementation((ms, signal) => sleep(signal ? ms : 0, signal))
  const lambda = {
    /** From now on, it throttles the 16th request within a second, as AWS does. */
    limitRate: (): void => {
      isLimited = true
      pauses.mockRestore()
    },
    accepted: [] as number[],
    refused: 0,
    disabled: new Set<string>(),
    /** The mappings that do not report partial batch failures. */
    unreporting: new Set<string>(),
    own: {},
    ownError: '',
    settings: {},
    mapping: {},
    reserved: {} as Record<string, number>,
    concurrencyError: '',
    denied: '',
  }
  const EventSourceArn = world.aws.queue(world.queue.url).arn
  const FunctionResponseTypes: string[] = []
  const answer = (method: string, { pathname, searchParams }: URL): object => {
    const UUID = searchParams.get('FunctionName') ?? pathname.split('/').at(-1) ?? ''
    if (searchParams.get('EventSourceArn') === EventSourceArn) {
      const FunctionArn = 'arn:aws:lambda:eu-west-1:111111111111:function:own'
      const old = { UUID: 'of-old', EventSourceArn, FunctionArn: `${FunctionArn}-old`, State: 'Disabled' }
      const own = { UUID: 'of-own', EventSourceArn, FunctionArn, State: 'Enabled', FunctionResponseTypes }
      return { EventSourceMappings: [old, own] }
    }
    if (pathname.endsWith('/concurrency'))
      return { ReservedConcurrentExecutions: lambda.reserved[pathname.split('/').at(-2) ?? ''] }
    if (method === 'PUT' && UUID === 'of-own') FunctionResponseTypes.push('ReportBatchItemFailures')
    if (pathname.endsWith('/own/configuration'))
      return { Runtime: 'nodejs99.x', Environment: { Variables: lambda.own } }
    if (method === 'PUT') lambda.unreporting.delete(UUID)
    if (pathname.endsWith('/configuration')) return { Runtime: 'nodejs99.x', Timeout: 30, ...lambda.settings }
    const responses = lambda.unreporting.has(UUID) ? [] : ['ReportBatchItemFailures']
    const State = lambda.disabled.has(UUID) ? 'Disabled' : 'Enabled'
    return {
      EventSourceMappings: [{ UUID, EventSourceArn, State, FunctionResponseTypes: responses, ...lambda.mapping }],
    }
  }
  // Record when the client sends each request. Arrival times would bunch up on a busy machine and cause false
  // throttling.
  const sent: number[] = []
  const note = (message: unknown): void => {
    const { request } = message as { request: ClientRequest }
    if (request.getHeader('host') === host) sent.push(performance.now())
  }
  const server = createServer((request, response) => {
    const now = sent.shift() ?? expect.fail('the request was not noted')
    request.resume()
    if (isLimited && lambda.accepted.filter((at) => at > now - 1000).length >= 15) {
      lambda.refused += 1
      response.writeHead(429, { 'x-amzn-errortype': 'TooManyRequestsException' }).end('{"message":"Rate exceeded"}')
      return
    }
    lambda.accepted.push(now)
    if (lambda.concurrencyError && request.url?.endsWith('/concurrency')) {
      response.writeHead(403, { 'x-amzn-errortype': lambda.concurrencyError }).end('{}')
      return
    }
    if (request.url?.endsWith(`/${lambda.denied}/configuration`)) {
      response.writeHead(403, { 'x-amzn-errortype': 'AccessDeniedException' }).end('{}')
      return
    }
    if (lambda.ownError && request.url?.includes('/own/')) {
      response.writeHead(403, { 'x-amzn-errortype': lambda.ownError }).end('{}')
      return
    }
    response.end(JSON.stringify(answer(request.method ?? '', new URL(request.url ?? '', 'http://127.0.0.1'))))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  vi.stubEnv('AWS_ENDPOINT_URL_LAMBDA', `http://${host}`)
  subscribe('http.client.request.created', note)
  onTestFinished(() => {
    unsubscribe('http.client.request.created', note)
    server.close()
    server.closeAllConnections()
  })
  return lambda
}

const setQueue = (Attributes: Record<string, string>) =>
  world.system.sqs.send(new SetQueueAttributesCommand({ QueueUrl: world.queue.url, Attributes }))

const queueAlarms = () =>
  ['ApproximateAgeOfOldestMessage', 'ApproximateNumberOfMessagesNotVisible'].map((MetricName) => {
    return {
      AlarmName: MetricName,
      AlarmActions: ['page'],
      MetricName,
      Dimensions: [{ Value: queueName(world.queue.url) }],
    }
  })

/** Fakes a deployment of `amount` correctly configured consumers. Its only flaw is a DLQ alarm without an SNS topic. */
async function deploy(amount: number, others: Record<string, object> = {}) {
  await connectCommand(world.system)
  const Attributes = {
    MessageRetentionPeriod: '1209600',
    DeduplicationScope: 'messageGroup',
    FifoThroughputLimit: 'perMessageGroupId',
  }
  for (const QueueUrl of [world.queue.url, world.queue.deadLetterUrl])
    await world.system.sqs.send(new SetQueueAttributesCommand({ QueueUrl, Attributes }))
  await setQueue({ VisibilityTimeout: '1800' })
  const shop = world.system.consumers[0] ?? expect.fail()
  const consumers = Array.from({ length: amount }, (_, n) => ({ ...shop, name: `c${n}`, handler: `function-${n}` }))
  const parameters = consumers.map((one) => [`Shop/${one.name}`, { kind: 'consumer', ...one }])
  await serveParameters({ ...Object.fromEntries(parameters), ...others })
  const Dimensions = [{ Value: queueName(shop.deadLetterQueueUrl) }]
  const MetricAlarms = [{ AlarmName: 'Dead', MetricName: 'ApproximateNumberOfMessagesVisible', Dimensions }]
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({
    MetricAlarms: [...MetricAlarms, ...queueAlarms()],
  }))
  return { consumers, lambda: await serveLambda() }
}

const doctor = (...flags: readonly string[]) => runCommand(['doctor', ...flags])

it('`doctor` says that it cannot see a function that does not start, if it finds no problem', async () => {
  await deploy(1)
  expect((await doctor()).out.replaceAll(/\s+/g, ' ')).toMatch(/No problems found.*does not start, read its log/)
})

it('`doctor` names an action that the ledger has denied to a consumer', async () => {
  const { consumers } = await deploy(1)
  const { dynamo: client } = world.system
  const tableName = consumers[0]?.ledgerTable ?? ''
  await createLedger({ client, tableName }).noteDenial('dynamodb:BatchGetItem')
  const { code, out } = await doctor()
  const { Items = [] } = await client.send(new ScanCommand({ TableName: tableName }))
  for (const { pk, sk, action } of Items)
    if (action && pk && sk) await client.send(new DeleteItemCommand({ TableName: tableName, Key: { pk, sk } }))

  expect(code).toBe(EXIT.incomplete)
  expect(out.replaceAll(/\s+/g, ' ')).toMatch(
    /✗ ledger table \S+ denied dynamodb:BatchGetItem .* allow dynamodb:BatchGetItem/,
  )
})

it('`doctor` fails on advisory findings only with --strict', async () => {
  await deploy(1)
  const { code, out } = await doctor()
  expect(code).toEqual(EXIT.ok)
  expect(out.replaceAll(/\s+/g, ' ')).toEqual(
    expect.stringMatching(
      /notifies no one.*\(advice\).*No problems found in the configuration. 1 finding is advice.*--strict.*dynamodb-outbox status/,
    ),
  )
  const strict = await doctor('--strict', '--json')
  expect(strict.code).toBe(EXIT.incomplete)
  expect(JSON.parse(strict.out).findings).toMatchObject([{ severity: 'warning', advice: true }])
})

it('`doctor` reports a reserved concurrency of 0 for relay, sweeper and consumers, and does not fix it', async () => {
  const outbox = { kind: 'outbox', outboxTable: world.system.outboxTable, relay: 'relay', sweeper: 'sweeper' }
  const aliased = { kind: 'consumer', ...world.system.consumers[0], name: 'aliased', handler: 'mail:live' }
  const { lambda } = await deploy(2, { 'Shop/Outbox': outbox, 'Shop/Aliased': aliased })
  lambda.reserved = { relay: 0, sweeper: 0, mail: 0, 'function-0': 0, 'function-1': 1 }
  const QueueUrl = world.queue.url
  const message = { QueueUrl, MessageBody: '{}', MessageGroupId: 'g', MessageDeduplicationId: 'waits' }
  await world.system.sqs.send(new SendMessageCommand(message))
  onTestFinished(async () => void (await world.system.sqs.send(new PurgeQueueCommand({ QueueUrl }))))
  const { findings }: { findings: Record<string, string>[] } = JSON.parse((await doctor('--json')).out)
  const stopped = findings.filter(({ wrong }) => wrong === 'has a reserved concurrency of 0')
  expect(stopped.map(({ severity, resource, shell, fix }) => [severity, resource, shell, fix])).toEqual(
    [
      ['relay (relay)', 'relay'],
      ['sweeper (sweeper)', 'sweeper'],
      ['consumer c0 (function-0)', 'function-0'],
      ['consumer aliased (mail:live)', 'mail'],
    ].map(([resource, name]) => [
      'error',
      resource,
      `aws lambda delete-function-concurrency --function-name ${name}`,
      undefined,
    ]),
  )
})

/** Fakes all the alarms that `doctor --strict` wants for a consumer, and any others. */
function serveAlarms(...others: readonly object[]): void {
  const Dimensions = [{ Value: queueName(world.queue.deadLetterUrl ?? '') }]
  const dead = {
    AlarmName: 'Dead',
    MetricName: 'ApproximateNumberOfMessagesVisible',
    Dimensions,
    AlarmActions: ['page'],
  }
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({
    MetricAlarms: [dead, ...queueAlarms(), ...others],
  }))
}

it('`doctor --strict` reports a stopped consumer with an empty queue, but passes', async () => {
  const { lambda } = await deploy(1)
  serveAlarms()
  lambda.reserved = { 'function-0': 0 }
  const { code, out } = await doctor('--strict')
  expect(code).toBe(EXIT.ok)
  expect(out).toContain('(function-0) has a reserved concurrency of 0 (note)')
  expect(out).not.toContain('No problems')
})

it('`doctor --strict` notes a reservation without a maximum, passes, and changes nothing with --fix', async () => {
  const { lambda } = await deploy(1)
  serveAlarms()
  lambda.reserved = { 'function-0': 5 }
  const { code, out } = await doctor('--strict')
  expect(code).toBe(EXIT.ok)
  expect(out.replaceAll(/\s+/g, ' ')).toContain(
    '(function-0) has a reserved concurrency of 5, but its mapping has no maximum concurrency (note)',
  )
  expect(JSON.parse((await doctor('--fix', '--yes', '--json')).out).fixes).toEqual([])
})

it('`doctor --strict` notes that it cannot check encrypted filters, and passes', async () => {
  const { lambda } = await deploy(1)
  serveAlarms()
  lambda.mapping = { KMSKeyArn: 'arn:aws:kms:eu-west-1:111111111111:key/filters' }
  const { code, out } = await doctor('--strict')
  expect(code).toBe(EXIT.ok)
  expect(out.replaceAll(/\s+/g, ' ')).toContain('could not be checked (encrypted with a KMS key) (note)')
})

/** Adds an outbox, and the alarms that the constructs deploy. Only they name the verifier. */
async function deployWithVerifier() {
  const template = synthesise((stack) => {
    new TransactionalOutbox(stack, 'Outbox', { verify: true }).addConsumer('Shop', { handler: someFunction(stack) })
  })
  const { outboxTable } = world.system
  const { lambda } = await deploy(1, { 'Shop/Outbox': { kind: 'outbox', outboxTable, relay: 'r', sweeper: 's' } })
  serveAlarms(
    ...Object.values(template.findResources('AWS::CloudWatch::Alarm')).map(({ Properties }) => ({
      MetricName: Properties.MetricName,
      AlarmDescription: textOf(Properties.AlarmDescription),
      Dimensions: [{ Value: outboxTable }],
    })),
  )
  return lambda
}

async function findingsLike(pattern: RegExp): Promise<readonly Finding[]> {
  const { findings }: { findings: Finding[] } = JSON.parse((await doctor('--json')).out)
  return findings.filter(({ resource, wrong }) => pattern.test(`${resource} ${wrong}`))
}

it('`doctor` finds a stopped verifier through the alarm that the constructs deploy', async () => {
  const lambda = await deployWithVerifier()
  lambda.reserved = { OutboxVerifier: 0, OutboxRelay: 0, OutboxSweeper: 0 }
  expect(await findingsLike(/has a reserved concurrency of 0$/)).toMatchObject([
    { resource: 'verifier (OutboxVerifier)', severity: 'warning', note: true },
  ])
})

it('`doctor` reports each function that Lambda cannot invoke, and notes a verifier that it may not read', async () => {
  const lambda = await deployWithVerifier()
  lambda.settings = { State: 'Inactive', StateReasonCode: 'SubnetOutOfIPAddresses', StateReason: 'No address.' }
  const wrong = 'is in the state Inactive (SubnetOutOfIPAddresses: No address.)'
  expect(await findingsLike(/state/)).toMatchObject(
    ['relay (r)', 'sweeper (s)', 'verifier (OutboxVerifier)', 'consumer c0 (function-0)'].map((resource) => ({
      severity: 'error',
      resource,
      wrong,
    })),
  )

  lambda.denied = 'OutboxVerifier'
  expect(await findingsLike(/verifier/)).toMatchObject([
    { wrong: 'could not be checked (AccessDeniedException)', note: true },
  ])
})

it.each([
  [{ State: 'Active', LastUpdateStatus: 'InProgress' }, EXIT.ok, undefined],
  [{ State: 'Inactive', StateReasonCode: 'Idle', StateReason: 'The function is idle.' }, EXIT.ok, undefined],
  [{ State: 'ActiveNonInvocable' }, EXIT.ok, undefined],
  [{ State: 'Pending', StateReasonCode: 'Restoring' }, EXIT.ok, 'is in the state Pending (Restoring) (note)'],
  [{ State: 'Deactivated' }, EXIT.ok, 'is in the state Deactivated (note)'],
  [{ State: 'Failed', LastUpdateStatus: 'Failed' }, EXIT.incomplete, 'is in the state Failed'],
  [
    { LastUpdateStatus: 'Failed', LastUpdateStatusReasonCode: 'InvalidSubnet', LastUpdateStatusReason: 'Gone.' },
    EXIT.incomplete,
    'could not be updated (InvalidSubnet: Gone.)',
  ],
  [
    { State: 'Active', Environment: { Error: { ErrorCode: 'DisabledException' } } },
    EXIT.incomplete,
    'has environment variables whose KMS key is unusable (DisabledException)',
  ],
])('`doctor --strict` judges a function with %j', async (settings, exit, wrong) => {
  const { lambda } = await deploy(1)
  serveAlarms()
  lambda.settings = settings
  const { code, out } = await doctor('--strict')
  const found = out.replaceAll(/\s+/g, ' ').match(/(?<=consumer c0 \(function-0\) ).*?(?= effect )/g) ?? []
  expect({ code, found }).toEqual({ code: exit, found: wrong === undefined ? [] : [wrong] })
})

it('`doctor` fails for a deactivated function that events wait for', async () => {
  const lambda = await deployWithVerifier()
  lambda.settings = { State: 'Deactivated' }
  onTestFinished(async () => void (await world.system.sqs.send(new PurgeQueueCommand({ QueueUrl: world.queue.url }))))
  await world.aws.sqs.send(
    new SendMessageCommand({
      QueueUrl: world.queue.url,
      MessageBody: '{}',
      MessageGroupId: 'g',
      MessageDeduplicationId: 'd',
    }),
  )
  expect(await findingsLike(/Deactivated/)).toMatchObject([
    { resource: 'relay (r)', severity: 'error' },
    { resource: 'sweeper (s)', severity: 'error' },
    { resource: 'consumer c0 (function-0)', severity: 'error' },
    { resource: 'verifier (OutboxVerifier)', note: true },
  ])
})

it.each([[[]], [['--json']]])("`doctor` %j prints Lambda's reason as plain text, and no variable", async (flags) => {
  const { lambda } = await deploy(1)
  const Environment = { Variables: { API_KEY: 'hunter2' } }
  lambda.settings = { State: 'Failed', StateReason: 'one\u001b[2J\u009b\r\ntwo', Environment }
  const { out, err } = await doctor(...flags)
  expect(out).toMatch(/Failed\s+\(one.*two\)/s)
  expect(out + err).not.toMatch(/[^\P{Cc}\n]|hunter2/u)
})

it.each(['AccessDeniedException', 'InvalidParameterValueException'])(
  '`doctor --strict` fails with one finding if reading the reserved concurrency fails with %s',
  async (error) => {
    const { lambda } = await deploy(2)
    serveAlarms()
    lambda.concurrencyError = error
    const { code, out } = await doctor('--strict')
    expect(code).toBe(EXIT.incomplete)
    expect(out.replaceAll(/\s+/g, ' ')).toContain(`concurrency of 2 functions could not be checked (${error})`)
    expect(out).toContain('lambda:GetFunctionConcurrency')
  },
)

it.each([
  ['passes', 1, EXIT.ok],
  ['fails', 8, EXIT.incomplete],
])('`doctor --strict` %s for Lambda Managed Instances with a concurrency of %i', async (_, concurrency, exit) => {
  const { lambda } = await deploy(1)
  const instances = { PerExecutionEnvironmentMaxConcurrency: concurrency }
  lambda.settings = { CapacityProviderConfig: { LambdaManagedInstancesCapacityProviderConfig: instances } }
  const Dimensions = [{ Value: queueName(world.queue.deadLetterUrl ?? '') }]
  const dead = {
    AlarmName: 'Dead',
    MetricName: 'ApproximateNumberOfMessagesVisible',
    Dimensions,
    AlarmActions: ['page'],
  }
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({
    MetricAlarms: [dead, ...queueAlarms()],
  }))
  const { code, out } = await doctor('--strict')
  expect(code).toEqual(exit)
  expect(out).toEqual(expect.stringContaining('Managed Instances (note)'))
})

it('`doctor` prints each fix as a one-line command that keeps the --region flag', async () => {
  await deploy(1)
  await setQueue({ VisibilityTimeout: '20' })
  const region = `--region ${await world.system.dynamo.config.region()}`
  const lines = (await doctor(...region.split(' '))).out.split('\n').map((line) => line.trim())
  expect(lines.filter((line) => /\baws |dynamodb-outbox [a-z]/.test(line))).toEqual([
    `aws sqs set-queue-attributes --queue-url ${world.queue.url} --attributes '{"VisibilityTimeout":"1800"}' ${region}`,
    `aws cloudwatch enable-alarm-actions --alarm-names Dead ${region}`,
    `dynamodb-outbox doctor --fix --yes ${region}`,
  ])
})

it.each(['--profile', 'AWS_PROFILE'])('`doctor` adds the profile from %s to every suggested command', async (way) => {
  await deploy(1)
  await setQueue({ VisibilityTimeout: '20' })
  const folder = mkdtempSync(join(tmpdir(), 'profile-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'keys'), '[stage]\naws_access_key_id = test\naws_secret_access_key = test\n')
  vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', join(folder, 'keys'))
  const [flags, env] = way === '--profile' ? [[way, 'stage'], {}] : [[], { [way]: 'stage' }]
  const kept = expect.stringMatching(/ --profile stage$/)
  const lines = (await runCommand(['doctor', ...flags], env)).out.split('\n')
  expect(lines.filter((line) => /\baws |dynamodb-outbox [a-z]/.test(line))).toEqual([kept, kept, kept])

  const stop = new AbortController()
  const printed = Promise.withResolvers<string>()
  const io = { out: printed.resolve, err: () => {}, env, isTerminal: false, columns: 80, signal: stop.signal }
  const ended = runCli(['console', '--port', '0', '--json', ...flags], io, '0')
  onTestFinished(async () => void (await ended))
  const { origin, hash } = new URL(JSON.parse(await printed.promise).url)
  const answer = await fetch(`${origin}/api/findings`, { headers: { authorization: `Bearer ${hash.slice(1)}` } })
    .then((response) => response.json())
    .finally(() => stop.abort())
  expect(answer).toMatchObject({ findings: [{ shell: kept }, { shell: kept }] })

  const { fixes } = JSON.parse((await runCommand(['doctor', ...flags, '--fix', '--yes', '--json'], env)).out)
  expect(fixes).toMatchObject([{ command: kept }])
})

it("`doctor` finds a separately deployed consumer function through the queue's event source mapping", async () => {
  const shop = world.system.consumers[0] ?? expect.fail()
  const timeLimit = { handler: 'own/ship', seconds: 3 }
  const { lambda } = await deploy(0, {
    'Shop/Own': { kind: 'consumer', ...shop, name: 'own', ...OWN_FUNCTION, timeLimit },
  })
  const found = async (): Promise<string[]> => {
    const { code, out } = await doctor('--json')
    expect(code).toBe(EXIT.incomplete)
    const all: Record<string, string>[] = JSON.parse(out).findings
    return all
      .map(({ resource, wrong, effect }) => `${resource} ${wrong}: ${effect}`)
      .filter((one) => !/^alarm/.test(one))
  }
  lambda.own = { OUTBOX_CONSUMER: JSON.stringify(consumerEnvironment(shop)), QUEUE_URL: 'a queue of the app' }
  expect(await found()).toEqual([
    expect.stringMatching(/own \(of-own\) does not report partial batch failures: No event is lost/),
    expect.stringMatching(/own \(own\) ends after 3 s/),
  ])
  lambda.own = { OUTBOX_CONSUMER: JSON.stringify(consumerEnvironment({ ...shop, ledgerTable: 'of-another' })) }
  expect(await found()).toContainEqual(expect.stringContaining('has a different LEDGER_TABLE'))
  lambda.ownError = 'AccessDeniedException'
  expect(await found()).toEqual([
    expect.stringContaining('does not report partial batch failures: Events are lost, unless'),
    expect.stringContaining('function of consumer own (own) could not be checked (access denied)'),
  ])
  lambda.ownError = 'InvalidParameterValueException'
  const failed = await doctor()
  expect(failed.code === EXIT.ok).toEqual(false)
  expect(failed.out.includes('access denied')).toEqual(false)
})

it('`doctor --fix` warns that the next deployment will revert a fix to an externally managed resource', async () => {
  const shop = world.system.consumers[0] ?? expect.fail()
  await deploy(0, { 'Shop/Own': { kind: 'consumer', ...shop, name: 'own', ...OWN_FUNCTION } })
  const { code, out } = await doctor('--fix', '--yes')
  expect(code).toEqual(EXIT.ok)
  expect(out.replaceAll(/\s+/g, ' ')).toEqual(
    expect.stringMatching(/fixed until your next deployment: mapping .* Make the same change in your own tool/),
  )
})

it('`doctor` reports all alarms without actions in a single warning', async () => {
  await deploy(1)
  const Dimensions = [{ Value: queueName(world.queue.deadLetterUrl ?? '') }]
  const MetricAlarms = ['First', 'Second'].map((name) => ({ AlarmName: name, MetricName: name, Dimensions }))
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({ MetricAlarms }))
  expect((await doctor()).out.match(/2 alarms|First|Second/g)).toEqual(['2 alarms', 'First', 'Second'])
  const { findings } = JSON.parse((await doctor('--json')).out)
  expect(findings).toContainEqual(expect.objectContaining({ resource: 'alarms First, Second' }))
})

it('`doctor` reports a metric math alarm once, not once per metric', async () => {
  const { consumers } = await deploy(1)
  const Dimensions = [{ Value: queueName(consumers[0]?.deadLetterQueueUrl ?? '') }]
  const stat = (MetricName: string, of = Dimensions) => ({ MetricStat: { Metric: { MetricName, Dimensions: of } } })
  const MetricAlarms = [
    { AlarmName: 'Dead', AlarmActions: ['page'], Metrics: [stat('ApproximateNumberOfMessagesVisible')] },
    { AlarmName: 'New', Metrics: [{ Expression: 'm0 + m1' }, stat('NumberOfMessagesSent'), stat('SentMessageSize')] },
    { AlarmName: 'Foreign', Metrics: [stat('NumberOfMessagesSent', [{ Value: 'another-queue' }])] },
  ]
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({
    MetricAlarms: [...MetricAlarms, ...queueAlarms()],
  }))
  const { code, out } = await doctor('--json')
  expect(code).toEqual(EXIT.ok)
  expect(JSON.parse(out).findings).toMatchObject([{ resource: 'alarm New', advice: true }])
})

it('`doctor` exits with 1 while a resource is misconfigured', async () => {
  const { lambda } = await deploy(1)
  lambda.unreporting.add('function-0')
  expect((await doctor()).code).toBe(EXIT.incomplete)
  expect(await doctor('--fix', '--yes')).toMatchObject({
    code: EXIT.ok,
    out: expect.stringMatching(/^System: .* Region: /),
  })
  await setQueue({ DeduplicationScope: 'queue', FifoThroughputLimit: 'perQueue' })
  expect((await doctor()).code).toBe(EXIT.incomplete)
})

it('`doctor --fix` does not change a consumer that may belong to another outbox', async () => {
  const outbox = { kind: 'outbox', outboxTable: world.aws.outboxTable, relay: 'relay', sweeper: 'sweeper' }
  const { lambda } = await deploy(1, { 'Blue/Outbox': outbox, 'Green/Outbox': outbox })
  lambda.unreporting.add('function-0')
  expect((await doctor('--system', 'Blue', '--fix', '--yes')).out).toContain('--with-consumer Shop/c0')
  expect(lambda.unreporting.size).toBe(1)
  await doctor('--system', 'Blue', '--fix', '--yes', '--with-consumer', 'Shop/c0')
  expect(lambda.unreporting.size).toBe(0)
})

it("`doctor` prints a note when a handler's event type is not routed to its queue", async () => {
  const { dynamo: client, sqs, outboxTable, ledgerTable, clock } = world.aws
  const { url: queueUrl } = world.queue
  const outbox = { kind: 'outbox', outboxTable, relay: 'relay', sweeper: 'sweeper', queues: [queueUrl] }
  await deploy(1, { 'Shop/Outbox': outbox })
  const before = await doctor()
  expect(before.err).toMatch(/Routes were not compared with handlers/)

  const outline = { name: 'c0', handlers: [{ name: 'pay', types: ['order.placed', 'order.paid'] }], ignore: [] }
  await createLedger({ client, tableName: ledgerTable }).noteManifest?.({ outline, version: 'one', queueUrl })
  const routes = [{ type: 'order.placed', to: createSqsPublisher({ client: sqs, queueUrl }) }]
  await createSweeper({ client, tableName: outboxTable, routes, clock })()
  const note = expect.stringContaining('c0 handles order.paid, but no route')
  expect(await doctor()).toEqual({ code: before.code, out: note, err: expect.not.stringContaining('Routes were') })
  expect(JSON.parse((await doctor('--json')).out).notes).toEqual([note])
})

it('`doctor` prints a note when two consumers declare a handler on different ledgers', async () => {
  const { outboxTable, ledgerTable } = world.aws
  const notesWith = async (other: string): Promise<unknown> => {
    const { queueUrl, deadLetterQueueUrl } = world.system.consumers[0] ?? {}
    const shared = { kind: 'consumer', handler: 'f', queueUrl, deadLetterQueueUrl, handlers: ['shop/mail'] }
    await deploy(0, {
      'Shop/Outbox': { kind: 'outbox', outboxTable, relay: 'relay', sweeper: 'sweeper' },
      'Shop/Old': { ...shared, name: 'shop', ledgerTable },
      'Shop/Mail': { ...shared, name: 'Mail', ledgerTable: other },
    })
    return String(JSON.parse((await doctor('--json')).out).notes)
  }
  expect(await notesWith('wrong')).toContain('declare shop/mail. An event that reaches both takes effect twice')
  expect(await notesWith(ledgerTable)).not.toContain('twice')
})

it('`doctor` prints a note when components run different package versions', async () => {
  const { dynamo: client, outboxTable, clock } = world.aws
  await deploy(1, { 'Shop/Outbox': { kind: 'outbox', outboxTable, relay: 'relay', sweeper: 'sweeper' } })
  const beat = async (more: Partial<Heartbeat>) => {
    const heartbeat = { at: clock.now(), pending: 0, oldestPendingMs: 0, ...more }
    await client.send(new UpdateItemCommand(heartbeatUpdate(outboxTable, await client.config.region(), heartbeat)))
    const { code, out } = await doctor('--json')
    return { code, ...JSON.parse(out) }
  }
  const same = await beat({ packageVersion: PACKAGE_VERSION })
  expect(String(same.notes)).not.toContain('versions')
  expect((await doctor()).out).toContain(`All recorded package versions are ${PACKAGE_VERSION}.`)
  const mixed = await beat({ packageVersion: '9.0.0' })
  expect(mixed).toMatchObject({ code: same.code, findings: same.findings })
  expect(mixed.versions).toContainEqual(expect.objectContaining({ part: 'sweeper', version: '9.0.0' }))
  expect(mixed.notes).toContainEqual(expect.stringContaining(`were seen: ${PACKAGE_VERSION}, 9.0.0.`))
})

it('`doctor --strict` passes even if a consumer runs a different package version', async () => {
  const { consumers } = await deploy(1)
  const { queueUrl, deadLetterQueueUrl } = consumers[0] ?? expect.fail()
  const Dimensions = [{ Value: queueName(deadLetterQueueUrl) }]
  const MetricAlarms = [
    { AlarmName: 'Dead', AlarmActions: ['page'], MetricName: 'ApproximateNumberOfMessagesVisible', Dimensions },
  ]
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({
    MetricAlarms: [...MetricAlarms, ...queueAlarms()],
  }))
  const { dynamo: client, ledgerTable: tableName, clock } = world.aws
  const outline = { name: 'c0', handlers: [{ name: 'pay', types: ['order.placed'] }], ignore: [] }
  await createManifests({ client, tableName, clock }, 86_400, '9.0.0')({ outline, version: 'canary', queueUrl })
  expect(await doctor('--strict')).toMatchObject({
    code: EXIT.ok,
    out: expect.stringMatching(/9\.0\.0 +consumer c0.*Several versions.*No problems found/s),
  })
})

it("`doctor` checks 25 consumers without exceeding the Lambda API's rate limit", async () => {
  const { lambda } = await deploy(25)
  lambda.limitRate()
  lambda.disabled.add('function-24')
  const { code, out } = await doctor('--json')
  expect(code).toEqual(EXIT.incomplete)
  expect(lambda.refused).toEqual(0)
  expect(lambda.accepted.length).toEqual(75)
  expect(JSON.parse(out).findings).toMatchObject([{ resource: expect.stringContaining('c24') }, { advice: true }])
})

it("`doctor --fix` corrects a consumer's disabled mapping, but only prints the command that enables it", async () => {
  const { lambda } = await deploy(1)
  lambda.disabled.add('function-0')
  lambda.unreporting.add('function-0')
  const send = vi.spyOn(LambdaClient.prototype, 'send')

  const { code, out } = await doctor('--fix', '--yes')

  const updates = send.mock.calls.flatMap(([one]) => (one instanceof UpdateEventSourceMappingCommand ? one.input : []))
  expect(updates).toEqual([{ UUID: 'function-0', FunctionResponseTypes: ['ReportBatchItemFailures'] }])
  expect(code).toBe(EXIT.incomplete)
  expect(out.replace(/\s+/g, ' ')).toMatch(/disables a mapping on purpose.* out of order.* --enabled .*stack's code/)
})

it("two concurrent readDeployment calls together stay under the Lambda API's rate limit", async () => {
  const { lambda, consumers } = await deploy(5)
  lambda.limitRate()
  await Promise.all([1, 2].map(() => readDeployment(world.system, { name: 'consumers', consumers })))
  expect(lambda.refused).toEqual(0)
  expect(lambda.accepted.length).toEqual(30)
})

it('readDeployment returns the duration of the last scheduled `verify` scan, unless that scan is stale', async () => {
  await deploy(0)
  const system = checkSystem('test', world.system)
  const read = () =>
    readDeployment(world.system, { name: 'Shop', outboxTable: system.outboxTable ?? '', consumers: [] })
  expect(await read()).toMatchObject({ verifier: undefined, outboxTable: { load: { readCapacity: undefined } } })
  for (const [revision, [daysAgo, passDays]] of (
    [
      [1, 0.5],
      [3, undefined],
    ] as const
  ).entries()) {
    const ended = Date.now() - daysAgo * DAY
    const counts = { checked: 0, waiting: 0, unknown: 0, unchecked: [], consumers: [], sight: '' }
    const state = { since: 0, losses: noLosses(), last: { ...counts, began: ended - DAY / 2, ended } }
    await writeVerifierState(system, { state, revision }, state)
    expect((await read()).verifier).toEqual({ passDays })
  }
})

it.each([
  ['PK', 'S', 'SK'],
  ['pk', 'N', 'sk'],
  ['pk', 'S', 'id'],
] as const)(
  '`doctor` reports an outbox table with the keys %s:%s and %s, and does not blame the sweeper',
  async (name, type, sort) => {
    const outboxTable = `keys-${name}-${type}-${sort}`
    const definition = { ...OUTBOX_TABLE, partitionKey: { name, type }, sortKey: { name: sort, type: 'S' } }
    await world.system.dynamo.send(new CreateTableCommand(createTableInput(outboxTable, definition as TableDefinition)))
    await deploy(1, { 'Shop/Outbox': { kind: 'outbox', outboxTable, relay: 'relay', sweeper: 'sweeper' } })

    const { code, out } = await doctor()

    expect(code).toBe(EXIT.incomplete)
    expect(out.replace(/\s+/g, ' ')).toContain(`has the keys ${name}:${type}, ${sort}:S instead of pk:S, sk:S`)
    expect(out).not.toContain('✗ sweeper')
  },
)

it('`doctor` reports a ledger table with other keys', async () => {
  const ledgerTable = 'ledger-with-other-keys'
  const definition = { ...LEDGER_TABLE, partitionKey: { name: 'PK', type: 'S' } }
  await world.system.dynamo.send(new CreateTableCommand(createTableInput(ledgerTable, definition as TableDefinition)))
  const consumers = (await deploy(1)).consumers.map((consumer) => ({ ...consumer, ledgerTable }))

  const { code, out } = await doctor(...(await connectCommand({ ...world.system, consumers })))

  expect(code).toBe(EXIT.incomplete)
  expect(out.replace(/\s+/g, ' ')).toContain('has the keys PK:S')
})

it('`doctor` finishes for 25 consumers although DescribeTimeToLive succeeds only at each tenth attempt', async () => {
  const { consumers } = await deploy(25)
  const flags = await connectCommand({ ...world.system, consumers })
  const unthrottled = await doctor('--json', ...flags)

  const engine = process.env['AWS_ENDPOINT_URL_DYNAMODB'] ?? expect.fail()
  let throttled = 0
  const server = createServer(async (request, response) => {
    const headers = request.headers as Record<string, string>
    const body = await text(request)
    if (
      headers['x-amz-target']?.endsWith('.DescribeTimeToLive') &&
      !headers['amz-sdk-request']?.includes('attempt=10')
    ) {
      throttled += 1
      return response.writeHead(400).end('{"__type":"ThrottlingException"}')
    }
    const answer = await fetch(engine, { method: 'POST', headers, body })
    return response.writeHead(answer.status).end(await answer.text())
  })
  onTestFinished(() => server.close().closeAllConnections())
  vi.stubEnv('AWS_ENDPOINT_URL_DYNAMODB', `http://127.0.0.1:${await listen(server)}`)
  // The SDK multiplies its backoff by a random number.
  vi.spyOn(Math, 'random').mockReturnValue(0)

  expect(await doctor('--json', ...flags)).toEqual(unthrottled)
  expect(unthrottled.out).toContain('"findings"')
  expect(throttled).toBe(9 * (consumers.length + 1))
})
