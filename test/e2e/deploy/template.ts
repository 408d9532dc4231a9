import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type FunctionConfiguration,
  InvokeCommand,
  ListEventSourceMappingsCommand,
  paginateListFunctions,
} from '@aws-sdk/client-lambda'
import { DeleteCommand, GetCommand, PutCommand } from '@aws-sdk/lib-dynamodb'
import { createOutbox } from '../../../src/index.ts'
import type { Finding } from '../../../src/ops/doctor/deployment.ts'
import type { EventView } from '../../../src/ops/index.ts'
import { freePort } from '../../support/free-port.ts'
import { folderOf, LAST_RELEASE } from '../../support/project/released.ts'
import { enableMapping, whileDisabled } from './mappings.ts'
import { outbox } from './outbox-command.ts'
import { follow, writeFiles } from './pages.ts'
import { dynamo, lambda, resourceId, resourceIds } from './sample.ts'
import { eventually, type } from './shell.ts'

export const PAGE = 'docs/guides/without-cdk.md'
export const STACK = 'shop-outbox'
const SYSTEM = ['--system', STACK]
export const LINT = 'cfn-lint --regions us-east-1 eu-central-1 cn-north-1 us-gov-west-1 -- infra/template.json'

/** Follows the page in a folder of the shop: a template with its consumer's function moves to the Serverless Framework. */
export async function deployTemplate(folder: string): Promise<void> {
  await moveToOwnFunctions(folder, {}, (app) => follow('docs/guides/without-cdk.md#serverless-framework', app))
  // The part `tools` deploys these.
  for (const section of ['sam', 'terraform', 'attach-a-policy-to-an-existing-role'])
    await writeFiles(`${PAGE}#${section}`, folder)
  await type('cfn-lint template.yaml && hcl2tojson --quiet outbox.tf && hcl2tojson --quiet existing-role.tf', folder)
  // This test has installed MiniStack already, and runs on the same corrections.
  await follow('docs/guides/without-cdk.md#try-it-on-an-emulator', join(folder, '..'), {
    'pip install': 'pip install --dry-run --no-index --no-deps',
    'python node_modules': `env GATEWAY_PORT=${await freePort()} python node_modules`,
  })
}

/**
 * Deploys the template with its consumer's function, and leaves an event in the queue. Then it adds `--own-functions`, and
 * lets `deployFunctions` follow a recipe. `names` apply to the first template.
 */
export async function moveToOwnFunctions(
  folder: string,
  names: Readonly<Record<string, string>>,
  deployFunctions: (folder: string) => Promise<unknown>,
): Promise<void> {
  const [before, after] = [join(folder, 'before'), join(folder, 'after')]
  await createBucket()
  await writeFiles(`${PAGE}#the-code`, before)
  await follow('docs/guides/without-cdk.md#let-the-template-deploy-the-consumers', before, names)
  await lowerSweeperMemory(before)
  await follow('docs/guides/without-cdk.md#the-stack', before, names)
  await type(LINT, before)
  const stores = Object.entries(await resourceIds(STACK)).filter(([id]) => /(Table|Ledger|Queue)[0-9A-F]{8}$/.test(id))
  await enableMapping(await resourceId('OutboxShippingMapping', STACK), false)
  const waiting = randomUUID()
  const events = [{ source: 'shop', type: 'order.placed', key: `placed/${waiting}`, data: waiting }]
  await createOutbox({ tableName: await resourceId('OutboxTable', STACK) }).transact({ events })
  await eventually('the event to be relayed', async () => (await show(waiting)).row?.state === 'relayed')

  await writeFiles(`${PAGE}#the-code`, after)
  await follow('docs/guides/without-cdk.md#the-template', after)
  await lowerSweeperMemory(after)
  await follow('docs/guides/without-cdk.md#the-stack', after)
  await type(LINT, after)
  assert.partialDeepStrictEqual(await resourceIds(STACK), Object.fromEntries(stores))
  await deployFunctions(after)
  await untilHandled(waiting, 1)
  await failOnce()
  assert.deepEqual(await findingsAboutConsumer(), [])
  // If the released command dropped the consumer, its `forget` and `verify` would skip it in silence.
  const old = await type(`node src/cli/bin.ts status ${SYSTEM.join(' ')} --json || [ $? = 1 ]`, folderOf(LAST_RELEASE))
  assert.match(old, /"name":"shipping"/)
}

/** The emulator limits each function to 512 MB. */
export async function lowerSweeperMemory(folder: string): Promise<void> {
  const path = join(folder, 'infra/template.json')
  const edited = (await readFile(path, 'utf8')).replace(/(?<="MemorySize": ?)1769/, '512')
  assert.equal(Math.max(...(edited.match(/(?<="MemorySize": ?)\d+/g) ?? []).map(Number)), 512)
  await writeFile(path, edited)
}

/** Builds the template of the last release. Returns the names with which a page's commands run that release. */
export async function releasedCli(): Promise<Readonly<Record<string, string>>> {
  await type('node functions/build.ts --quiet && node cdk/template/build-template.ts', folderOf(LAST_RELEASE))
  return { 'npx dynamodb-outbox': `node ${join(folderOf(LAST_RELEASE), 'src/cli/bin.ts')}` }
}

export const createBucket = (): Promise<string> => type('aws s3 ls s3://my-code || aws s3 mb s3://my-code')

const show = async (order: string): Promise<EventView> =>
  (await outbox<EventView>('show', 'shop', `placed/${order}`, ...SYSTEM)).json

/** The function of a recipe, by its file. */
export async function ownFunction(file: 'place-order' | 'ship-order'): Promise<FunctionConfiguration> {
  const variable = file === 'ship-order' ? 'OUTBOX_CONSUMER' : 'OUTBOX_TABLE'
  const table = await resourceId('OutboxTable', STACK)
  for await (const { Functions = [] } of paginateListFunctions({ client: lambda }, {})) {
    const found = Functions.find(({ Handler, Environment }) => {
      return /(^|\/)([\w-]+)\./.exec(Handler ?? '')?.[2] === file && Environment?.Variables?.[variable]?.includes(table)
    })
    if (found !== undefined) return found
  }
  return assert.fail(`No function runs ${file}`)
}

export async function mappingOf({ FunctionName }: FunctionConfiguration): Promise<string> {
  const { EventSourceMappings = [] } = await lambda.send(new ListEventSourceMappingsCommand({ FunctionName }))
  return EventSourceMappings[0]?.UUID ?? assert.fail('The function has no mapping')
}

const shipmentsTable = async (): Promise<string | undefined> =>
  (await ownFunction('ship-order')).Environment?.Variables?.['SHIPMENTS_TABLE']

/** Places an order whose shipment is in the way until the handler has failed. Then the event must be handled. */
export async function failOnce(): Promise<void> {
  const [id, TableName] = [randomUUID(), await shipmentsTable()]
  const UUID = await mappingOf(await ownFunction('ship-order'))
  await dynamo.send(new PutCommand({ TableName, Item: { id, inTheWay: true } }))
  const { FunctionName } = await ownFunction('place-order')
  const placed = await lambda.send(new InvokeCommand({ FunctionName, Payload: JSON.stringify({ orderId: id }) }))
  assert.equal(placed.FunctionError, undefined, placed.Payload?.transformToString())
  await eventually('the first attempt to fail', async () => (await show(id)).handlers[0]?.status === 'failed')
  // On a busy machine, a further attempt may have begun by now.
  await whileDisabled(UUID, async () => {
    await dynamo.send(new DeleteCommand({ TableName, Key: { id } }))
  })
  await untilHandled(id, 2)
}

/** The handler's condition refuses a second shipment, so a second commit would end as a failure. */
async function untilHandled(id: string, leastRuns: number): Promise<void> {
  await eventually('the event to be handled', async () => (await show(id)).handlers[0]?.status === 'done')
  const [handler, ...others] = (await show(id)).handlers
  assert.deepEqual(others, [])
  assert(Number(handler?.runs) >= leastRuns, JSON.stringify(handler))
  const { Item } = await dynamo.send(new GetCommand({ TableName: await shipmentsTable(), Key: { id } }))
  assert.deepEqual(Item, { id })
}

/** What `doctor` says about the consumer's function, mapping and queues. */
export async function findingsAboutConsumer(): Promise<readonly string[]> {
  const { json } = await outbox<{ findings: readonly Finding[] }>('doctor', ...SYSTEM)
  const all = json.findings.map(({ resource, wrong, effect }) => `${resource} ${wrong}: ${effect}`)
  return all.filter((text) => /shipping/i.test(text))
}
