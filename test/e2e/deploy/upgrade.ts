import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { InvokeCommand } from '@aws-sdk/client-lambda'
import { ScanCommand } from '@aws-sdk/lib-dynamodb'
import type { OutboxStatus, RedriveSummary } from '../../../src/ops/index.ts'
import { checkCycles } from '../../support/cdk/cycles.ts'
import { folderOf, LAST_RELEASE, load } from '../../support/project/released.ts'
import { enableMapping } from './mappings.ts'
import { outbox } from './outbox-command.ts'
import { dynamo, lambda, resourceId, resourceIds } from './sample.ts'
import { eventually, type } from './shell.ts'
import { removeStack } from './things.ts'
import { verifyOnce } from './upgrade-template.ts'

const STACK = 'Upgraded'
const SYSTEM = ['--system', STACK]
const APP = join(import.meta.dirname, 'upgrade-app.ts')

/** Deploys the last release, leaves events in every place, and deploys this checkout over it. */
export async function upgradeStack(folder: string): Promise<string> {
  const outputs = join(folder, 'upgrade.json')
  // The constructs look for relay and sweeper in the folder in which the app runs.
  const cdk = (command: string, version: typeof LAST_RELEASE | 'main') =>
    type(
      `npx cdk ${command} --app "cd ${folderOf(version)} && node ${APP}" -c version=${version} --output ${join(folder, version)}`,
    )
  const deploy = `deploy --require-approval never --outputs-file ${outputs}`
  await type('node functions/build.ts --quiet', folderOf(LAST_RELEASE))
  await cdk('bootstrap', LAST_RELEASE)
  try {
    await cdk(deploy, LAST_RELEASE)
    const { OutboxTable, EffectsTable } = JSON.parse(await readFile(outputs, 'utf8'))[STACK]
    const mappings = {
      stream: await resourceId('OutboxRelayMapping', STACK),
      queue: await resourceId('OutboxShopMapping', STACK),
    }
    const keys = await leaveEvents(OutboxTable, mappings)
    const before = await resourceIds(STACK)

    await cdk(deploy, 'main')
    checkCycles(join(folder, 'main'))
    assert.partialDeepStrictEqual(await resourceIds(STACK), before)
    for (const mapping of Object.values(mappings)) await enableMapping(mapping, true)
    const { code, json } = await outbox<RedriveSummary>('redrive', '--all', '--yes', ...SYSTEM)
    assert.deepEqual([code, json.done > 0], [0, true])
    await eventually('each handler to finish each event once', async () => {
      assert.deepEqual(await countEvents(), { pending: 0, scheduled: 3, queued: 0, dead: 0 })
      const { Items = [] } = await dynamo.send(new ScanCommand({ TableName: EffectsTable }))
      assert.deepEqual(
        Items.map(({ pk, ship, mail }) => `${pk} ${ship} ${mail}`).sort(),
        keys.map((key) => `${key} 1 1`).sort(),
      )
    })
    await sweepOnce()
    await verifyOnce(STACK)
    return `${keys.length} events were handled once, and ${Object.keys(before).length} resources are the same`
  } finally {
    await removeStack(STACK)
  }
}

/** Checks that the upgraded sweeper can read the index. The stack may be deleted before its next scheduled run. */
async function sweepOnce(): Promise<void> {
  const FunctionName = await resourceId('OutboxSweeperD9EF836C', STACK)
  const { FunctionError, Payload } = await lambda.send(new InvokeCommand({ FunctionName }))
  assert.equal(FunctionError, undefined, Payload?.transformToString())
}

/** Returns the keys of the events that must be handled. Three more wait for tomorrow. */
async function leaveEvents(tableName: string, mappings: { stream: string; queue: string }): Promise<string[]> {
  const { createOutbox } = await load(LAST_RELEASE, 'src/index.ts')
  const write = async (name: string, more: object = {}): Promise<string[]> => {
    const keys = [1, 2, 3].map((n) => `${name}-${n}`)
    const events = keys.map((key) => ({ source: 'shop', type: 'order.placed', key, data: {}, ...more }))
    await createOutbox({ documentClient: dynamo, tableName }).transact({ events })
    return keys
  }
  const expectEvents = (counts: object) =>
    eventually(JSON.stringify(counts), async () => assert.partialDeepStrictEqual(await countEvents(), counts))
  const keys = [...(await write('done')), ...(await write('dead', { group: 'ann' }))]
  await expectEvents({ pending: 0, queued: 0, dead: 1 })
  await enableMapping(mappings.queue, false)
  keys.push(...(await write('queued', { group: 'ann' })))
  await expectEvents({ pending: 0, queued: 3 })
  await enableMapping(mappings.stream, false)
  keys.push(...(await write('pending', { group: 'ann' })))
  await write('tomorrow', { deliverAt: new Date(Date.now() + 86_400_000) })
  await expectEvents({ pending: 3, scheduled: 3 })
  return [...keys, ...(await write('soon', { deliverAt: new Date(Date.now() + 30_000) }))]
}

async function countEvents() {
  const {
    pending,
    scheduled,
    consumers: [shop],
  } = (await outbox<OutboxStatus>('status', ...SYSTEM)).json
  assert(shop)
  const [queued, dead] = [shop.queue, shop.deadLetters].map(({ visible, inFlight }) => visible + inFlight)
  return { pending: pending.count, scheduled: scheduled.count, queued, dead }
}
