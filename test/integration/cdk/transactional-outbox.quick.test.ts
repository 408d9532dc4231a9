import { Duration, RemovalPolicy } from 'aws-cdk-lib'
import type { Template } from 'aws-cdk-lib/assertions'
import { EventBus, type IEventBus } from 'aws-cdk-lib/aws-events'
import { Tracing } from 'aws-cdk-lib/aws-lambda'
import { RetentionDays } from 'aws-cdk-lib/aws-logs'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { beforeAll, describe, expect, it } from 'vitest'
import { EventBridgeDestination, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { resourceOf, resourcesOf, someFunction, synthesise, textOf } from '../../support/cdk/cdk.ts'
import { environmentOf } from './kit.ts'

let template: Template
beforeAll(() => {
  template = synthesise((stack) => {
    const queue = new Queue(stack, 'Queue', { fifo: true })
    new TransactionalOutbox(stack, 'Outbox', {
      routes: [{ source: 'shop', to: new SqsDestination(queue, { name: 'orders' }) }],
    })
  })
})

const mappingOf = (of: Template) => resourceOf(of, 'AWS::Lambda::EventSourceMapping', 'RelayMapping')

function filterOf(of: Template): unknown {
  const { Filters } = mappingOf(of).Properties['FilterCriteria'] as { Filters: readonly { Pattern: unknown }[] }
  expect(Filters).toHaveLength(1)
  return JSON.parse(textOf(Filters[0]?.Pattern))
}

describe('TransactionalOutbox', () => {
  // The key schema, index and stream are checked in upgrade-replaces-nothing.test.ts.
  it('creates a table with a time to live, deletion protection and point-in-time recovery', () => {
    const table = resourceOf(template, 'AWS::DynamoDB::GlobalTable', 'OutboxTable')
    const recovery = { PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true } }
    expect(table).toMatchObject({
      DeletionPolicy: 'Retain',
      UpdateReplacePolicy: 'Retain',
      Properties: {
        BillingMode: 'PAY_PER_REQUEST',
        TimeToLiveSpecification: { AttributeName: 'expires', Enabled: true },
        Replicas: [{ DeletionProtectionEnabled: true, ...recovery }],
      },
    })
  })

  it.each([
    ['relay', 'OutboxRelay', 120, 512],
    ['sweeper', 'OutboxSweeper', 75, 1769],
  ])('creates the %s function with the default runtime, log group and environment', (_, name, Timeout, MemorySize) => {
    const { Properties } = resourceOf(template, 'AWS::Lambda::Function', name)
    const code = { Runtime: 'nodejs26.x', Architectures: ['arm64'], Handler: 'index.handler' }
    expect(Properties).toMatchObject({ ...code, MemorySize, Timeout })
    expect(Properties).not.toHaveProperty('ReservedConcurrentExecutions')
    expect(textOf((Properties['LoggingConfig'] as { LogGroup: unknown }).LogGroup)).toBe(`${name}Logs`)
    const log = { DeletionPolicy: 'RetainExceptOnCreate', Properties: { RetentionInDays: 90 } }
    expect(resourceOf(template, 'AWS::Logs::LogGroup', `${name}Logs`)).toMatchObject(log)
    expect(environmentOf(template, name)).toEqual({
      OUTBOX_TABLE: 'OutboxTable',
      OUTBOX_HAND_OVER_QUEUE_URL: 'OutboxRelayHandOvers',
      OUTBOX_WAKE_UP_QUEUE_URL: 'OutboxRelayWakeUps',
      OUTBOX_ROUTES: '[{"source":"shop","to":[{"kind":"sqs","name":"orders","queueUrl":"Queue"}]}]',
    })
  })

  it('applies custom memory, tracing, log level and concurrency settings to the relay and the sweeper', () => {
    const set = synthesise((stack) => {
      const settings = { memorySize: 1024, tracing: Tracing.ACTIVE, logLevel: 'WARN', reservedConcurrency: 20 } as const
      const outbox = new TransactionalOutbox(stack, 'Outbox', { ...settings, maxBatchingWindow: Duration.seconds(5) })
      outbox.addConsumer('Orders', { handler: someFunction(stack) })
    })
    const settings = { MemorySize: 1024, TracingConfig: { Mode: 'Active' } }
    for (const [name, ReservedConcurrentExecutions] of Object.entries({ OutboxRelay: 20, OutboxSweeper: 1 })) {
      const { Properties } = resourceOf(set, 'AWS::Lambda::Function', name)
      expect(Properties).toMatchObject({ ...settings, ReservedConcurrentExecutions })
      expect(environmentOf(set, name)['POWERTOOLS_LOG_LEVEL']).toBe('WARN')
    }
    expect(mappingOf(set).Properties['MaximumBatchingWindowInSeconds']).toBe(5)
  })

  it('runs the sweeper every minute, and does not repeat a failed run', () => {
    const once = { MaximumRetryAttempts: 0, MaximumEventAgeInSeconds: 60 }
    template.hasResourceProperties('AWS::Scheduler::Schedule', {
      ScheduleExpression: 'rate(1 minute)',
      State: 'ENABLED',
      FlexibleTimeWindow: { Mode: 'OFF' },
      Target: { RetryPolicy: once },
    })
    template.hasResourceProperties('AWS::Lambda::EventInvokeConfig', once)
  })

  it("subscribes the relay to the table's stream, with limited retries", () => {
    const { Properties, DependsOn = [] } = mappingOf(template)
    expect(Properties).toMatchObject({
      StartingPosition: 'TRIM_HORIZON',
      BatchSize: 1000,
      ParallelizationFactor: 1,
      FunctionResponseTypes: ['ReportBatchItemFailures'],
      BisectBatchOnFunctionError: true,
      MaximumRetryAttempts: 10,
      MaximumRecordAgeInSeconds: 82_800,
      MetricsConfig: { Metrics: ['EventCount'] },
    })
    expect(textOf(Properties['EventSourceArn'])).toBe('OutboxTable.StreamArn')
    const newRows = { shard: { S: [{ prefix: 'p#' }, { prefix: 't#' }] }, region: { S: ['AWS::Region'] } }
    expect(filterOf(template)).toEqual({ eventName: ['INSERT'], dynamodb: { NewImage: newRows } })
    // Lambda checks the permissions when it creates the mapping.
    expect(DependsOn).toContainEqual(expect.stringMatching(/^OutboxRelayRoleDefaultPolicy/))
  })

  it('deletes its tables, queues and logs together with the stack if `removalPolicy` is DESTROY', () => {
    const thrownAway = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { removalPolicy: RemovalPolicy.DESTROY })
      // Without `exactOptionalPropertyTypes`, an app can pass an explicit `undefined`. That must not override the
      // removal policy inherited from the outbox.
      const nothing = { removalPolicy: undefined } as object
      outbox.addConsumer('Orders', { handler: someFunction(stack), ...nothing })
    })
    const tables = Object.values(resourcesOf(thrownAway, 'AWS::DynamoDB::GlobalTable'))
    const queues = Object.values(resourcesOf(thrownAway, 'AWS::SQS::Queue'))
    const logs = ['OutboxRelayLogs', 'OutboxSweeperLogs'].map((id) => resourceOf(thrownAway, 'AWS::Logs::LogGroup', id))
    const policies = [...tables, ...queues, ...logs].map(({ DeletionPolicy }) => DeletionPolicy)
    expect(policies).toEqual(Array(8).fill('Delete'))
    for (const { Properties } of tables)
      expect(Properties['Replicas']).toMatchObject([{ DeletionProtectionEnabled: false }])
  })

  it('applies the props `takeOverRegions`, `keepRelayed` and `logRetention` to its resources', () => {
    const build: Parameters<typeof synthesise>[0] = (stack) => {
      const queue = new Queue(stack, 'Queue', { fifo: true })
      new TransactionalOutbox(stack, 'Outbox', {
        routes: [{ to: new SqsDestination(queue) }],
        takeOverRegions: ['eu-west-1'],
        keepRelayed: Duration.days(14),
        logRetention: RetentionDays.ONE_WEEK,
      })
    }
    const set = synthesise(build, { env: { region: 'eu-central-1' } })
    expect(filterOf(set)).toMatchObject({ dynamodb: { NewImage: { region: { S: ['eu-central-1', 'eu-west-1'] } } } })
    set.allResourcesProperties('AWS::Logs::LogGroup', { RetentionInDays: 7 })
    const variables = { OUTBOX_TAKE_OVER_REGIONS: '["eu-west-1"]', OUTBOX_KEEP_RELAYED_SECONDS: '1209600' }
    expect(environmentOf(set, 'OutboxRelay')).toMatchObject(variables)
  })

  it('passes the routes for queues and event buses to the relay in OUTBOX_ROUTES', () => {
    const routed = synthesise((stack) => {
      const queue = new SqsDestination(new Queue(stack, 'Queue', { fifo: true }))
      const bus = new EventBridgeDestination(new EventBus(stack, 'Bus') as IEventBus, { name: 'bus', detail: 'data' })
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
      outbox.addRoute({ source: ['a', 'b'], type: 't', to: [queue, bus] })
      outbox.addConsumer('Orders', { handler: someFunction(stack), source: 'shop', type: ['order.placed'] })
    })
    const queue = { kind: 'sqs', name: 'Queue', queueUrl: 'Queue' }
    const bus = { kind: 'event-bus', name: 'bus', busName: 'Bus', detail: 'data' }
    const orders = { kind: 'sqs', name: 'Orders', queueUrl: 'OutboxOrdersQueue' }
    expect(JSON.parse(environmentOf(routed, 'OutboxRelay')['OUTBOX_ROUTES'] ?? '')).toEqual([
      { source: ['a', 'b'], type: 't', to: [queue, bus] },
      { source: 'shop', type: ['order.placed'], to: [orders] },
    ])
    routed.resourceCountIs('AWS::CloudWatch::Alarm', 0)
    routed.resourceCountIs('AWS::CloudWatch::Dashboard', 0)
  })
})
