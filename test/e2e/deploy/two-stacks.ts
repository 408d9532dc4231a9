import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createOutbox } from '../../../src/index.ts'
import type { EventView } from '../../../src/ops/index.ts'
import { outbox } from './outbox-command.ts'
import { dynamo } from './sample.ts'
import { eventually, type } from './shell.ts'

const APP = '--app "node test/e2e/deploy/two-stacks-app.ts"'

/** The same app under two names, each with its outbox in a nested stack and the consumer in another one. */
export async function deployTwoStacksTwice(parent: string): Promise<void> {
  const outputs = join(parent, 'two-stacks.json')
  const out = `--output ${join(parent, 'two-stacks.out')}`
  await type(`npx cdk deploy ${APP} ${out} --all --require-approval never --outputs-file ${outputs}`)
  const values = JSON.parse(await readFile(outputs, 'utf8')) as Record<string, { readonly OutboxTable?: string }>
  for (const name of ['Blue', 'Green']) {
    const tableName = values[`${name}Shop`]?.OutboxTable ?? ''
    const event = { source: 'shop', type: 'order.placed', key: 'poisoned', data: {} }
    await createOutbox({ documentClient: dynamo, tableName }).transact({ events: [event] })
  }
  for (const name of ['Blue', 'Green']) {
    const system = ['--system', `${name}Shop/Events.Outbox`]
    await eventually('the dead letter', async () => {
      const { json } = await outbox<{ readonly total: number }>('dead-letters', ...system)
      assert.equal(json.total, 1)
    })
    await outbox('redrive', '--handler', 'shipping/ship', '--yes', ...system)
    await eventually('the event to be handled', async () => {
      const { json } = await outbox<EventView>('show', 'shop', 'poisoned', ...system)
      assert.deepEqual(
        json.handlers.map(({ status }) => status),
        ['done'],
      )
    })
  }
  await type(`npx cdk destroy ${APP} ${out} --all --force`)
}
