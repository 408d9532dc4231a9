import { Duration, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { type IFunction, Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { beforeAll, describe, expect, it } from 'vitest'
import { OutboxConsumer, type OutboxConsumerProps, TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, resourceOf, resourcesOf, someFunction, synthesise, textOf } from '../../support/cdk/cdk.ts'
import { environmentOf } from './kit.ts'

const withConsumer = (props: Partial<OutboxConsumerProps> = {}, timeout = Duration.seconds(3)) =>
  synthesise((stack) => {
    new OutboxConsumer(stack, 'Stock', { handler: someFunction(stack, 'Handler', { timeout }), ...props })
  })
const queueOf = (of: Template, name = 'StockQueue') => resourceOf(of, 'AWS::SQS::Queue', name)
const mappingOf = (of: Template) => resourceOf(of, 'AWS::Lambda::EventSourceMapping', 'StockMapping')
const KEPT = { DeletionPolicy: 'Retain', UpdateReplacePolicy: 'Retain' }
/**
 * Retains a resource unless its creation is rolled back. A leftover resource would block its name for the next
 * deployment.
 */
const KEPT_ONCE_CREATED = { DeletionPolicy: 'RetainExceptOnCreate', UpdateReplacePolicy: 'Retain' }

let template: Template
beforeAll(() => {
  template = withConsumer({}, Duration.minutes(5))
})

describe('OutboxConsumer', () => {
  it.each([
    ['main queue', 'StockQueue'],
    ['DLQ', 'StockDeadLetterQueue'],
  ])('creates the %s as an encrypted high-throughput FIFO queue with 14-day retention', (_, name) => {
    const throughput = { DeduplicationScope: 'messageGroup', FifoThroughputLimit: 'perMessageGroupId' }
    const more = { MessageRetentionPeriod: 1_209_600, SqsManagedSseEnabled: true }
    expect(queueOf(template, name)).toMatchObject({
      ...KEPT_ONCE_CREATED,
      Properties: { FifoQueue: true, ...throughput, ...more },
    })
  })

  it('gives the queue a 30-minute visibility timeout and a maxReceiveCount of 1000 by default', () => {
    const { Properties } = queueOf(template)
    expect(Properties).toMatchObject({ VisibilityTimeout: 1800, RedrivePolicy: { maxReceiveCount: 1000 } })
    const { deadLetterTargetArn } = Properties['RedrivePolicy'] as { deadLetterTargetArn: unknown }
    expect(textOf(deadLetterTargetArn)).toBe('StockDeadLetterQueue.Arn')
    expect(queueOf(withConsumer()).Properties['VisibilityTimeout']).toBe(1800)
  })

  it('creates standard queues with `fifo: false`', () => {
    const standard = withConsumer({ fifo: false })
    for (const name of ['StockQueue', 'StockDeadLetterQueue']) {
      expect(queueOf(standard, name).Properties).not.toHaveProperty('FifoQueue')
      expect(queueOf(standard, name).Properties).not.toHaveProperty('DeduplicationScope')
    }
  })

  it('connects the queue to the function, with partial batch responses', () => {
    const { Properties, DependsOn = [] } = mappingOf(template)
    const FunctionResponseTypes = ['ReportBatchItemFailures']
    expect(Properties).toMatchObject({
      BatchSize: 10,
      FunctionResponseTypes,
      MetricsConfig: { Metrics: ['EventCount'] },
    })
    expect(Properties).not.toHaveProperty('ScalingConfig')
    expect(textOf(Properties['EventSourceArn'])).toBe('StockQueue.Arn')
    expect(DependsOn).toContainEqual(expect.stringMatching(/^HandlerServiceRoleDefaultPolicy/))
  })

  it("configures the function's environment and event source mapping from the props", () => {
    const queues = { QUEUE_URL: 'StockQueue', DEAD_LETTER_QUEUE_URL: 'StockDeadLetterQueue' }
    expect(environmentOf(template, 'Handler')).toEqual({ ...queues, LEDGER_TABLE: 'StockLedger' })
    const set = synthesise((stack) => {
      const settings = { ledgerRetention: Duration.days(40), maxConcurrency: 20, batchSize: 5 }
      const outbox = new TransactionalOutbox(stack, 'Outbox')
      outbox.addConsumer('Stock', { handler: someFunction(stack), emitsEvents: true, ...settings })
    })
    expect(environmentOf(set, 'Handler')).toMatchObject({ OUTBOX_TABLE: 'OutboxTable', LEDGER_KEEP_DAYS: '40' })
    expect(mappingOf(set).Properties).toMatchObject({ BatchSize: 5, ScalingConfig: { MaximumConcurrency: 20 } })
  })

  it.each([
    [30, {}, undefined],
    [90, {}, '90'],
    [90, { ledgerRetention: Duration.days(40) }, '40'],
  ])('keeps the ledger as long as a `keepRelayed` of %i days, unless it has its own time', (days, own, expected) => {
    const stack = new Stack(createApp(), 'Stack')
    const outbox = new TransactionalOutbox(stack, 'Outbox', { keepRelayed: Duration.days(days) })
    const { environment } = outbox.addConsumer('Stock', { handler: someFunction(stack), ...own })
    expect(environment['LEDGER_KEEP_DAYS']).toBe(expected)
  })

  it('warns that it cannot set environment variables on a Lambda alias', () => {
    const stack = new Stack(createApp(), 'Stack')
    const alias = someFunction(stack).addAlias('live') as IFunction
    const consumer = new OutboxConsumer(stack, 'Stock', { handler: alias })
    const names = ['LEDGER_TABLE', 'QUEUE_URL', 'DEAD_LETTER_QUEUE_URL']
    const warning = Match.stringLikeRegexp(`Set its environment variables yourself.*: ${names.join(', ')}`)
    Annotations.fromStack(stack).hasWarning('/Stack/Stock', warning)
    expect(Object.keys(consumer.environment)).toEqual(names)
    // An alias does not expose its function's timeout, so the construct assumes Lambda's maximum: 6 × 900 seconds.
    expect(queueOf(Template.fromStack(stack)).Properties['VisibilityTimeout']).toBe(5400)
  })

  it.each<[string, number | undefined]>([
    ['rejects Lambda Managed Instances if perExecutionEnvironmentMaxConcurrency is not set', undefined],
    ['accepts Lambda Managed Instances if perExecutionEnvironmentMaxConcurrency is 1', 1],
  ])('%s', (_, most) => {
    const stack = new Stack(createApp(), 'Stack')
    const handler = someFunction(stack)
    new OutboxConsumer(stack, 'Stock', { handler })
    const instances = { capacityProviderArn: 'arn', ...(most && { perExecutionEnvironmentMaxConcurrency: most }) }
    const config = { lambdaManagedInstancesCapacityProviderConfig: instances }
    Object.assign(handler.node.defaultChild as object, { capacityProviderConfig: config })
    const synthesis = () => Annotations.fromStack(stack)
    if (most === 1) synthesis().hasInfo('/Stack/Stock', Match.stringLikeRegexp('Managed Instances.*ctx.signal'))
    else expect(synthesis).toThrow('Set perExecutionEnvironmentMaxConcurrency to 1')
  })

  // The key schema is checked in upgrade-replaces-nothing.test.ts.
  it('creates a ledger table with a time to live, deletion protection and point-in-time recovery', () => {
    const ledger = resourceOf(template, 'AWS::DynamoDB::GlobalTable', 'StockLedger')
    const recovery = { PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true } }
    expect(ledger).toMatchObject({
      ...KEPT,
      Properties: {
        BillingMode: 'PAY_PER_REQUEST',
        TimeToLiveSpecification: { AttributeName: 'expires', Enabled: true },
        Replicas: [{ DeletionProtectionEnabled: true, ...recovery }],
      },
    })
    expect(ledger.Properties).not.toHaveProperty('StreamSpecification')
  })

  it('prints an info message about TransactGetItems if the user supplies the ledger table', () => {
    const stack = new Stack(createApp(), 'Stack')
    const ledgerTable = TableV2.fromTableName(stack, 'Shared', 'shared') as OutboxConsumerProps['ledgerTable'] & object
    new OutboxConsumer(stack, 'Given', { handler: someFunction(stack, 'A'), ledgerTable })
    new OutboxConsumer(stack, 'Created', { handler: someFunction(stack, 'B') })
    const annotations = Annotations.fromStack(stack)
    const about = Match.stringLikeRegexp('TransactGetItems')
    expect(annotations.findInfo('*', about).map(({ id }) => id)).toEqual(['/Stack/Given'])
    annotations.hasNoWarning('*', about)
  })

  it('retains its resources if the removal policy is SNAPSHOT', () => {
    const template = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { removalPolicy: RemovalPolicy.SNAPSHOT, verify: true })
      outbox.addConsumer('Orders', { handler: someFunction(stack) })
    })
    expect(JSON.stringify(template.toJSON())).not.toContain('Snapshot')
    expect(resourceOf(template, 'AWS::SQS::Queue', 'OrdersQueue').DeletionPolicy).toBe('RetainExceptOnCreate')
    expect(resourceOf(template, 'AWS::Logs::LogGroup', 'RelayLogs').DeletionPolicy).toBe('RetainExceptOnCreate')
  })

  it('creates no queue or table when given existing queues and a ledger table', () => {
    const given = synthesise((stack) => {
      const queue = (name: string) => Queue.fromQueueArn(stack, name, `arn:aws:sqs:eu-west-1:111122223333:${name}.fifo`)
      const functionArn = 'arn:aws:lambda:eu-west-1:111122223333:function:handler'
      new OutboxConsumer(stack, 'Stock', {
        handler: LambdaFunction.fromFunctionAttributes(stack, 'Handler', { functionArn, sameEnvironment: true }),
        queue: queue('own'),
        deadLetterQueue: queue('own-dead'),
        ledgerTable: TableV2.fromTableName(stack, 'OwnLedger', 'ledger'),
      })
    })
    expect(resourcesOf(given, 'AWS::SQS::Queue')).toEqual({})
    expect(resourcesOf(given, 'AWS::DynamoDB::GlobalTable')).toEqual({})
    const EventSourceArn = 'arn:aws:sqs:eu-west-1:111122223333:own.fifo'
    expect(mappingOf(given).Properties).toMatchObject({ EventSourceArn, FunctionName: 'handler' })
  })
})
