import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createOutbox } from '../../../src/index.ts'
import type { EventView, Finding, OutboxStatus, RedriveSummary } from '../../../src/ops/index.ts'
import { checkCycles } from '../../support/cycles.ts'
import { assumeRole } from './login.ts'
import { outboxAs } from './outbox-command.ts'
import { dynamo } from './sample.ts'
import { eventually, type } from './shell.ts'

const APP = '--app "node test/e2e/deploy/two-stacks-app.ts"'

/** Each team redrives its own dead letter. The operator of one has only the permissions of `grantOperate`. */
export async function deployTwoStacksTwice(parent: string): Promise<void> {
  const outputs = join(parent, 'two-stacks.json')
  const out = `--output ${join(parent, 'two-stacks.out')}`
  await type(`npx cdk deploy ${APP} ${out} --all --require-approval never --outputs-file ${outputs}`)
  checkCycles(join(parent, 'two-stacks.out'))
  const values = JSON.parse(await readFile(outputs, 'utf8')) as Record<
    string,
    { readonly OutboxTable?: string; readonly Operator?: string; readonly Verifier?: string }
  >
  for (const name of ['Blue', 'Green']) {
    const tableName = values[`${name}Shop`]?.OutboxTable ?? ''
    const event = { source: 'shop', type: 'order.placed', key: 'poisoned', data: {} }
    await createOutbox({ documentClient: dynamo, tableName }).transact({ events: [event] })
  }
  const operators = {
    'BlueShop/Events.Outbox': process.env,
    GreenShop: await assumeRole(values['GreenShipping']?.Operator ?? ''),
  }
  for (const [name, env] of Object.entries(operators)) {
    const outbox = <Json>(...argv: readonly string[]) => outboxAs<Json>(env, ...argv, '--system', name)
    const { findings } = (await outbox<{ readonly findings: readonly Finding[] }>('doctor')).json
    assert(findings.some(({ wrong }) => wrong.includes('notify no one')))
    await eventually('the dead letter', async () => {
      const { json } = await outbox<{ readonly total: number }>('dead-letters')
      assert.equal(json.total, 1)
    })
    const { json: redriven } = await outbox<RedriveSummary>('redrive', '--handler', 'shipping/ship', '--yes')
    assert.equal(redriven.done, 1, JSON.stringify(redriven))
    await eventually('the event to be handled', async () => {
      const { json } = await outbox<EventView>('show', 'shop', 'poisoned')
      assert.deepEqual(
        json.handlers.map(({ status }) => status),
        ['done'],
      )
    })
  }
  await invokeVerifier(values['GreenShop']?.Verifier ?? '', parent, operators.GreenShop)
  await type(`npx cdk destroy ${APP} ${out} --all --force`)
}

/** It has its own role, and the consumer's stack has let that role read the ledger. */
async function invokeVerifier(name: string, folder: string, operator: NodeJS.ProcessEnv): Promise<void> {
  await eventually('a whole pass of the verifier', async () => {
    await type(`aws lambda invoke --function-name ${name} verified.json`, folder)
    const report = JSON.parse(await readFile(join(folder, 'verified.json'), 'utf8'))
    assert.deepEqual(report, { unaccounted: 0, unchecked: [], isLate: false })
  })
  const { verified } = (await outboxAs<OutboxStatus>(operator, 'status', '--system', 'GreenShop')).json
  assert.equal(typeof verified?.at, 'number')
}
