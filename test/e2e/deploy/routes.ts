import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { GetFunctionConfigurationCommand, GetLayerVersionByArnCommand, InvokeCommand } from '@aws-sdk/client-lambda'
import { DeleteMessageCommand, ReceiveMessageCommand, SQSClient } from '@aws-sdk/client-sqs'
import { createOutbox } from '../../../src/index.ts'
import { TIME_LIMITS } from './clients.ts'
import { deployFromBucket, deployWithSamCli, NESTED } from './nested-stack.ts'
import { outbox } from './outbox-command.ts'
import { follow, typeCommands, writeFiles } from './pages.ts'
import { lambda, resourceIds } from './sample.ts'
import { eventually } from './shell.ts'
import { createBucket, lowerSweeperMemory, PAGE, releasedCli } from './template.ts'
import { removeStack } from './things.ts'

const ROUTES = `${PAGE}#send-to-your-own-queues-topics-and-buses`
const STACK = 'shop'

/** A queue that gets one type of event from the topic of the page. */
const subscriber = (name: string, event: string): string => `
  ${name}:
    Type: AWS::SQS::Queue
  ${name}Policy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref ${name}]
      PolicyDocument:
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: !GetAtt ${name}.Arn
            Condition: { ArnEquals: { aws:SourceArn: !Ref Orders } }
  ${name}Subscription:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref Orders
      Protocol: sqs
      Endpoint: !GetAtt ${name}.Arn
      RawMessageDelivery: true
      FilterPolicy: { event: [${event}] }
`

/**
 * Deploys a released template with routes and no consumer inside a SAM stack, from a bucket. Then it follows the page,
 * and adds a consumer, a queue and a bus.
 */
export async function deployNestedRoutes(folder: string, deploy: (folder: string) => Promise<void>): Promise<string> {
  const [first, second] = [join(folder, 'routes'), join(folder, 'consumer')]
  await createBucket()
  await prepare(first)
  await follow('docs/guides/without-cdk.md#send-to-your-own-queues-topics-and-buses', first, await releasedCli())
  await lowerSweeperMemory(first)
  await deployFromBucket(first)
  const app = await resourceIds(STACK)
  const [, nested = ''] = String(app['Outbox']).split('/')
  const before = await resourceIds(nested)
  assert.deepEqual(Object.keys(before).filter(isLedger), [])
  await checkSubscribers(app, before, 'o-1')
  await checkOperatorsView([])

  await prepare(second, true)
  await typeCommands(ROUTES, second, { '--routes': 'src/ship-order.ts --own-functions --routes' })
  await lowerSweeperMemory(second)
  await deploy(second)
  const after = await resourceIds(nested)
  assert.partialDeepStrictEqual(after, before)
  assert.equal(Object.keys(after).filter(isLedger).length, 1)
  const grown = await resourceIds(STACK)
  await checkSubscribers(grown, after, 'o-2')
  assert.equal(JSON.parse(await takeOne(idOf(after, 'OutboxShippingQueue'))).data, 'o-2')
  assert.equal(await takeOne(grown['Jobs']), 'o-2')
  assert.equal(JSON.parse(await takeOne(grown['Audit'])).detail.data, 'o-2')
  await checkOperatorsView(['shipping'])
  await removeStack(STACK)
  return `2 filtered queues, and the outbox's ${Object.keys(before).length} resources stayed`
}

/** Creates the page's stack with all that SAM must upload: a verifier, and so many routes that they need a layer. */
export async function createNestedWithSam(folder: string): Promise<void> {
  await prepare(folder)
  const routes = JSON.parse(await readFile(join(folder, 'routes.json'), 'utf8'))
  routes[0].type.push(...Array.from({ length: 200 }, (_, n) => `order.passed-station-${n}`))
  await writeFile(join(folder, 'routes.json'), JSON.stringify(routes))
  await typeCommands(ROUTES, folder, { '--routes': '--verify --routes' })
  try {
    await deployWithSamCli(folder)
    const nested = await resourceIds(String((await resourceIds(STACK))['Outbox']).split('/')[1])
    // The emulator does not mount layers under /opt, so this relay cannot run. Compare the deployed code instead.
    const { Content } = await lambda.send(new GetLayerVersionByArnCommand({ Arn: nested['OutboxRelayRoutesLayer'] }))
    const functions = await Promise.all(
      ['OutboxRelay', 'OutboxSweeper', 'OutboxVerifier'].map((name) =>
        lambda.send(new GetFunctionConfigurationCommand({ FunctionName: idOf(nested, name) })),
      ),
    )
    const { files }: { files: string[] } = JSON.parse(await readFile(join(folder, 'outbox.json'), 'utf8'))
    const zips = await Promise.all(
      files.filter((file) => file.endsWith('.zip')).map((file) => readFile(join(folder, file))),
    )
    assert.deepEqual(
      [...functions, Content].map((code) => code?.CodeSha256),
      zips.map((zip) => hash('sha256', zip, 'base64')),
    )
  } finally {
    await removeStack(STACK)
  }
}

const MORE_RESOURCES = `
  Jobs:
    Type: AWS::SQS::Queue
    Properties: { FifoQueue: true, QueueName: shop-jobs.fifo }
  Bus:
    Type: AWS::Events::EventBus
    Properties: { Name: shop-routes }
  Audit:
    Type: AWS::SQS::Queue
  AuditPolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref Audit]
      PolicyDocument:
        Statement:
          - { Effect: Allow, Principal: { Service: events.amazonaws.com }, Action: sqs:SendMessage, Resource: !GetAtt Audit.Arn }
  AuditRule:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref Bus
      EventPattern: { detail-type: [order.placed] }
      Targets: [{ Id: audit, Arn: !GetAtt Audit.Arn }]
`
const MORE_PARAMETERS = `
        JobsFifoQueueUrl: !Ref Jobs
        AuditBusArn: !GetAtt Bus.Arn
        DestinationKeyArns: !Sub arn:aws:kms:\${AWS::Region}:\${AWS::AccountId}:key/1234abcd`
const MORE_ROUTE = {
  type: 'order.placed',
  to: [
    { kind: 'sqs', name: 'jobs.fifo', body: 'data' },
    { kind: 'event-bus', name: 'audit' },
  ],
}

/** Writes the files of the page, and adds two subscribers to its SAM template. */
async function prepare(folder: string, hasAllKinds = false): Promise<void> {
  for (const section of [`${PAGE}#the-code`, ROUTES, NESTED]) await writeFiles(section, folder)
  const read = (name: string): Promise<string> => readFile(join(folder, name), 'utf8')
  let app =
    (await read('template.yaml')) + subscriber('Placed', 'order.placed') + subscriber('Canceled', 'order.canceled')
  if (hasAllKinds) {
    app = app.replace(/OrdersTopicArn: .*/, (line) => line + MORE_PARAMETERS) + MORE_RESOURCES
    await writeFile(join(folder, 'routes.json'), JSON.stringify([...JSON.parse(await read('routes.json')), MORE_ROUTE]))
  }
  await writeFile(join(folder, 'template.yaml'), app)
}

type Ids = Readonly<Record<string, string>>

const isLedger = (id: string): boolean => /Ledger[0-9A-F]{8}$/.test(id)

const idOf = (ids: Ids, name: string): string =>
  Object.entries(ids).find(([id]) => id.slice(0, -8) === name)?.[1] ?? assert.fail(`The stack has no ${name}`)

/** Places an order with the page's producer, and cancels it. Each queue must get only its own event. */
async function checkSubscribers(app: Ids, nested: Ids, orderId: string): Promise<void> {
  const Payload = JSON.stringify({ orderId })
  const placed = await lambda.send(new InvokeCommand({ FunctionName: app['PlaceOrder'], Payload }))
  assert.equal(placed.FunctionError, undefined, placed.Payload?.transformToString())
  const events = [{ source: 'shop', type: 'order.canceled', data: { orderId } }]
  await createOutbox({ tableName: idOf(nested, 'OutboxTable') }).transact({ events })
  assert.equal(await takeOne(app['Canceled']), Payload)
  assert.equal(await takeOne(app['Placed']), orderId)
  for (const queue of ['Placed', 'Canceled']) assert.deepEqual(await take(app[queue]), [])
}

/** The CLI finds the nested outbox by its parent's name, and knows only the consumers that exist. */
async function checkOperatorsView(consumers: readonly string[]): Promise<void> {
  const { json } = await outbox<{ consumers: readonly { name: string }[] }>('status', '--system', STACK)
  assert.deepEqual(
    json.consumers.map(({ name }) => name),
    consumers,
  )
}

async function take(QueueUrl: string | undefined): Promise<readonly string[]> {
  const sqs = new SQSClient(TIME_LIMITS)
  const { Messages = [] } = await sqs.send(new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages: 10 }))
  for (const { ReceiptHandle } of Messages) await sqs.send(new DeleteMessageCommand({ QueueUrl, ReceiptHandle }))
  return Messages.map(({ Body = '' }) => Body)
}

async function takeOne(queueUrl: string | undefined): Promise<string> {
  const bodies: string[] = []
  await eventually(`a message in ${queueUrl}`, async () => bodies.push(...(await take(queueUrl))) > 0)
  assert.equal(bodies.length, 1, bodies.join('\n'))
  return String(bodies[0])
}
