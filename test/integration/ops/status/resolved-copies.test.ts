import { expect, it } from 'vitest'
import { listDeadLetters, readStatus, redrive, replay } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'

const ALL = { ...ANN, select: { all: true } } as const

async function verdict({ system }: WiredShop) {
  const { concerns, notes } = await readStatus(system)
  return {
    concerns: concerns.filter(({ kind }) => kind !== 'no-sweeper').map(({ kind, text }) => `${kind}: ${text}`),
    notes,
  }
}

async function handledByReplay(events: number): Promise<WiredShop> {
  const shop = openWiredShop({ handler: CONTINUE })
  await shop.order(
    Array.from({ length: events }, (_, n) => n),
    'g',
  )
  shop.fix()
  shop.skip(MINUTE)
  await replay(shop.system, { ...ANN, source: 'shop', group: 'g', handlers: ['c/pay'] })
  await shop.run()
  return shop
}

it('`status` suggests deleting a leftover DLQ message after a replay has handled its event', async () => {
  const shop = await handledByReplay(1)
  expect(await listDeadLetters(shop.system)).toMatchObject({ items: [], leftover: 1 })
  expect(await verdict(shop)).toEqual({
    concerns: [],
    notes: [expect.stringMatching(/1 copy of resolved.*redrive --all/)],
  })
  expect(await redrive(shop.system, ALL)).toMatchObject({ done: 0, cleared: 1 })
  expect(await verdict(shop)).toEqual({ concerns: [], notes: [] })
})

it('`status` omits what is only for the console, such as the number of those messages', async () => {
  const shop = await handledByReplay(1)
  expect(JSON.stringify(await readStatus(shop.system))).not.toMatch(/"(?:forConsole|leftover)":/)
})

it('`status` still reports a new dead letter when the DLQ also holds the message of an already handled event', async () => {
  const shop = await handledByReplay(1)
  shop.deadLetters.accept({ MessageBody: 'moved', MessageGroupId: 'other', MessageDeduplicationId: 'moved' })
  expect(await verdict(shop)).toEqual({ concerns: [expect.stringMatching(/^dead: /)], notes: [] })
})

it('`status` reports a problem for DLQ messages that it could not read', async () => {
  const shop = await handledByReplay(12)
  expect((await verdict(shop)).concerns).toEqual([expect.stringMatching(/^unread: 2 messages/)])
  shop.operator.once(asks('ReceiveMessage'), refused('AccessDenied'))
  expect((await verdict(shop)).concerns).toEqual(['dead: 12 dead letters'])
})

it('status says how many dead letters were redriven', async () => {
  const shop = openWiredShop()
  const [id] = await shop.order([1, 2])
  await redrive(shop.system, { ...ANN, select: { ids: [id] } })
  expect((await verdict(shop)).concerns).toEqual(['dead: 2 dead letters (1 redriven)'])
})
