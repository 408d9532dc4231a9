import {
  Aspects,
  Aws,
  CfnCondition,
  type CfnElement,
  CfnResource,
  Fn,
  NestedStack,
  RemovalPolicies,
  RemovalPolicy,
  Stack,
  Stage,
} from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { Construct } from 'constructs'
import { describe, expect, it } from 'vitest'
import {
  OutboxConsumer,
  SqsDestination,
  TransactionalOutbox,
  type TransactionalOutboxProps,
} from '../../../cdk/index.ts'
import { createApp, resourceOf, resourcesOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { readSection } from '../../support/project/pages.ts'
import { environmentOf } from './kit.ts'

const warningsOf = (stack: Stack, id: string): readonly string[] =>
  Annotations.fromStack(stack)
    .findWarning('*', Match.stringLikeRegexp(`dynamodb-outbox:${id}`))
    .map(({ entry }) => String(entry.data))

describe("a cross-stack consumer's generated queue name", () => {
  type Place = { inStage?: boolean; id?: string; stackName?: string; queueName?: string }
  function deploy({ inStage, id = 'Billing', stackName, queueName }: Place) {
    const app = createApp()
    const scope = inStage ? new Stage(app, 'Prod') : app
    const billing = new Stack(scope, id, { ...(stackName && { stackName }) })
    const outbox = new TransactionalOutbox(new Stack(scope, 'Shop'), 'Outbox')
    outbox.addConsumer('Billing', { handler: someFunction(billing), ...(queueName && { queueName }) })
    const name = resourceOf(Template.fromStack(billing), 'AWS::SQS::Queue', 'BillingQueue').Properties['QueueName']
    return { name: String(name), warnings: warningsOf(billing, 'queue-name') }
  }

  it.each<[string, Place]>([
    ['moves into a stage', { inStage: true, stackName: 'Billing' }],
    ['gets a new construct id', { id: 'Payments', stackName: 'Billing' }],
  ])("changes, with a synthesis warning, when the consumer's stack %s", (_, place) => {
    const [before, moved] = [deploy({}), deploy(place)]
    expect(before.warnings).toEqual([])
    expect(moved.warnings).toEqual([expect.stringContaining(`'${before.name}' if it was deployed as Billing`)])
    expect(moved.warnings[0]).toContain(`It is '${moved.name}'`)
    expect(deploy({ ...place, queueName: before.name })).toEqual(before)
  })

  it('is stable across package releases for a consumer in a CDK stage', () => {
    expect(deploy({ inStage: true })).toEqual({ name: 'Prod-Billing-Billing-89123e0a.fifo', warnings: [] })
  })
})

describe('an outbox that is moved into a parent construct', () => {
  function deploy(create: (stack: Stack) => TransactionalOutbox) {
    const stack = new Stack(createApp(), 'Shop')
    const outbox = create(stack)
    return { stack, outbox, consumer: outbox.addConsumer('Orders', { handler: someFunction(stack) }) }
  }
  const atFirst = () => deploy((stack) => new TransactionalOutbox(stack, 'Outbox'))
  const idOf = ({ node }: Construct) =>
    Stack.of(node.defaultChild as CfnElement).getLogicalId(node.defaultChild as CfnElement)
  type Parts = (deployed: ReturnType<typeof deploy>) => readonly Construct[]

  /**
   * Moves the outbox into a parent construct, and keeps the old logical ids of `parts`. Returns the event source
   * mappings that synthesis warns about.
   */
  function moveKeeping(parts: Parts): readonly string[] {
    const moved = deploy((stack) => new TransactionalOutbox(new Construct(stack, 'Events'), 'Outbox'))
    const old = parts(atFirst()).map(idOf)
    for (const [n, id] of parts(moved).map(idOf).entries()) moved.stack.renameLogicalId(id, old[n] ?? '')
    return warningsOf(moved.stack, 'moved-mapping').map((text) => /renameLogicalId\('(\w+)\w{8}'/.exec(text)?.[1] ?? '')
  }
  const data: Parts = ({ outbox, consumer }) => [outbox.table, consumer.queue, consumer.ledgerTable]

  it('keeps all logical ids if it is renamed to `Default` and the parent takes its old construct id', () => {
    const moved = deploy((stack) => new TransactionalOutbox(new Construct(stack, 'Outbox'), 'Default'))
    const ids = (stack: Stack) => Object.keys(Template.fromStack(stack).toJSON()['Resources'])
    expect(ids(moved.stack)).toEqual(ids(atFirst().stack))
    expect(warningsOf(moved.stack, 'moved-mapping')).toEqual([])
  })

  it('causes a warning for each event source mapping that CloudFormation would duplicate', () => {
    expect(moveKeeping(data)).toEqual(['EventsOutboxOrdersMapping'])
    const withMapping: Parts = (deployed) => [...data(deployed), deployed.consumer.mapping]
    expect(moveKeeping(withMapping)).toEqual([])
    const withRelay: Parts = (deployed) => [
      ...withMapping(deployed),
      deployed.outbox.relay,
      deployed.outbox.node.findChild('RelayWakeUps'),
    ]
    expect(moveKeeping(withRelay).toSorted()).toEqual(['EventsOutboxRelayMapping', 'EventsOutboxRelayWakeUpsMapping'])
  })
})

describe("the outbox's CloudFormation exports", () => {
  const env = { account: '111111111111', region: 'eu-central-1' }
  function restoredIn(scope: Stack, { encryptionKey }: { encryptionKey: Key }) {
    const tableArn = `arn:aws:dynamodb:${env.region}:${env.account}:table/restored`
    const attributes = { tableArn, tableStreamArn: `${tableArn}/stream/1`, encryptionKey }
    return { table: TableV2.fromTableAttributes(scope, 'Restored', attributes), globalTable: false }
  }

  function deploy({ references = 'strong', consumer = false, stacks = 2, nested = false, restored = false }) {
    const app = createApp({ context: { '@aws-cdk/core:defaultCrossStackReferences': references } })
    const shop = new Stack(app, 'Shop', { env })
    const scope = nested ? new NestedStack(shop, 'Events') : shop
    const props = { alarms: { topic: new Topic(scope, 'Alarms') }, encryptionKey: new Key(scope, 'Key') }
    const outbox = new TransactionalOutbox(scope, 'Outbox', { ...props, ...(restored && restoredIn(scope, props)) })
    outbox.addConsumer('Orders', { handler: someFunction(scope) })
    const billing = stacks > 1 ? new Stack(app, 'Billing', { env }) : shop
    if (consumer) outbox.addConsumer('Billing', { handler: someFunction(billing), emitsEvents: true })
    const outputs = Object.values(Template.fromStack(shop).findOutputs('*'))
    const imports = JSON.stringify(Template.fromStack(billing)).matchAll(/"Fn::ImportValue":"([^"]+)"/g)
    return {
      exported: outputs.flatMap((output) => output['Export']?.Name ?? []).toSorted(),
      imported: [...new Set(Array.from(imports, ([, name]) => name))].toSorted(),
    }
  }

  it.each([
    ['top-level', false],
    ['nested', true],
  ])('outlive the last consumer that imports them, if the outbox is in a %s stack', (_, nested) => {
    const { imported } = deploy({ consumer: true, nested })
    expect(imported).toHaveLength(5)
    expect(deploy({ nested }).exported).toEqual(imported)
  })

  it('lose the old table in a restore, so the stacks that import it must be deployed first', async () => {
    expect(await readSection('docs/operate/restore.md#restore-the-outbox-table')).toContain('(#deploy-the-new-table)')
    expect(await readSection('docs/operate/restore.md#deploy-the-new-table')).toContain(
      'deploy those first with `cdk deploy --exclusively`',
    )
    const before = deploy({ consumer: true })
    const after = deploy({ consumer: true, restored: true })
    expect(after.exported).not.toEqual(expect.arrayContaining(before.imported))
    expect(before.exported).toEqual(expect.arrayContaining(after.imported))
    expect(after.exported).toEqual(expect.arrayContaining(after.imported))
  })

  function outputsBesideAnotherStack(create: (shop: Stack) => TransactionalOutbox): readonly string[] {
    const shop = new Stack(createApp({ context: { '@aws-cdk/core:defaultCrossStackReferences': 'strong' } }), 'Shop', {
      env,
    })
    new Stack(shop.node.root, 'Other', { env })
    const outbox = create(shop)
    outbox.addConsumer('Orders', { handler: someFunction(Stack.of(outbox)) })
    return Object.keys(Template.fromStack(shop).findOutputs('*'))
  }

  it('are also created if `encryptionKey` is a KMS alias instead of a key', () => {
    const outputs = outputsBesideAnotherStack(
      (shop) => new TransactionalOutbox(shop, 'Outbox', { encryptionKey: new Key(shop, 'Key').addAlias('events') }),
    )
    expect(outputs).toHaveLength(4)
  })

  it.each([
    ['the outbox', false],
    ["the outbox's nested stack", true],
  ])('are not created if %s has a CloudFormation condition', (_, nested) => {
    const outputs = outputsBesideAnotherStack((shop) => {
      const condition = new CfnCondition(shop, 'IsOn', { expression: Fn.conditionEquals(Aws.REGION, 'us-east-1') })
      const inner = nested ? new NestedStack(shop, 'Events') : undefined
      const outbox = new TransactionalOutbox(inner ?? shop, 'Outbox')
      if (inner?.nestedStackResource) inner.nestedStackResource.cfnOptions.condition = condition
      else
        Aspects.of(outbox).add({
          visit: (node) => {
            if (CfnResource.isCfnResource(node)) node.cfnOptions.condition = condition
          },
        })
      return outbox
    })
    expect(outputs).toEqual([])
  })

  it('are not created in a single-stack app, or with weak cross-stack references', () => {
    expect([deploy({ references: 'weak' }).exported, deploy({ stacks: 1 }).exported]).toEqual([[], []])
  })
})

describe('deletion protection of the outbox and ledger tables', () => {
  type Change = (outbox: TransactionalOutbox) => void
  const { DESTROY, RETAIN_ON_UPDATE_OR_DELETE } = RemovalPolicy
  const [KEPT, DELETED] = ['Retain, protected', 'Delete']

  it.each<[string, TransactionalOutboxProps, Change, readonly string[]]>([
    ['on by default', {}, () => {}, [KEPT, KEPT]],
    [
      'off after RemovalPolicies.destroy()',
      {},
      ({ node }) => RemovalPolicies.of(node.root).destroy(),
      [DELETED, DELETED],
    ],
    [
      'off for a table after applyRemovalPolicy(DESTROY)',
      {},
      ({ table }) => table.applyRemovalPolicy(DESTROY),
      [DELETED, KEPT],
    ],
    [
      'off for a table whose DeletionPolicy is overridden with Delete',
      {},
      ({ table }) => (table.node.defaultChild as CfnResource).addOverride('DeletionPolicy', 'Delete'),
      [DELETED, KEPT],
    ],
    [
      'on if RemovalPolicies.retain() overrides DESTROY',
      { removalPolicy: DESTROY },
      ({ node }) => RemovalPolicies.of(node.root).retain(),
      [KEPT, KEPT],
    ],
    [
      'off with RETAIN_ON_UPDATE_OR_DELETE, so that a failed first deployment frees the table name',
      { tableName: 'outbox', removalPolicy: RETAIN_ON_UPDATE_OR_DELETE },
      () => {},
      ['RetainExceptOnCreate', 'RetainExceptOnCreate'],
    ],
    [
      'on with RETAIN_ON_UPDATE_OR_DELETE if `deletionProtection` is true',
      { removalPolicy: RETAIN_ON_UPDATE_OR_DELETE, deletionProtection: true },
      () => {},
      ['RetainExceptOnCreate, protected', 'RetainExceptOnCreate, protected'],
    ],
    ['off if `deletionProtection` is false', { deletionProtection: false }, () => {}, ['Retain', 'Retain']],
  ])('is %s', (_, props, change, expected) => {
    const template = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', props)
      outbox.addConsumer('Orders', { handler: someFunction(stack) })
      change(outbox)
    })
    const tables = Object.values(resourcesOf(template, 'AWS::DynamoDB::GlobalTable')).map(
      ({ DeletionPolicy, Properties }) =>
        `${DeletionPolicy}${Object(Properties['Replicas'])[0].DeletionProtectionEnabled ? ', protected' : ''}`,
    )
    expect(tables).toEqual(expected)
  })

  it.each([
    [
      'is recommended in a warning if RemovalPolicies applies RETAIN_ON_UPDATE_OR_DELETE',
      RETAIN_ON_UPDATE_OR_DELETE,
      {},
      2,
    ],
    [
      'causes no warning under RETAIN_ON_UPDATE_OR_DELETE if `deletionProtection` is true',
      RETAIN_ON_UPDATE_OR_DELETE,
      { deletionProtection: true },
      0,
    ],
    ['causes no warning if RemovalPolicies applies RETAIN', RemovalPolicy.RETAIN, {}, 0],
    ['causes no warning if RemovalPolicies applies DESTROY', DESTROY, {}, 0],
  ])('%s', (_, policy, props, count) => {
    const stack = new Stack(createApp(), 'Shop')
    new TransactionalOutbox(stack, 'Outbox', props).addConsumer('Orders', { handler: someFunction(stack) })
    RemovalPolicies.of(stack).apply(policy)
    expect(warningsOf(stack, 'unprotected-table')).toEqual(
      Array(count).fill(expect.stringContaining('deletionProtection: true')),
    )
  })
})

describe('a producer and an OutboxConsumer in a nested stack', () => {
  function connect(outboxStack: Stack, consumerStack: Stack, props = {}, producerStack = consumerStack) {
    const outbox = new TransactionalOutbox(outboxStack, 'Outbox')
    outbox.addProducer(someFunction(producerStack, 'Producer'))
    const { queue } = new OutboxConsumer(consumerStack, 'Orders', { handler: someFunction(consumerStack), ...props })
    outbox.addRoute({ to: new SqsDestination(queue) })
    // `Template.fromStack` throws if the template has a dependency cycle.
    return environmentOf(Template.fromStack(outboxStack), 'OutboxRelay')['OUTBOX_ROUTES']
  }
  const parent = () => new Stack(createApp(), 'Shop')

  it('can use an outbox in the parent stack without a dependency cycle', () => {
    const shop = parent()
    expect(connect(shop, new NestedStack(shop, 'Inner'))).toMatch(/InnerNestedStack.*Outputs.*OrdersQueue/)
  })

  it("can use a `queueName` that you choose, which appears in the relay's routes", () => {
    const shop = parent()
    expect(connect(shop, new NestedStack(shop, 'Inner'), { queueName: 'orders.fifo' })).toContain('/orders.fifo')
  })

  it('require `queueName` if the outbox is in a sibling nested stack or another top-level stack', () => {
    const [shop, other] = [parent(), parent()]
    expect(() => connect(new NestedStack(shop, 'Events'), new NestedStack(shop, 'Inner'))).toThrow('set queueName')
    const billing = new Stack(other.node.root, 'Billing')
    expect(() => connect(other, billing, {}, new NestedStack(billing, 'Inner'))).toThrow('set queueName')
  })
})
