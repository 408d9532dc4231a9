import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { type ReplayOptions, type ReplaySummary, replay } from '../../../../src/ops/index.ts'
import { readUnfinished } from '../../../../src/ops/replay/unfinished.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { MINUTE } from '../../../support/durations.ts'
import {
  asks,
  atEachRequest,
  followedBy,
  precededBy,
  refused,
  unanswered,
  type WireFault,
} from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'

const COUNTING = { onCounted: () => {} }
const ALL = { source: 'shop', handlers: ['c/pay'], ...ANN, onEstimate: () => true }

async function openShop(): Promise<WiredShop> {
  const shop = openWiredShop()
  shop.fix()
  await shop.order([1], 'a')
  await shop.order([2], 'b')
  shop.done.length = 0
  return shop
}

/** Waits out the deduplication window of SQS first, so that only the round can stop a duplicate. */
async function replayLater(shop: WiredShop, options: Partial<ReplayOptions> = {}): Promise<ReplaySummary> {
  shop.skip(10 * MINUTE)
  const summary = await replay(shop.system, { ...ALL, ...options })
  await shop.run()
  return summary
}

function canceledAtCount(): Partial<ReplayOptions> {
  const stop = new AbortController()
  return { signal: stop.signal, onCounted: () => stop.abort() }
}

const BEFORE: Record<string, (shop: WiredShop) => Promise<unknown>> = {
  'no other replay': async () => {},
  'a replay that was canceled at its count': (shop) => replayLater(shop, canceledAtCount()),
  'a replay that was canceled at once': (shop) => replayLater(shop, { signal: AbortSignal.abort() }),
  'a replay that failed at its count': (shop) => {
    const onCounted = (): never => {
      throw new Error('too many')
    }
    return expect(replayLater(shop, { onCounted })).rejects.toThrow('too many')
  },
}

describe.each(Object.entries(BEFORE))('after %s, a rebuild', (_, arrange) => {
  it.each([
    ['that counts first', COUNTING],
    ['that does not count', {}],
  ])('%s includes a group that was tried in between', async (_, options) => {
    const shop = await openShop()
    await arrange(shop)
    await replayLater(shop, { group: 'a' })
    expect(shop.done.splice(0)).toEqual(['pay 1'])

    expect(await replayLater(shop, options)).toMatchObject({ replayed: 2, whole: true })
    expect(shop.done.toSorted()).toEqual(['pay 1', 'pay 2'])
  })
})

it('lists a replay while it counts, and returns a round if it is canceled then', async () => {
  const shop = await openShop()
  const listed: unknown[] = []
  const list = async (): Promise<unknown> => listed.push(...(await readUnfinished(checkSystem('status', shop.direct))))
  shop.operator.once(asks('Scan', shop.system.outboxTable), precededBy(list))

  const { round } = await replayLater(shop, canceledAtCount())
  expect(round).toBeTypeOf('number')
  expect(listed).toMatchObject([{ round, by: 'ann' }])
})

it('neither counts nor sends for a replay that had ended before, and says so', async () => {
  const shop = await openShop()
  const { round } = await replayLater(shop, COUNTING)
  const counts: number[] = []

  const repeat = await replayLater(shop, { onCounted: (count) => void counts.push(count) })
  expect(repeat).toMatchObject({ round, replayed: 0, whole: true, ended: expect.any(Number) })
  expect(counts).toEqual([])
})

it('keeps the round of a replay that has sent something, even if its next run is canceled at the count', async () => {
  const shop = await openShop()
  const stop = new AbortController()
  const first = await replayLater(shop, { ...COUNTING, signal: stop.signal, onSent: () => stop.abort() })
  expect(first.whole).toBe(false)
  expect(shop.done).not.toEqual([])

  await replayLater(shop, canceledAtCount())
  expect(await replayLater(shop, COUNTING)).toMatchObject({ round: first.round, whole: true })
  expect(shop.done.toSorted()).toEqual(['pay 1', 'pay 2'])
})

it.each([
  ['finishes', false],
  ['is interrupted', true],
])('shares its round with a run that starts during its count, and %s', async (_, isInterrupted) => {
  const shop = await openShop()
  const stop = new AbortController()
  const options = { ...COUNTING, again: true }
  let other: ReplaySummary | undefined
  const runOther = async (): Promise<void> => {
    other = await replayLater(shop, { ...options, signal: stop.signal, onSent: () => isInterrupted && stop.abort() })
    shop.skip(10 * MINUTE)
  }
  shop.operator.once(asks('Scan', shop.system.outboxTable), precededBy(runOther))

  // With `ended`, the CLI would exit with 1, and advise to repeat the replay.
  const { round, whole, ended } = await replayLater(shop, options)
  expect({ round, whole, ended }).toEqual({ round: other?.round, whole: true, ended: undefined })
  expect(shop.done.toSorted()).toEqual(['pay 1', 'pay 2'])
})

const repeated: WireFault = async (send) => {
  await send()
  return send()
}

it.each([
  ['fails', refused('AccessDeniedException')],
  ['loses its response', unanswered],
  ['loses its response, and is repeated by the SDK', repeated],
])('runs each event once if any request %s, and you run the replay again', async (_, fault) => {
  const act = (shop: WiredShop): Promise<ReplaySummary> => replayLater(shop, COUNTING)
  await atEachRequest(
    openShop,
    (shop) => shop.operator,
    act,
    async (shop, match, where) => {
      shop.operator.once(match, fault)
      await act(shop).catch(() => shop.run())
      expect(await act(shop), where).toMatchObject({ whole: true })
      expect(shop.done.toSorted(), where).toEqual(['pay 1', 'pay 2'])
    },
  )
})

it('shares its round with a run that starts before its first checkpoint', async () => {
  const shop = await openShop()
  let other: ReplaySummary | undefined
  const runOther = async (): Promise<void> => {
    await shop.run()
    other = await replayLater(shop, COUNTING)
  }
  shop.operator.once(asks('SendMessageBatch'), followedBy(runOther))

  const { round } = await replayLater(shop, COUNTING)
  expect(other).toMatchObject({ round, whole: true })
  expect(shop.done.toSorted()).toEqual(['pay 1', 'pay 2'])
})

it.each([
  ['has finished', { ended: { N: '1' } }],
  ['has interrupted', { afterPk: { S: 'G#shop/a' }, afterSk: { S: '0' } }],
])('keeps the round of a canceled replay that an old release %s, which leaves `position` alone', async (_, left) => {
  const shop = await openShop()
  const { round } = await replayLater(shop, canceledAtCount())
  const record = shop.outboxRows.items().find(({ pk }) => pk?.S === 'H#replay')
  await shop.direct.dynamo.send(
    new PutItemCommand({ TableName: shop.system.outboxTable, Item: { ...record, ...left } as never }),
  )

  expect(await replayLater(shop, COUNTING)).toMatchObject({ round, whole: true })
})
