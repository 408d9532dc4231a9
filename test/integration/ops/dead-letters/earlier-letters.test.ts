import { describe, expect, it } from 'vitest'
import { runAction } from '../../../../src/console/views/run-action.ts'
import { permanentError } from '../../../../src/consumer/index.ts'
import { actOnSelection } from '../../../../src/ops/dead-letters/redrive.ts'
import { listDeadLetters, type RedriveOutcome, redrive } from '../../../../src/ops/index.ts'
import { CONTINUE, openGroupedShop, type Spec } from '../../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

const PAY: Spec = ['placed', 'pay']
const STOCK: Spec = ['placed', 'stock']

describe('an event that would run before an earlier dead letter of its group and handler', () => {
  it.each(['ids', 'failure'])('is kept if you select it by %s, until both are selected', async (by) => {
    const shop = openGroupedShop([PAY, STOCK], ['stock 1'])
    await shop.play('placed', 'placed', 'placed')
    await shop.redrive({ select: { handler: 'c/stock' }, setAside: true }, shop.redeploy([PAY]))
    const system = shop.redeploy([PAY, STOCK])
    shop.failing.clear()
    shop.done.length = 0

    const select = by === 'ids' ? { ids: [shop.id(2), shop.id(3)] } : { failure: 'set aside' }
    const notes: unknown[] = []
    const onOutcome = ({ note }: RedriveOutcome) => notes.push(note)
    for (const dryRun of [true, false])
      expect(await shop.redrive({ select, dryRun, onOutcome }, system)).toMatchObject({ planned: 0, done: 0, kept: 2 })
    expect(notes).toEqual(Array(4).fill(expect.stringContaining(`would run before ${shop.id(1)}`)))

    await shop.redrive({ select: { ids: [3, 1].map((key) => shop.id(key)) } }, system)
    expect(shop.done).toEqual(['stock 1'])
    await shop.redrive({ select }, system)
    expect(shop.done).toEqual(['stock 1', 'stock 2', 'stock 3'])
  })

  it("is sent with `outOfOrder`, or if the earlier one is another handler's or is already redriven", async () => {
    const specs: Spec[] = ['pay', 'stock'].map((name) => ['placed', name, CONTINUE])
    const shop = openGroupedShop(specs, ['pay 1', 'stock 2', 'stock 3', 'stock 4'])
    await shop.play('placed', 'placed', 'placed', 'placed')
    const send = (key: number, more = {}) => redrive(shop.system, { ...ANN, select: { ids: [shop.id(key)] }, ...more })

    expect(await send(3, { dryRun: true })).toMatchObject({ kept: 1 })
    expect(await send(3, { dryRun: true, outOfOrder: true })).toMatchObject({ planned: 1 })
    for (const key of [2, 3, 4]) expect(await send(key)).toMatchObject({ done: 1 })
  })

  it.each(['all', 'handler', 'ids'] as const)('is kept if that one has the former name (select: %s)', async (by) => {
    const shop = openGroupedShop([['placed', 'mail', CONTINUE]], ['mail 1', 'send 2'])
    await shop.play('placed')
    const system = shop.redeploy([['placed', 'send', CONTINUE]])
    await shop.play('placed')
    shop.failing.clear()

    const select = { all: { all: true as const }, handler: { handler: 'c/send' }, ids: { ids: [shop.id(2)] } }[by]
    const notes: unknown[] = []
    expect(await shop.redrive({ select, onOutcome: ({ note }) => notes.push(note) }, system)).toMatchObject({ done: 0 })
    expect(notes).toContainEqual(expect.stringContaining('--handler c/mail --as c/send'))

    await shop.redrive({ select: { handler: 'c/mail' }, as: 'c/send' }, system)
    await shop.redrive({ select }, system)
    expect(shop.done).toEqual(['send 1', 'send 2'])
  })

  it('is kept if only the DLQ has the two', async () => {
    const shop = openWiredShop({ withoutLetters: true, handler: CONTINUE })
    shop.failOnly('pay 1', 'pay 2')
    await shop.order([1, 2], 'g')
    const { items } = await listDeadLetters(shop.system)
    const select = { ids: items.slice(1).map(({ id }) => id) }
    expect(await redrive(shop.system, { ...ANN, select })).toMatchObject({ done: 0, kept: 1 })
  })

  it.each([
    ['the same handler', 'pay b', { done: 0, kept: 1 }],
    ['another handler', 'mail b', { done: 1, kept: 0 }],
  ])("counts a worker's earlier dead row only in the same handler: %s", async (_, second, expected) => {
    const world = openWiredWorkers()
    const handler = (name: string) =>
      world.handler(
        name,
        ({ data }) => {
          if (['pay a', second].includes(`${name} ${data}`)) throw permanentError(`no ${data}`)
        },
        CONTINUE,
      )
    const worker = world.start([handler('pay'), handler('mail')])
    await world.write({ data: 'a', group: 'g' }, { data: 'b', group: 'g' })
    await world.drain()
    expect(await world.answered(redrive(world.system, { ...ANN, select: { failure: 'no b' } }))).toMatchObject(expected)
    await worker.stop()
  })
})

it('a discard leaves an event that fails again between the comparison with its dry run and the write', async () => {
  const shop = openGroupedShop([STOCK], ['stock 1'])
  await shop.play('placed')
  const request = { ...WHY, select: { ids: [shop.id(1)] } }
  const plan = () => runAction(shop.system, 'discard', { ...request, dryRun: true })
  const first = await plan()
  await shop.redrive()

  expect(await runAction(shop.system, 'discard', { ...request, seen: first?.digest ?? '' })).toBeUndefined()
  expect(await actOnSelection('discard', shop.system, request, { seen: first?.stamps })).toMatchObject({ done: 0 })
  expect(await shop.listed()).toEqual(['1 dead'])
  const seen = (await plan())?.stamps
  expect(await actOnSelection('discard', shop.system, request, { seen })).toMatchObject({ done: 1 })
})
