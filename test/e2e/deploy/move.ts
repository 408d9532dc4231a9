import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { GetCommand } from '@aws-sdk/lib-dynamodb'
import { createOutbox } from '../../../src/index.ts'
import type { OutboxStatus, VerifyResult } from '../../../src/ops/index.ts'
import { upTo } from '../../support/up-to.ts'
import { outboxAs } from './outbox-command.ts'
import { dynamo } from './sample.ts'
import { eventually, type, untilQueueHasChanged } from './shell.ts'
import { removeStack } from './things.ts'

const STACK = 'OutboxMove'
const GROUPS = ['free', 'held']
const TRAFFIC_EVERY_MS = 3000

const command = async <Json>(...argv: readonly string[]): Promise<Json> =>
  (await outboxAs<Json>(process.env, ...argv, '--system', STACK)).json

/** Follows "Move a handler to another consumer", with events during both deployments and a group that stays held. */
export async function moveHandler(folder: string): Promise<string> {
  const file = join(folder, 'move.json')
  const flags = `--output ${join(folder, 'move.out')} --require-approval never --outputs-file ${file}`
  const deploy = (stage: string) =>
    type(`npx cdk deploy --app "node test/e2e/deploy/move-app.ts" -c stage=${stage} ${flags}`)
  await deploy('before')
  const { OutboxTable, SeenTable } = JSON.parse(await readFile(file, 'utf8'))[STACK]
  const outbox = createOutbox({ documentClient: dynamo, tableName: OutboxTable })
  let steps = 0
  const takeStep = (): Promise<unknown> => {
    const data = ++steps
    return outbox.transact({ events: GROUPS.map((group) => ({ source: 'shop', type: 'step.taken', group, data })) })
  }
  const underTraffic = async (work: Promise<unknown>): Promise<void> => {
    const ended = work.then(() => true)
    while (!(await Promise.race([ended, sleep(TRAFFIC_EVERY_MS, false)]))) await takeStep()
    await takeStep()
  }
  const expectSteps = (id: string): Promise<void> =>
    eventually(`the steps of ${id}`, async () => {
      const { Item } = await dynamo.send(new GetCommand({ TableName: SeenTable, Key: { id } }))
      assert.deepEqual(Item?.['steps'], upTo(steps))
    })

  for (const _ of upTo(3)) await takeStep()
  await underTraffic(deploy('during'))
  // On AWS, these are the page's three minutes.
  for (const _ of upTo(3)) await untilQueueHasChanged()
  await takeStep()
  await eventually('the old queue to drain, while the new one fills', async () => {
    const { consumers } = await command<OutboxStatus>('status')
    const queued = consumers.map(({ name, queue }) => [name, queue.visible + queue.inFlight > 0])
    assert.deepEqual(Object.fromEntries(queued), { shop: false, Mail: true })
  })
  await underTraffic(deploy('after'))
  for (const id of ['note free', 'mail free']) await expectSteps(id)
  // The dead letter came from the old queue, which no longer has its handler.
  await command('redrive', '--handler', 'shop/mail', '--yes')
  for (const id of ['mail held', 'note held']) await expectSteps(id)
  await eventually('verify to find all events handled', async () => {
    const { ok, waiting, skipped, notes } = await command<VerifyResult>('verify', '--after-seconds', '0')
    assert.deepEqual({ ok, waiting, skipped, notes }, { ok: true, waiting: 0, skipped: {}, notes: undefined })
  })
  await removeStack(STACK)
  return `${GROUPS.length} groups of ${steps} events, once and in order`
}
