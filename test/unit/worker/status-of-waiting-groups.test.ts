import { describe, expect, it } from 'vitest'
import { retryLater } from '../../../src/consumer/index.ts'
import { type OutboxSystem, pause, readStatus } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

async function withWaitingGroup(reason: 'pause' | Error) {
  const kit = openWiredWorkers()
  if (reason === 'pause') await pause(kit.system, { by: 'ann', name: 'shop/h' })
  await kit.write({ group: 'g', data: 1 }, { group: 'g', data: 2 })
  const worker = kit.start([kit.handler('h', () => Promise.reject(reason))])
  await kit.pass(5 * MINUTE)
  await worker.stop()
  const concerns = async (more: Partial<OutboxSystem> = {}): Promise<string[]> =>
    (await kit.answered(readStatus({ ...kit.system, ...more }))).concerns.map(({ kind, text }) => `${kind}: ${text}`)
  return { kit, concerns }
}

const WAITING = /^retrying: shop\/h has 1 waiting event/
const BEHIND = /^retrying: an event for the workers of shop has waited 5 min.* for an earlier event of its group/

describe.each([
  ['a pause', 'pause', [/^paused: /]],
  ['`retryLater`', retryLater(), [WAITING]],
] as const)('if a group waits for %s, `status`', (_, reason, texts) => {
  it('reports only that', async () => {
    const { concerns } = await withWaitingGroup(reason)
    expect(await concerns()).toEqual(texts.map((text) => expect.stringMatching(text)))
  })

  it('says what it knows without the ledger', async () => {
    const { concerns } = await withWaitingGroup(reason)
    expect(await concerns({ ledgerTables: [] })).toEqual([expect.stringMatching(BEHIND)])
  })

  it('calls it overdue once no worker looks at it', async () => {
    const { kit, concerns } = await withWaitingGroup(reason)
    await kit.pass(7 * MINUTE)
    expect(await concerns()).toContainEqual(expect.stringMatching(/^overdue: an event for the workers of shop/))
  })
})
