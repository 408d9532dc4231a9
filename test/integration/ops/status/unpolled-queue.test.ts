import { describe, expect, it } from 'vitest'
import { describeStatus } from '../../../../src/cli/commands/status.ts'
import { render } from '../../../../src/cli/report.ts'
import { readHealth } from '../../../../src/console/views/health.ts'
import { readStatus } from '../../../../src/ops/index.ts'
import { readInternalStatus } from '../../../../src/ops/status/status.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const NOTE = 'none in flight. If that lasts, check its event source mapping'
const DAILY = {
  runs: 1,
  perSeconds: 86_400,
  key: ({ key = '' }: { key?: string | undefined }) => key.split('/')[0] ?? '',
}

/** One event waits under a daily limit, and 50 of other keys are sent. The consumer runs only if a test calls `shop.run`. */
async function openLimitedShop(fifo: boolean) {
  const shop = openWiredShop({ fifo, handler: { rateLimit: DAILY } })
  shop.fix()
  const start = shop.clock.now()
  await shop.order(['ann/1', 'ann/2'])
  for (const n of upTo(50)) await shop.write({ key: String(n) })
  await shop.relayPending()

  const system = checkSystem('test', { ...shop.direct, readOldestMessage: async () => shop.clock.now() - start })
  const read = async () => {
    const { notes, concerns } = await readStatus(system)
    const kinds = concerns.map(({ kind }) => kind).filter((kind) => kind !== 'no-sweeper')
    return { hasNote: notes.some((note) => note.includes(NOTE)), concerns: kinds }
  }
  return { shop, system, read }
}

describe.each([true, false])('while an event waits under a daily limit (FIFO: %s), `status`', (fifo) => {
  it('notes a mapping that has been off for 12 hours, in the library, the command and the console', async () => {
    const { shop, system, read } = await openLimitedShop(fifo)
    shop.skip(12 * HOUR + MINUTE)

    expect(await read()).toEqual({ hasNote: true, concerns: [] })

    const status = { ...(await readInternalStatus(system)), concerns: [] }
    const text = render(describeStatus(status, undefined), { width: 400, systemFlags: '' })
    expect(text).toContain('read the notes below')
    expect(text).toContain(`c has 51 messages queued, and ${NOTE}`)
    expect(text).toContain('waiting for a turn')

    const health = await readHealth(system, undefined)
    expect(health.notes).toContainEqual(expect.stringContaining(NOTE))
    expect(health.hasWarnings).toBe(true)
  })

  it('has no such note while the mapping is on', async () => {
    const { shop, read } = await openLimitedShop(fifo)
    await shop.run(12 * HOUR + MINUTE)

    expect(await read()).toEqual({ hasNote: false, concerns: [] })
  })

  it('leaves the note out around the turn, and reports a problem once the turn is missed', async () => {
    const { shop, system, read } = await openLimitedShop(fifo)
    const turn = (await readStatus(system)).planned?.[0]?.nextAt ?? 0

    shop.skip(turn - 3 * MINUTE - shop.clock.now())
    expect(await read()).toEqual({ hasNote: true, concerns: [] })
    shop.skip(2 * MINUTE)
    expect(await read()).toEqual({ hasNote: false, concerns: [] })
    shop.skip(2 * MINUTE)
    expect(await read()).toEqual({ hasNote: false, concerns: [] })
    shop.skip(HOUR)
    expect(await read()).toEqual({ hasNote: false, concerns: ['late', 'queue'] })
  })
})

it('without a planned wait, `status` reports a stopped mapping as a problem, and not also as a note', async () => {
  const shop = openWiredShop()
  await shop.write({ key: 'a' })
  await shop.relayPending()

  const { concerns, notes } = await readStatus({ ...shop.direct, readOldestMessage: async () => HOUR })
  expect(concerns).toContainEqual(expect.objectContaining({ kind: 'queue' }))
  expect(notes).not.toContainEqual(expect.stringContaining(NOTE))
})
