import { describe, expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { type ReplayOptions, replay } from '../../../../src/ops/index.ts'
import { startLocalAws } from '../../../../src/testing/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { ANN, openWiredShop } from '../../../support/setups/wired-shop.ts'

const SOURCE = { ...ANN, source: 'shop', handlers: ['c/pay'], onEstimate: () => true }
const REFUSAL = { code: 'INVALID_USE', message: expect.stringMatching(/c\/pay is not declared.*--missing.*--force/) }

/** `pay` has handled two events of a group, under these options for each `on` of that name. */
async function openShop(...declarations: readonly Parameters<typeof on>[3][]) {
  const runs: unknown[] = []
  const types = ['order.placed', 'order.changed']
  const handlers = declarations.map((options, n) =>
    on(types[n] ?? '', 'pay', ({ key }) => void runs.push(key), options),
  )
  const shop = openWiredShop({ handlers })
  const ids = await shop.order([1, 2], 'g')
  runs.length = 0
  shop.skip(MINUTE)

  const rerun = async (options: Partial<ReplayOptions>, system = shop.system): Promise<unknown[]> => {
    await replay(system, { ...SOURCE, ...options } as ReplayOptions)
    await shop.run(MINUTE)
    return runs.splice(0)
  }
  return { shop, ids, rerun }
}

describe('a replay to a handler that is not `replayable`', () => {
  it('is refused before it reads an event, for a source, a group and named events', async () => {
    const { shop, ids, rerun } = await openShop({})
    const named = { source: undefined as never, events: [{ id: ids[0] }] }
    for (const selection of [{}, { group: 'g' }, named]) await expect(rerun(selection)).rejects.toMatchObject(REFUSAL)
    expect(JSON.stringify(shop.operator.requests)).not.toContain('G#shop')
    expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  })

  it('is announced by its dry run', async () => {
    const { shop } = await openShop({})
    const { replayed, warnings } = await replay(shop.system, { ...SOURCE, dryRun: true })
    expect([replayed, warnings]).toEqual([2, [expect.stringContaining('would be refused')]])
  })

  it('runs with `force`, and needs nothing with `missing`', async () => {
    const { rerun } = await openShop({})
    expect(await rerun({ missing: true })).toEqual([])
    expect(await rerun({ force: true })).toEqual(['1', '2'])
  })
})

it.each([[{ replayable: true }], [{ eventsAgain: true }]])('a handler with %j needs no `force`', async (options) => {
  const { rerun } = await openShop(options)
  expect(await rerun({})).toEqual(['1', '2'])
  // Both commands name the same replay, which has ended.
  expect(await rerun({ force: true })).toEqual([])
})

it.each([[[{ eventsAgain: true, replayable: false }]], [[{ eventsAgain: false }]], [[{ replayable: true }, {}]]])(
  'a replay to a name whose handlers have %j is refused',
  async (declarations) => {
    await expect((await openShop(...declarations)).rerun({})).rejects.toMatchObject(REFUSAL)
  },
)

it("the deployment's declaration overrides that of the version that ran last", async () => {
  const deployed = (system: Awaited<ReturnType<typeof openShop>>['shop']['system'], replayable: string[]) => ({
    ...system,
    consumers: system.consumers.map((consumer) => ({ ...consumer, replayable })),
  })
  const added = await openShop({})
  expect(await added.rerun({}, deployed(added.shop.system, ['c/pay']))).toEqual(['1', '2'])
  const removed = await openShop({ replayable: true })
  await expect(removed.rerun({}, deployed(removed.shop.system, []))).rejects.toMatchObject(REFUSAL)
})

it('the test kit knows the declaration before the consumer has run', async () => {
  await using aws = await startLocalAws()
  const handlers = [
    on('t', 'pay', () => {}),
    on('u', 'pay', () => {}, { replayable: true }),
    on('t', 'view', () => {}, { replayable: true }),
  ]
  await aws.deliverTo({ name: 'c', handlers })
  expect(await replay(aws.system(), { ...SOURCE, handlers: ['c/view'] })).toMatchObject({ whole: true })
  await expect(replay(aws.system(), { ...SOURCE, handlers: ['c/view', 'c/pay'] })).rejects.toMatchObject(REFUSAL)
})

it('`replayable` must be a boolean', () => {
  expect(() => on('t', 'pay', () => {}, { replayable: 'no' as never })).toThrow('replayable must be true or false')
})
