import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createOutbox } from '../../../src/index.ts'
import type { EventView, Finding, OutboxStatus, RedriveSummary } from '../../../src/ops/index.ts'
import type { SearchedEvent } from '../../../src/ops/replay/search-events.ts'
import { checkCycles } from '../../support/cdk/cycles.ts'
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
    Partial<Record<'OutboxTable' | 'Operator' | 'ReaderArn' | 'Verifier', string>>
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
  const reader = await assumeRole(values['GreenShipping']?.ReaderArn ?? '')
  await searchAndDiscard(values['GreenShop']?.OutboxTable ?? '', reader, operators.GreenShop)
  await invokeVerifier(values['GreenShop']?.Verifier ?? '', parent, operators.GreenShop)
  await type(`npx cdk destroy ${APP} ${out} --all --force`)
}

/** A read-only role finds two dead letters and a scheduled event. The operator's role discards them as a list. */
async function searchAndDiscard(
  tableName: string,
  reader: NodeJS.ProcessEnv,
  operator: NodeJS.ProcessEnv,
): Promise<void> {
  const event = { source: 'script', type: 'order.placed', data: 'unwanted' }
  const events = [event, event, { ...event, deliverAt: Date.now() + 86_400_000 }]
  await createOutbox({ documentClient: dynamo, tableName }).transact({ events })
  const search = async (states: readonly string[]): Promise<readonly string[]> => {
    const flags = ['--source', 'script', '--from', '1h', '--data', '--system', 'GreenShop']
    type Found = { readonly events: readonly SearchedEvent[]; readonly unchecked?: readonly string[] }
    const { code, json } = await outboxAs<Found>(reader, 'search', ...flags)
    assert.deepEqual([code, json.unchecked], [0, undefined])
    assert.deepEqual(json.events.flatMap(({ handlers }) => handlers.map(({ state }) => state)).sort(), states)
    assert(json.events.every(({ body }) => body?.includes('unwanted')))
    return json.events.map(({ id }) => id)
  }
  const open = ['dead', 'dead', 'not started']
  await eventually('two dead letters, and the stored routes', async () => void (await search(open)))
  const discard = [
    'discard',
    ...(await search(open)),
    '--related',
    '--reason',
    'test',
    '--yes',
    '--system',
    'GreenShop',
  ]
  const { code, json } = await outboxAs<{ readonly stopped: boolean }>(operator, ...discard)
  assert.deepEqual([code, json.stopped], [0, true], JSON.stringify(json))
  await search(['discarded', 'discarded', 'discarded'])
}

/** It has its own role, and the consumer's stack has let that role read the ledger. */
async function invokeVerifier(name: string, folder: string, operator: NodeJS.ProcessEnv): Promise<void> {
  await eventually('a whole pass of the verifier', async () => {
    await type(`aws lambda invoke --function-name ${name} verified.json`, folder)
    const report = JSON.parse(await readFile(join(folder, 'verified.json'), 'utf8'))
    assert.deepEqual(report, { unaccounted: 0, unchecked: [], isLate: false, heldGroups: 0 })
  })
  const { verified } = (await outboxAs<OutboxStatus>(operator, 'status', '--system', 'GreenShop')).json
  assert.equal(typeof verified?.at, 'number')
}
