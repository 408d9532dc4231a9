import assert from 'node:assert/strict'
import { join } from 'node:path'
import { paginateScan } from '@aws-sdk/lib-dynamodb'
import { pagesOf } from '../../../src/base/pages.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import type { OutboxStatus } from '../../../src/ops/index.ts'
import { outbox } from './outbox-command.ts'
import { dynamo, enableMapping, resourceId } from './sample.ts'
import { eventually, type } from './shell.ts'

/* How Lambda treats a consumer that often retries or exits. AWS documents neither. */

const STACK = 'OutboxRetries'
/** Lambda stops a chain after about 16 invocations. */
const DELIVERIES = 20
/** So many events come to one that hangs. */
const HANGS_EVERY = 20

type Effect = { readonly pk: string; readonly commits: number; readonly attempt: number; readonly finishedAt: number }

export async function deployRetries(folder: string): Promise<void> {
  const app = `--app "node test/e2e/deploy/retries-app.ts" --output ${join(folder, 'retries.out')}`
  await type(`npx cdk deploy ${app} --require-approval never`)
}

/** The relay sends the message, so it has the trace header in which Lambda counts invocations. */
export async function deliverOften(): Promise<void> {
  await write([{ source: 'check', type: 'check.failing', key: 'often', data: DELIVERIES }])
  const [effect] = await untilFinished('often', 1)
  assert.equal(effect?.attempt, DELIVERIES)
}

/** Lets the consumer work off two backlogs of this size. In the second one, some handlers end their process. */
export async function measureExits(size: number): Promise<string> {
  const calm = await workOff('calm', size, () => false)
  const exits = await workOff('exits', size, (n) => n % HANGS_EVERY === 0)
  return `${calm} events a second without exits, and ${exits} if one of ${HANGS_EVERY} handlers ends its process`
}

/** Returns how many events a second were finished, from the first to the last one that does not hang. */
async function workOff(name: string, size: number, hangs: (n: number) => boolean): Promise<string> {
  const mapping = await resourceId('OutboxCheckMapping', STACK)
  await enableMapping(mapping, false)
  const events = Array.from({ length: size }, (_, n) => {
    const data = hangs(n) ? 'hangs' : 'works'
    return { source: 'check', type: 'check.working', key: `${name}/${data}/${n}`, data }
  })
  await write(events)
  await eventually('the backlog', async () => {
    const { pending } = (await outbox<OutboxStatus>('status', '--system', STACK)).json
    return pending.count === 0
  })
  await enableMapping(mapping, true)
  const effects = await untilFinished(name, size)
  const times = effects.filter(({ pk }) => pk.includes('/works/')).map(({ finishedAt }) => finishedAt)
  return ((1000 * times.length) / (Math.max(...times) - Math.min(...times))).toFixed(1)
}

async function write(all: readonly NewEvent[]): Promise<void> {
  const writer = createOutbox({ documentClient: dynamo, tableName: await resourceId('OutboxTable', STACK) })
  for (const events of pagesOf(all, 100)) await writer.transact({ events })
}

/** Waits for the effects whose keys begin like this. Each must have been committed once. */
async function untilFinished(prefix: string, count: number): Promise<readonly Effect[]> {
  const TableName = await resourceId('Effects', STACK)
  let effects: Effect[] = []
  await eventually(`${count} events "${prefix}" to be handled`, async () => {
    effects = []
    for await (const { Items = [] } of paginateScan({ client: dynamo }, { TableName }))
      effects.push(...(Items as Effect[]).filter(({ pk }) => pk.startsWith(prefix)))
    assert.equal(effects.length, count)
  })
  assert.deepEqual(new Set(effects.map(({ commits }) => commits)), new Set([1]))
  return effects
}
