import {
  DescribeTableCommand,
  DescribeTimeToLiveCommand,
  DynamoDBClient,
  type TimeToLiveDescription,
} from '@aws-sdk/client-dynamodb'
import {
  type EventSourceMappingConfiguration,
  GetFunctionConcurrencyCommand,
  GetFunctionConfigurationCommand,
  type LambdaClient,
  type ListEventSourceMappingsRequest,
  paginateListEventSourceMappings,
} from '@aws-sdk/client-lambda'
import { GetQueueAttributesCommand, type SQSClient } from '@aws-sdk/client-sqs'
import { chunksOf } from '../../base/chunks.ts'
import { systemClock } from '../../base/clock.ts'
import { errorName } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import type { DeployedOutbox } from '../../deployment/deployed-names.ts'
import { expandSettings, NO_METRICS_VARIABLE, VARIABLES } from '../../deployment/settings.ts'
import { loadOf } from '../../deployment/verifier-pace.ts'
import { withoutQualifier } from '../../ops/doctor/check-concurrency.ts'
import { readLedgerDenials } from '../../ops/doctor/check-denials.ts'
import { isEnabled } from '../../ops/doctor/check-mappings.ts'
import { hasRightKeys } from '../../ops/doctor/check-tables.ts'
import type {
  ConsumerFacts,
  Deployment,
  FunctionFacts,
  MappingFacts,
  QueueFacts,
  TableFacts,
  UncheckedResource,
} from '../../ops/doctor/deployment.ts'
import { readPulse } from '../../ops/status/status.ts'
import { checkSystem, type OutboxSystem } from '../../ops/system.ts'
import { isDenied } from '../../ops/unchecked.ts'
import { readVerifierState } from '../../ops/verify/dynamo-verifier-state.ts'
import { isLate } from '../../ops/verify/verifier.ts'
import { describeIndex, describeKeys, OUTBOX_TABLE } from '../../table/definition.ts'
import { cliClientConfig } from '../client-settings.ts'
import { createLambdaClient } from './lambda-client.ts'
import { readAlarms, readTopics } from './read-alarms.ts'

/**
 * Reads the configuration of the deployed tables, queues, functions and alarms, for the `doctor` command. A resource
 * that does not exist is undefined in the result. Other AWS errors are thrown.
 */
export async function readDeployment(system: OutboxSystem, names: DeployedOutbox): Promise<Deployment> {
  const deployment = await readResources(system, names)
  const [reservations, verifiers] = await Promise.all([readReservations(deployment), readVerifierFunctions(deployment)])
  const unchecked = [...(deployment.unchecked ?? []), ...verifiers.unchecked]
  const denials = await readLedgerDenials(checkSystem('doctor', system))
  return { ...deployment, denials, reservations, verifierFunctions: verifiers.found, unchecked }
}

/** Like {@link readDeployment}, but without the reserved concurrency, the verifier and the denials, which cost more requests. */
export async function readResources(system: OutboxSystem, names: DeployedOutbox): Promise<Deployment> {
  const region = await system.dynamo.config.region()
  const lambda = createLambdaClient(region)
  const [outboxTable, relay, sweeper, relayMappings, consumers, alarms] = await Promise.all([
    names.outboxTable === undefined ? undefined : readTable(system.dynamo, names.outboxTable),
    readFunction(lambda, names.relay),
    readFunction(lambda, names.sweeper),
    readMappings(lambda, names.relay),
    readConsumers(system, lambda, names),
    readAlarms(region, watchedNames(names)),
  ])
  const isReadable = hasRightKeys(outboxTable, OUTBOX_TABLE)
  const sweepers = isReadable ? (await readPulse({ ...system, consumers: [] })).sweepers : []

  return {
    now: systemClock.now(),
    region,
    names,
    outboxTable,
    relay,
    sweeper,
    relayMappings,
    hintQueues: await readHintQueues(system.sqs, relay),
    sweptAt: sweepers.find((beat) => beat.region === region)?.at,
    verifier: outboxTable && (await readVerifier(system)),
    consumers,
    alarms,
    topics: await readTopics(region, alarms),
    unchecked: [...unnamedParts(names, system), ...deniedFunctions(consumers)],
  }
}

/** Reads the functions that the alarms name as verifiers. Never throws, because a role may cover only the others. */
async function readVerifierFunctions({ region, alarms }: Deployment) {
  const lambda = createLambdaClient(region)
  const found: FunctionFacts[] = []
  const unchecked: UncheckedResource[] = []
  for (const name of new Set(alarms.flatMap(({ verifier }) => verifier ?? []))) {
    try {
      const facts = await readFunction(lambda, name)
      if (facts !== undefined) found.push(facts)
    } catch (error) {
      const advice = 'allow lambda:GetFunctionConfiguration on it, or try again'
      unchecked.push({ resource: `state of the verifier (${name})`, reason: errorName(error), advice, note: true })
    }
  }
  return { found, unchecked }
}

/** Reads the reserved concurrency of the functions that exist. Never throws. */
async function readReservations(deployment: Deployment): Promise<NonNullable<Deployment['reservations']>> {
  const { region, relay, sweeper, consumers, alarms } = deployment
  const lambda = createLambdaClient(region)
  // A function whose configuration may not be read is known only from its mapping. `deniedFunctions` reports it.
  const names = [relay, sweeper, ...consumers.map(({ handler }) => handler)].flatMap((facts) => facts?.name ?? [])
  names.push(...alarms.flatMap(({ verifier }) => verifier ?? []))

  const read = (name: string) =>
    lambda.send(new GetFunctionConcurrencyCommand({ FunctionName: withoutQualifier(name) })).then(
      ({ ReservedConcurrentExecutions: reserved }) => ({ name, ...omitUndefined({ reserved }) }),
      (error: unknown) => ({ name, error: errorName(error) }),
    )
  return Promise.all(Array.from(new Set(names), read))
}

/** The names of the outbox table and the queues, as they appear in CloudWatch metric dimensions. */
function watchedNames({ outboxTable, consumers }: DeployedOutbox): readonly string[] {
  const urls = consumers.flatMap(({ queueUrl, deadLetterQueueUrl }) => [queueUrl, deadLetterQueueUrl])
  return [outboxTable ?? [], urls.map((url) => url.slice(url.lastIndexOf('/') + 1))].flat()
}

/**
 * Lists the Lambda functions that `doctor` cannot check because no flag gave their names. With `--worker-source`, the
 * relay and the sweeper are not listed. That flag means that workers (consumers in containers) poll the outbox table
 * directly, so neither function is needed.
 */
function unnamedParts(names: DeployedOutbox, { workerSources = [] }: OutboxSystem): readonly UncheckedResource[] {
  const reason = 'you did not name it'
  const needed = names.outboxTable === undefined || workerSources.length > 0 ? [] : (['relay', 'sweeper'] as const)
  return [
    ...needed
      .filter((part) => names[part] === undefined)
      .map((part) => ({
        resource: part,
        reason,
        advice: `add --${part} <function>, or --worker-source if you use workers`,
      })),
    ...names.consumers
      .filter(({ handler, ownFunction }) => handler === undefined && !ownFunction)
      .map(({ name }) => ({
        resource: `function of consumer ${name}`,
        reason,
        advice: 'add it as the fourth part of --consumer',
      })),
  ]
}

/**
 * How many consumers are read concurrently. A higher value would not be faster, because our Lambda client paces its
 * requests. It would only leave more requests queued when one of them fails.
 */
const CONCURRENT_CONSUMERS = 3

async function readConsumers(
  system: OutboxSystem,
  lambda: LambdaClient,
  { consumers }: DeployedOutbox,
): Promise<readonly ConsumerFacts[]> {
  const facts: ConsumerFacts[] = []
  for (const page of chunksOf(consumers, CONCURRENT_CONSUMERS))
    facts.push(...(await Promise.all(page.map((consumer) => readConsumer(system, lambda, consumer)))))
  return facts
}

async function readConsumer(
  { dynamo, sqs }: OutboxSystem,
  lambda: LambdaClient,
  names: DeployedOutbox['consumers'][number],
): Promise<ConsumerFacts> {
  const { name, ownFunction, timeLimit, queueUrl, deadLetterQueueUrl, ledgerTable: ledgerName } = names
  const [queue, deadLetterQueue, ledger] = await Promise.all([
    readQueue(sqs, queueUrl),
    readQueue(sqs, deadLetterQueueUrl),
    readTable(dynamo, ledgerName),
  ])
  const found = await (ownFunction ? findFunction(lambda, queue) : readNamedFunction(lambda, names.handler))

  return {
    name,
    ownFunction,
    timeLimit,
    queueUrl,
    deadLetterQueueUrl,
    ledgerName,
    queue,
    deadLetterQueue,
    ledger,
    ...found,
  }
}

type Reader = Pick<ConsumerFacts, 'handlerName' | 'handler' | 'mappings'>

async function readNamedFunction(lambda: LambdaClient, FunctionName: string | undefined): Promise<Reader> {
  const [handler, mappings] = await Promise.all([
    readFunction(lambda, FunctionName),
    readMappings(lambda, FunctionName),
  ])
  return { handlerName: FunctionName, handler, mappings }
}

/**
 * Finds a consumer's Lambda function through its queue's event source mappings. This is for users who deploy that
 * function with their own tool. The IAM policy that we generate for operators does not cover such a function, so
 * reading its configuration may be denied. In that case only the mappings are returned.
 */
async function findFunction(lambda: LambdaClient, queue: QueueFacts | undefined): Promise<Reader> {
  const all = queue === undefined ? [] : await listMappings(lambda, { EventSourceArn: queue.arn })
  const mappings = all.toSorted((a, b) => Number(isEnabled(b)) - Number(isEnabled(a)))
  const handlerName = mappings[0]?.functionName

  try {
    return { handlerName, handler: await readFunction(lambda, handlerName), mappings }
  } catch (error) {
    if (!isDenied(error)) throw error
    return { handlerName: undefined, handler: undefined, mappings }
  }
}

function deniedFunctions(consumers: readonly ConsumerFacts[]): readonly UncheckedResource[] {
  return consumers
    .filter(({ ownFunction, handlerName, mappings }) => ownFunction && handlerName === undefined && mappings.length > 0)
    .map(({ name, mappings }) => ({
      resource: `function of consumer ${name} (${mappings[0]?.functionName})`,
      reason: 'access denied',
      advice: 'allow lambda:GetFunctionConfiguration on it, then try again',
    }))
}

/**
 * Reads the saved state of the verifier. Returns undefined if that state is missing or unreadable.
 *
 * `passDays` is the number of days that the verifier's last complete check took. It is undefined if no check has
 * finished, or if the next check is overdue.
 */
async function readVerifier(system: OutboxSystem): Promise<Deployment['verifier']> {
  const { state } = (await readVerifierState(checkSystem('doctor', system)).catch(() => undefined)) ?? {}
  if (state === undefined) return undefined
  const { last } = state
  return { passDays: last && !isLate(state, systemClock.now()) ? (last.ended - last.began) / 86_400_000 : undefined }
}

/**
 * Reads a function's configuration, keeping only this package's environment variables. Returns undefined if no name is
 * given or the function does not exist.
 */
async function readFunction(
  client: LambdaClient,
  FunctionName: string | undefined,
): Promise<FunctionFacts | undefined> {
  if (FunctionName === undefined) return undefined

  return ifExists(async () => {
    const command = new GetFunctionConfigurationCommand({ FunctionName })
    const {
      FunctionArn = '',
      Runtime = '',
      Timeout = 3,
      Environment,
      CapacityProviderConfig,
      State,
      StateReasonCode,
      StateReason,
      LastUpdateStatus,
      LastUpdateStatusReasonCode,
      LastUpdateStatusReason,
    } = await client.send(command)

    const instances = CapacityProviderConfig?.LambdaManagedInstancesCapacityProviderConfig
    const variables = expandSettings(Environment?.Variables ?? {})
    return {
      name: FunctionName,
      arn: FunctionArn,
      runtime: Runtime,
      timeoutSeconds: Timeout,
      sharesProcess: instances !== undefined && instances.PerExecutionEnvironmentMaxConcurrency !== 1,
      onManagedInstances: instances !== undefined,
      environment: Object.fromEntries(
        [...Object.values(VARIABLES), NO_METRICS_VARIABLE].map((name) => [name, variables[name]]),
      ),
      environmentError: Environment?.Error?.ErrorCode,
      state: State && { name: State, code: StateReasonCode, reason: StateReason },
      lastUpdate: LastUpdateStatus && {
        name: LastUpdateStatus,
        code: LastUpdateStatusReasonCode,
        reason: LastUpdateStatusReason,
      },
    }
  })
}

/** The event source mappings of a function. Empty if the function does not exist or was not named. */
async function readMappings(client: LambdaClient, FunctionName: string | undefined): Promise<readonly MappingFacts[]> {
  return FunctionName === undefined ? [] : listMappings(client, { FunctionName })
}

async function listMappings(
  client: LambdaClient,
  of: ListEventSourceMappingsRequest,
): Promise<readonly MappingFacts[]> {
  const mappings: MappingFacts[] = []
  await ifExists(async () => {
    for await (const page of paginateListEventSourceMappings({ client }, of))
      mappings.push(...(page.EventSourceMappings ?? []).map(mappingOf))
  })
  return mappings
}

function mappingOf(mapping: EventSourceMappingConfiguration): MappingFacts {
  return {
    id: mapping.UUID ?? '',
    sourceArn: mapping.EventSourceArn ?? '',
    functionName: mapping.FunctionArn?.replace(/^.*?:function:/, ''),
    state: mapping.State ?? '',
    startingPosition: mapping.StartingPosition,
    reportsFailures: mapping.FunctionResponseTypes?.includes('ReportBatchItemFailures') ?? false,
    bisects: mapping.BisectBatchOnFunctionError ?? false,
    batchSize: mapping.BatchSize,
    maxConcurrency: mapping.ScalingConfig?.MaximumConcurrency,
    retries: mapping.MaximumRetryAttempts,
    maxAgeSeconds: mapping.MaximumRecordAgeInSeconds,
    filters: (mapping.FilterCriteria?.Filters ?? []).flatMap(({ Pattern }) => (Pattern === undefined ? [] : [Pattern])),
    ...(mapping.KMSKeyArn && !mapping.FilterCriteria?.Filters?.length && { encryptsFilters: true }),
  }
}

async function readHintQueues(client: SQSClient, relay: FunctionFacts | undefined): Promise<readonly QueueFacts[]> {
  const urls = [VARIABLES.handOverQueueUrl, VARIABLES.wakeUpQueueUrl].flatMap((name) => relay?.environment[name] || [])
  return (await Promise.all(urls.map((url) => readQueue(client, url)))).filter((queue) => queue !== undefined)
}

function readQueue(client: SQSClient, url: string): Promise<QueueFacts | undefined> {
  return ifExists(async () => {
    const { Attributes = {} } = await client.send(
      new GetQueueAttributesCommand({ QueueUrl: url, AttributeNames: ['All'] }),
    )

    return {
      url,
      arn: Attributes.QueueArn ?? '',
      fifo: Attributes.FifoQueue === 'true',
      deduplicationScope: Attributes.DeduplicationScope,
      throughputLimit: Attributes.FifoThroughputLimit,
      visibilitySeconds: Number(Attributes.VisibilityTimeout ?? 0),
      retentionSeconds: Number(Attributes.MessageRetentionPeriod ?? 0),
      messages:
        Number(Attributes.ApproximateNumberOfMessages ?? 0) +
        Number(Attributes.ApproximateNumberOfMessagesNotVisible ?? 0),
      redrive: redriveOf(Attributes.RedrivePolicy),
    }
  })
}

function redriveOf(text: string | undefined): QueueFacts['redrive'] {
  if (text === undefined || text === '') return undefined
  const { deadLetterTargetArn = '', maxReceiveCount = 0 } = JSON.parse(text) as {
    deadLetterTargetArn?: string
    maxReceiveCount?: number | string
  }
  return { targetArn: deadLetterTargetArn, maxReceiveCount: Number(maxReceiveCount) }
}

function readTable(client: DynamoDBClient, TableName: string): Promise<TableFacts | undefined> {
  return ifExists(async () => {
    const { Table = {} } = await client.send(new DescribeTableCommand({ TableName }))
    const region = await client.config.region()
    const expiry = await readTimeToLive(region, TableName)

    const isOn = expiry?.TimeToLiveStatus === 'ENABLED' || expiry?.TimeToLiveStatus === 'ENABLING'
    return {
      name: TableName,
      keys: describeKeys(Table.KeySchema, Table),
      timeToLive: isOn ? expiry.AttributeName : undefined,
      streamArn: Table.StreamSpecification?.StreamEnabled ? Table.LatestStreamArn : undefined,
      streamView: Table.StreamSpecification?.StreamViewType,
      indexes: (Table.GlobalSecondaryIndexes ?? []).map((index) => describeIndex(index, Table)),
      hasReplicas: Table.Replicas?.some(({ RegionName }) => RegionName !== region) ?? false,
      stronglyConsistentReplicas: Table.MultiRegionConsistency === 'STRONG',
      load: loadOf(Table),
    }
  })
}

/** After a burst of four, DynamoDB may answer only one `DescribeTimeToLive` every two seconds. */
const TIME_TO_LIVE_ATTEMPTS = 10

/** Uses a client of its own, because the SDK limits the retries of a client, and many tables would use them up. */
async function readTimeToLive(region: string, TableName: string): Promise<TimeToLiveDescription | undefined> {
  const client = new DynamoDBClient({ ...cliClientConfig(), region, maxAttempts: TIME_TO_LIVE_ATTEMPTS })
  try {
    return (await client.send(new DescribeTimeToLiveCommand({ TableName }))).TimeToLiveDescription
  } finally {
    client.destroy()
  }
}

const NOT_THERE: ReadonlySet<string> = new Set([
  'ResourceNotFoundException',
  'QueueDoesNotExist',
  'AWS.SimpleQueueService.NonExistentQueue',
])

/** Undefined if the resource does not exist. Throws every other error, such as a missing permission. */
async function ifExists<T>(read: () => Promise<T>): Promise<T | undefined> {
  try {
    return await read()
  } catch (error) {
    if (NOT_THERE.has(errorName(error))) return undefined
    throw error
  }
}
