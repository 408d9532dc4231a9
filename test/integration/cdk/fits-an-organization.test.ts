import { NestedStack, Stack, Tags } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { type IVpc, Vpc } from 'aws-cdk-lib/aws-ec2'
import { ArnPrincipal, ManagedPolicy, PermissionsBoundary, Role, ServicePrincipal, User } from 'aws-cdk-lib/aws-iam'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { Construct } from 'constructs'
import { describe, expect, it } from 'vitest'
import { OutboxConsumer, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import {
  createApp,
  permissionsOf,
  resourceOf,
  resourcesOf,
  someFunction,
  synthesise,
  textOf,
} from '../../support/cdk/cdk.ts'

const A = { account: '111111111111', region: 'eu-central-1' }
const B = { account: '222222222222', region: 'eu-central-1' }
const FUNCTIONS = ['OutboxRelay', 'OutboxSweeper']
const ROW_KEY = 'kms:Decrypt, kms:DescribeKey, kms:Encrypt, kms:GenerateDataKey, kms:ReEncryptFrom, kms:ReEncryptTo'

describe('in an organization with its own CDK rules', () => {
  it("your permissions boundary and tags are applied to the outbox's resources", () => {
    const template = synthesise((stack) => {
      new TransactionalOutbox(stack, 'Outbox').addConsumer('Orders', { handler: someFunction(stack) })
      PermissionsBoundary.of(stack).apply(ManagedPolicy.fromManagedPolicyName(stack, 'Limit', 'limit'))
      Tags.of(stack).add('team', 'orders')
    })
    const roles = Object.values(resourcesOf(template, 'AWS::IAM::Role'))
    expect(roles.length).toBeGreaterThanOrEqual(4)
    for (const { Properties } of roles) expect(textOf(Properties['PermissionsBoundary'])).toMatch(/policy\/limit$/)
    const Tag = { Key: 'team', Value: 'orders' }
    const tagged = ['SQS::Queue', 'Lambda::Function', 'IAM::Role', 'Logs::LogGroup', 'CloudWatch::Alarm']
    for (const type of [...tagged, 'Lambda::EventSourceMapping'])
      for (const { Properties } of Object.values(resourcesOf(template, `AWS::${type}`)))
        expect(Properties['Tags']).toEqual([Tag])
    for (const { Properties } of Object.values(resourcesOf(template, 'AWS::DynamoDB::GlobalTable')))
      expect(Properties['Replicas']).toMatchObject([{ Tags: [Tag] }])
  })

  it('an app synthesizes without any CDK feature flags', () => {
    const stack = new Stack(createApp({ context: false }), 'Stack')
    new TransactionalOutbox(stack, 'Outbox').addConsumer('Orders', { handler: someFunction(stack), emitsEvents: true })
    expect(permissionsOf(Template.fromStack(stack), 'HandlerServiceRoleDefaultPolicy')).toHaveLength(5)
  })

  it('the relay and the sweeper can run in your VPC', () => {
    const template = synthesise((stack) => {
      const vpc = new Vpc(stack, 'Vpc', { maxAzs: 2 }) as IVpc
      new TransactionalOutbox(stack, 'Outbox', { vpc, verify: true }).addConsumer('Orders', {
        handler: someFunction(stack),
      })
    })
    for (const name of FUNCTIONS) {
      expect(resourceOf(template, 'AWS::Lambda::Function', name).Properties['VpcConfig']).toBeDefined()
      // The resource must be `*`, because IAM cannot refer to a network interface that does not exist yet.
      expect(permissionsOf(template, `${name}RoleDefaultPolicy`)).toContain(
        'Allow ec2:AssignPrivateIpAddresses, ec2:CreateNetworkInterface, ec2:DeleteNetworkInterface, ' +
          'ec2:DescribeNetworkInterfaces, ec2:DescribeSubnets, ec2:UnassignPrivateIpAddresses on *',
      )
    }
  })

  it('the relay and the sweeper can use a custom IAM role', () => {
    const template = synthesise((stack) => {
      const role = new Role(stack, 'Given', { assumedBy: new ServicePrincipal('lambda.amazonaws.com') })
      new TransactionalOutbox(stack, 'Outbox', { role }).addConsumer('Orders', { handler: someFunction(stack) })
    })
    for (const name of FUNCTIONS)
      expect(textOf(resourceOf(template, 'AWS::Lambda::Function', name).Properties['Role'])).toBe('Given.Arn')
    expect(permissionsOf(template, 'GivenDefaultPolicy')).toContain('Allow sqs:SendMessage on OutboxOrdersQueue.Arn')
  })
})

it('`encryptionKey` encrypts all tables, queues and logs with a customer managed KMS key', () => {
  const build = (stack: Stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox', { encryptionKey: new Key(stack, 'Key') })
    outbox.addConsumer('Orders', { handler: someFunction(stack), emitsEvents: true })
    outbox.grantRead(new User(stack, 'Reader'))
  }
  const template = synthesise(build, { env: A })
  for (const { Properties } of Object.values(resourcesOf(template, 'AWS::DynamoDB::GlobalTable'))) {
    expect(Properties['SSESpecification']).toEqual({ SSEEnabled: true, SSEType: 'KMS' })
    const [replica] = Properties['Replicas'] as [{ SSESpecification: { KMSMasterKeyId: unknown } }]
    expect(textOf(replica.SSESpecification.KMSMasterKeyId)).toBe('Key.Arn')
  }
  for (const { Properties } of Object.values(resourcesOf(template, 'AWS::SQS::Queue')))
    expect(textOf(Properties['KmsMasterKeyId'])).toBe('Key.Arn')
  for (const name of FUNCTIONS)
    expect(textOf(resourceOf(template, 'AWS::Logs::LogGroup', `${name}Logs`).Properties['KmsKeyId'])).toBe('Key.Arn')

  for (const role of ['OutboxRelayRole', 'OutboxSweeperRole', 'HandlerServiceRole'])
    expect(permissionsOf(template, `${role}DefaultPolicy`).join()).toContain(`Allow ${ROW_KEY} on Key.Arn`)
  const reader = permissionsOf(template, 'ReaderDefaultPolicy')
  expect(reader).toContain('Allow kms:Decrypt, kms:DescribeKey on Key.Arn')
  expect(reader.filter((permission) => permission.endsWith('on Key.Arn'))).toHaveLength(1)

  type Statement = { Principal: { Service?: unknown }; Action: readonly string[]; Condition?: unknown }
  const { KeyPolicy } = resourceOf(template, 'AWS::KMS::Key', 'Key').Properties
  const statements = (KeyPolicy as { Statement: readonly Statement[] }).Statement
  const logs = statements.filter(({ Principal }) => Principal.Service !== undefined)
  expect(logs.length).toBeGreaterThan(0)
  for (const { Principal, Action, Condition } of logs) {
    // The principal uses `AWS::URLSuffix`, because the China Regions have a different domain.
    expect(textOf(Principal.Service)).toBe('logs.eu-central-1.AWS::URLSuffix')
    expect(Action.filter((action) => action.includes('*'))).toEqual([])
    const { ArnLike } = Condition as { ArnLike: Record<string, unknown> }
    const ownLogs = 'arn:aws:logs:eu-central-1:111111111111:log-group:*'
    expect(textOf(ArnLike['kms:EncryptionContext:aws:logs:arn'])).toBe(ownLogs)
  }
})

describe('with several stacks', () => {
  it("an outbox in a nested stack uses the root stack's name in SSM parameter paths", () => {
    const stack = new Stack(createApp(), 'Shop')
    const nested = new NestedStack(stack, 'Data')
    const levels = Array.from({ length: 14 }, (_, level) => `${level}`)
    const scope = levels.reduce((parent: Construct, level) => new Construct(parent, level), nested)
    new TransactionalOutbox(scope, 'Outbox').addConsumer('Orders', { handler: someFunction(nested) })
    const parameters = Object.values(resourcesOf(Template.fromStack(nested), 'AWS::SSM::Parameter'))
    // The path contains the root stack's name, resolved at deploy time. Construct ids are joined with dots, because SSM
    // allows only 15 path levels.
    const path = `/dynamodb-outbox/referencetoShopAWSStackName/Data.${levels.join('.')}.Outbox`
    expect(parameters.map(({ Properties }) => textOf(Properties['Name']))).toEqual([path, `${path}.Orders`])
    const [outer] = Object.values(resourcesOf(Template.fromStack(stack), 'AWS::CloudFormation::Stack'))
    expect(outer?.Properties['Parameters']).toEqual({ referencetoShopAWSStackName: { Ref: 'AWS::StackName' } })
  })

  it('the relay and the sweeper can use the KMS key of a queue in another account', () => {
    const relay = 'arn:aws:iam::111111111111:role/relay'
    const build = (stack: Stack) => {
      const props = { handler: someFunction(stack), queueName: 'stock.fifo', encryptionKey: new Key(stack, 'Key') }
      new OutboxConsumer(stack, 'Stock', props).grantSend(new ArnPrincipal(relay))
    }
    const { KeyPolicy } = resourceOf(synthesise(build, { env: B }), 'AWS::KMS::Key', 'Key').Properties
    const useKey = {
      Effect: 'Allow',
      Principal: { AWS: relay },
      Action: ['kms:Decrypt', 'kms:GenerateDataKey'],
      Resource: '*',
    }
    expect((KeyPolicy as { Statement: unknown }).Statement).toContainEqual(useKey)

    const queueArn = 'arn:aws:sqs:eu-central-1:222222222222:stock.fifo'
    const keyArn = 'arn:aws:kms:eu-central-1:222222222222:key/k'
    const template = synthesise(
      (stack) => {
        const to = new SqsDestination(Queue.fromQueueAttributes(stack, 'Stock', { queueArn, keyArn }))
        new TransactionalOutbox(stack, 'Outbox', { routes: [{ to }] })
      },
      { env: A },
    )
    for (const name of FUNCTIONS)
      expect(permissionsOf(template, `${name}RoleDefaultPolicy`)).toContain(
        `Allow kms:Decrypt, kms:GenerateDataKey on ${keyArn}`,
      )
  })

  it('producers can use the KMS key of an imported outbox table', () => {
    const keyArn = 'arn:aws:kms:eu-central-1:111111111111:key/k'
    const template = synthesise((stack) => {
      const tableArn = 'arn:aws:dynamodb:eu-central-1:111111111111:table/outbox'
      const encryptionKey = Key.fromKeyArn(stack, 'Key', keyArn)
      const table = TableV2.fromTableAttributes(stack, 'Table', { tableArn, encryptionKey })
      const outbox = TransactionalOutbox.fromOutboxAttributes(stack, 'Outbox', { table })
      outbox.grantEnqueue(new User(stack, 'Writer'))
      expect(outbox.metricOldestPending().dimensions).toEqual({ service: 'outbox', Table: 'outbox' })
    })
    expect(permissionsOf(template, 'WriterDefaultPolicy')).toContain(`Allow ${ROW_KEY} on ${keyArn}`)
  })
})
