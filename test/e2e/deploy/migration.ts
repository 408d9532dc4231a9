import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { InvokeCommand } from '@aws-sdk/client-lambda'
import { GetCommand } from '@aws-sdk/lib-dynamodb'
import { upTo } from '../../support/up-to.ts'
import { outbox } from './outbox-command.ts'
import { dynamo, lambda } from './sample.ts'
import { eventually, type } from './shell.ts'
import { removeStack } from './things.ts'

const APP = '--app "node test/e2e/deploy/migration-app.ts"'
const COUNT = 12
const ordersOf = (time: string): readonly object[] =>
  upTo(COUNT).map((n) => ({ orderId: `${time}-${n}`, customerId: 'c-1', items: [{ name: 'thé "vert"', n }] }))

/** Places orders with `SendMessage`, and then with `transact`. The consumer stays as it is. */
export async function migrateProducer(folder: string): Promise<string> {
  const outputs = join(folder, 'migration.json')
  const flags = `--output ${join(folder, 'migration.out')} --require-approval never --outputs-file ${outputs}`
  const sent: string[] = []
  for (const time of ['before', 'after']) {
    await type(`npx cdk deploy ${APP} -c time=${time} ${flags}`)
    const { TableName, FunctionName } = JSON.parse(await readFile(outputs, 'utf8')).Migrated
    for (const order of ordersOf(time)) {
      const Payload = JSON.stringify(order)
      const placed = await lambda.send(new InvokeCommand({ FunctionName, Payload }))
      assert.equal(placed.FunctionError, undefined, placed.Payload?.transformToString())
      sent.push(Payload)
    }
    await eventually(`the bodies ${time} the change`, async () => {
      const { Item } = await dynamo.send(new GetCommand({ TableName, Key: { orderId: 'received' } }))
      assert.deepEqual(Item?.['bodies'], sent)
    })
  }
  // The CLI must work for an outbox that has none of our consumers.
  const { json } = await outbox<{ readonly total: number }>('dead-letters', '--system', 'Migrated')
  assert.equal(json.total, 0)
  await removeStack('Migrated')
  return `${COUNT} before, and ${COUNT} after`
}
