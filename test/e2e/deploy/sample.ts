import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CloudFormationClient, paginateListStackResources } from '@aws-sdk/client-cloudformation'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { GetFunctionConfigurationCommand, InvokeCommand, LambdaClient } from '@aws-sdk/client-lambda'
import { DeleteCommand, DynamoDBDocumentClient, PutCommand, paginateScan } from '@aws-sdk/lib-dynamodb'
import { ConfirmationRequested, SOURCE } from '../../../examples/shop/src/events.ts'
import type { Order } from '../../../examples/shop/src/place-order.ts'
import { systemClock } from '../../../src/base/clock.ts'
import { createOutbox } from '../../../src/index.ts'
import type { OutboxStatus } from '../../../src/ops/index.ts'
import { TIME_LIMITS } from './clients.ts'
import { outbox } from './outbox-command.ts'
import { typeDocumented } from './pages.ts'
import { eventually, ROOT, type } from './shell.ts'

const STACK = 'OutboxSample'
export const dynamo = DynamoDBDocumentClient.from(new DynamoDBClient(TIME_LIMITS))
export const lambda = new LambdaClient(TIME_LIMITS)

/** Types the command of README.md that begins like this. */
export const typeForSample = (start: string): Promise<string> =>
  typeDocumented('README.md#deploy-the-sample', start, ROOT)

/** An output of the deployed stack. */
export async function output(name: string): Promise<string> {
  const value = JSON.parse(await readFile(join(ROOT, 'outputs.json'), 'utf8'))[STACK][name]
  assert(value, `the stack has an output ${name}`)
  return value
}

/** The physical ids of all resources, by their logical ids. */
export async function resourceIds(stack = STACK): Promise<Readonly<Record<string, string>>> {
  const pages = paginateListStackResources({ client: new CloudFormationClient(TIME_LIMITS) }, { StackName: stack })
  const ids: Record<string, string> = {}
  for await (const { StackResourceSummaries = [] } of pages)
    for (const { LogicalResourceId = '', PhysicalResourceId = '' } of StackResourceSummaries)
      ids[LogicalResourceId] = PhysicalResourceId
  return ids
}

/** The physical id of the resource with this text in its logical id. */
export async function resourceId(part: string, stack = STACK): Promise<string> {
  const [id] = Object.entries(await resourceIds(stack)).flatMap(([logical, physical]) =>
    logical.includes(part) ? physical : [],
  )
  assert(id, `the stack has a resource ${part}`)
  return id
}

export async function updateInPlace(): Promise<string> {
  const before = await resourceIds()
  await type('npx cdk deploy -c keepRelayedDays=14')
  assert.deepEqual(await resourceIds(), before)
  const relay = new GetFunctionConfigurationCommand({ FunctionName: await output('Relay') })
  const { Environment } = await lambda.send(relay)
  assert.equal(Environment?.Variables?.['OUTBOX_KEEP_RELAYED_SECONDS'], String(14 * 86_400))
  return `${Object.keys(before).length} resources are the same`
}

/** Deletes the stack. Its table is gone too. */
export async function destroy(): Promise<void> {
  const TableName = await output('OutboxTable')
  await typeForSample('npx cdk destroy')
  await assert.rejects(dynamo.send(new PutCommand({ TableName, Item: {} })), { name: 'ResourceNotFoundException' })
}

export async function putShopItem(pk: string, values = {}): Promise<void> {
  await dynamo.send(new PutCommand({ TableName: await output('ShopTable'), Item: { pk, ...values } }))
}

export async function deleteShopItem(pk: string): Promise<void> {
  await dynamo.send(new DeleteCommand({ TableName: await output('ShopTable'), Key: { pk } }))
}

/** Writes one event for each key: a mail about this order must be sent. */
export async function requestMails(
  orderId: string,
  keys: readonly string[],
  clock = systemClock,
  group?: string,
): Promise<void> {
  const data = { orderId, customerId: orderId }
  const events = keys.map((key) => ConfirmationRequested.create({ source: SOURCE, key, group, data }))
  await createOutbox({ documentClient: dynamo, tableName: await output('OutboxTable'), clock }).transact({ events })
}

export async function placeOrder(order: Order): Promise<void> {
  const Payload = JSON.stringify(order)
  const answer = await lambda.send(new InvokeCommand({ FunctionName: await output('PlaceOrder'), Payload }))
  assert.deepEqual(JSON.parse(Buffer.from(answer.Payload ?? []).toString()), { placed: true })
}

/** Effects of an order, as {@link readEffects} gives them. */
export const RESERVED = 'MAIL 1, ORDER, PARCEL 1, RESERVATION reserved'
export const REJECTED = 'MAIL 1, ORDER, RESERVATION rejected'

/** What happened to each order, as the shop's table has it. The numbers say how often. */
export async function readEffects(): Promise<ReadonlyMap<string, string>> {
  const found: { readonly id: string; readonly effect: string }[] = []
  for await (const { Items = [] } of paginateScan({ client: dynamo }, { TableName: await output('ShopTable') }))
    for (const { pk, orderId, outcome, asked, prepared, available } of Items) {
      const [kind, id] = pk.split('#')
      const effect = [kind, outcome ?? asked ?? prepared ?? available ?? []].flat().join(' ')
      found.push({ id: orderId ?? id, effect })
    }
  const byOrder = Map.groupBy(found, ({ id }) => id)
  const listed = (items: typeof found) => items.map(({ effect }) => effect).toSorted()
  return new Map(Array.from(byOrder, ([id, items]) => [id, listed(items).join(', ')]))
}

/** Waits until orders have exactly these effects, and until no event is left that could change them. */
export async function expectEffects(expected: Readonly<Record<string, string>>): Promise<void> {
  const check = async () => {
    const all = await readEffects()
    assert.deepEqual(Object.fromEntries(Object.keys(expected).map((id) => [id, all.get(id)])), expected)
  }
  await eventually('the effects of orders', check)
  await eventually('all events to be handled', async () => {
    const { pending, consumers } = (await outbox<OutboxStatus>('status')).json
    return pending.count === 0 && consumers.every(({ queue }) => queue.visible + queue.inFlight === 0)
  })
  await check()
}
