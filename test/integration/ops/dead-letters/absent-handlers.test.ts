import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../../src/consumer/index.ts'
import { listDeadLetters, type RedriveOutcome, readStatus, redrive } from '../../../../src/ops/index.ts'
import { WORKERS_PK } from '../../../../src/table/row.ts'
import { MINUTE } from '../../../support/durations.ts'
import { openGroupedShop, type Spec } from '../../../support/setups/grouped-shop.ts'
import { ANN } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

const PAY: Spec = ['placed', 'pay']
const STOCK: Spec = ['placed', 'stock']
const ABSENT = expect.stringMatching(/no longer deployed.*--as.*--set-aside/)

const heldIn = async (system: Parameters<typeof readStatus>[0]) =>
  (await readStatus(system)).concerns.filter(({ kind }) => kind === 'held')

describe('a consumer that is rolled back after its new handler has thrown', () => {
  async function rollBack(failing = ['stock 1']) {
    const shop = openGroupedShop([PAY, STOCK], failing)
    await shop.play('placed', 'placed', 'placed')
    const system = shop.redeploy([PAY])
    const setAside = (more: Parameters<typeof shop.redrive>[0] = {}) =>
      shop.redrive({ select: { handler: 'c/stock' }, setAside: true, ...more }, system)
    return { shop, system, setAside }
  }

  it.each([true, false])('`redrive` keeps its dead letters, and says why (dry run: %s)', async (dryRun) => {
    const { shop, system } = await rollBack()
    const outcomes: RedriveOutcome[] = []
    const summary = await shop.redrive({ dryRun, onOutcome: (one) => outcomes.push(one) }, system)

    expect(summary).toMatchObject({ done: 0, planned: 0, kept: 5 })
    expect(outcomes.filter(({ handler }) => handler === 'c/stock')).toMatchObject(Array(3).fill({ note: ABSENT }))
    expect(await shop.listed()).toEqual(['1 dead', '2 parked', '2 parked', '3 parked', '3 parked'])
    expect(await shop.redrive({ select: { ids: [shop.id(1)] } }, system)).toMatchObject({ done: 0, kept: 1 })
  })

  it('`redrive` also keeps them if the name is deployed, but for another type', async () => {
    const { shop } = await rollBack()
    const { consumers, ...rest } = shop.redeploy([PAY, ['paid', 'stock']])
    const takes = { 'c/pay': ['placed'], 'c/stock': ['paid'] }
    const system = { ...rest, consumers: consumers.map((one) => ({ ...one, takes })) }
    expect(await shop.redrive({}, system)).toMatchObject({ done: 0, kept: 5 })
  })

  it('goes by the version that ran last if the deployment lists no handlers, unless you give ids', async () => {
    const { shop } = await rollBack()
    await shop.write('placed', 'other')
    await shop.run()
    expect(await shop.redrive()).toMatchObject({ done: 0, kept: 5 })

    shop.redeploy([PAY, STOCK])
    shop.failing.clear()
    expect(await shop.redrive({ select: { ids: [shop.id(1)] } })).toMatchObject({ done: 1, kept: 0 })
    expect(await shop.listed()).toEqual([])
  })

  it('the command of `status` lets the group go on, and keeps the dead letters and their alarm', async () => {
    const { shop, system, setAside } = await rollBack()
    expect(await heldIn(system)).toMatchObject([{ command: 'redrive --handler c/stock --set-aside' }])
    expect(await setAside({ dryRun: true })).toMatchObject({ planned: 3, kept: 0 })
    expect(shop.done).toEqual(['pay 1'])

    expect(await setAside()).toMatchObject({ done: 3, kept: 0, woken: 1 })
    await shop.play('placed')
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 4'])
    expect(await shop.listed()).toEqual(['1 dead', '2 dead', '3 dead'])
    expect(await heldIn(system)).toEqual([])
    expect((await readStatus(system)).consumers).toMatchObject([{ deadLetters: { visible: 1 } }])
  })

  it('if a new name has replaced the handler, the command of `status` moves its events there, in order', async () => {
    const { shop } = await rollBack()
    const system = shop.redeploy([PAY, ['placed', 'book']])
    await shop.play('placed')
    expect(await heldIn(system)).toMatchObject([{ command: 'redrive --handler c/stock --as c/book' }])

    await shop.redrive({ select: { handler: 'c/stock' }, as: 'c/book' }, system)
    expect(shop.done.filter((one) => one.startsWith('book'))).toEqual(['book 1', 'book 2', 'book 3', 'book 4'])
  })

  it.each<[string, Spec[], string]>([
    ['two new handlers', [PAY, ['placed', 'book'], ['placed', 'pack']], 'dead-letters --each'],
    ['one new handler in place of two', [['placed', 'book']], 'redrive --handler c/stock --as c/book'],
  ])(
    'after %s, neither the command of `status` nor --as runs an event that needs a decision',
    async (_, next, command) => {
      const { shop } = await rollBack()
      const system = shop.redeploy(next)
      await shop.play('placed')
      expect(await heldIn(system)).toMatchObject([{ command }])

      const { kept } = await shop.redrive({ select: { handler: 'c/stock' }, as: 'c/book' }, system)
      expect(kept).toBeGreaterThan(0)
      expect(shop.done).toEqual(['pay 1'])
    },
  )

  it('`status` guesses no new name from a new handler of another type', async () => {
    const { shop } = await rollBack()
    const system = shop.redeploy([PAY, ['paid', 'book']])
    await shop.play('placed')
    expect(await heldIn(system)).toMatchObject([{ command: 'redrive --handler c/stock --set-aside' }])
  })

  it('runs the dead letters in order after the roll-forward', async () => {
    const { shop, setAside } = await rollBack()
    await setAside()
    shop.failing.clear()
    expect(await shop.redrive({}, shop.redeploy([PAY, STOCK]))).toMatchObject({ done: 3, kept: 0 })
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3', 'stock 1', 'stock 2', 'stock 3'])
  })

  it("sets the handler's parked events aside with a dead letter that is selected by id", async () => {
    const { shop, setAside } = await rollBack()
    expect(await setAside({ select: { ids: [shop.id(1)] } })).toMatchObject({ done: 3 })
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })

  it('neither sends nor releases the dead letter of a deployed handler', async () => {
    const { shop, system, setAside } = await rollBack(['stock 1', 'pay 1'])
    shop.failing.clear()
    expect(await setAside({ select: { all: true } })).toMatchObject({ done: 3, kept: 1 })
    expect(shop.done).toEqual([])

    await shop.redrive({ select: { handler: 'c/pay' } }, system)
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })

  it('releases a group in which an earlier redrive is waiting for the handler', async () => {
    const { shop, setAside } = await rollBack()
    await shop.redrive({ select: { ids: [shop.id(1)] } })
    await setAside()
    await shop.run(20 * MINUTE)
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual(['1 dead', '2 dead', '3 dead'])
  })

  it('rejects options that would send something', async () => {
    const { setAside } = await rollBack()
    for (const more of [{ as: 'c/pay' }, { outOfOrder: true }, { setAside: 'yes' as never }])
      await expect(setAside(more)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
  })
})

describe('a worker that is rolled back after its new handler has thrown', () => {
  async function rollBack(failing = new Set(['stock 1'])) {
    const world = openWiredWorkers()
    const done: string[] = []
    const handler = (name: string) =>
      world.handler(name, ({ data }) => {
        if (failing.has(`${name} ${data}`)) throw permanentError('no')
        done.push(`${name} ${data}`)
      })
    let worker = world.start([handler('pay'), handler('stock')])
    const deploy = async (...names: string[]): Promise<void> => {
      await worker.stop()
      await world.pass(1000)
      worker = world.start(names.map(handler))
      await world.pass(MINUTE)
    }
    const act = async (options: Partial<Parameters<typeof redrive>[1]>, system = world.system) => {
      const notes: unknown[] = []
      const onOutcome = ({ note }: RedriveOutcome) => notes.push(note)
      const summary = await world.answered(redrive(system, { ...ANN, select: { all: true }, onOutcome, ...options }))
      await world.pass(MINUTE)
      return { ...summary, notes }
    }

    for (const data of ['1', '2', '3']) await world.write({ data, group: 'g' })
    await world.until(() => world.isDead('1'))
    await deploy('pay')
    return { world, done, failing, deploy, act, [Symbol.asyncDispose]: () => worker.stop(), handler }
  }
  const SET_ASIDE = { select: { handler: 'shop/stock' }, setAside: true }

  it('`redrive` keeps its dead row, and says why', async () => {
    await using run = await rollBack()
    expect(await run.act({})).toMatchObject({ done: 0, kept: 1, notes: [ABSENT] })
    expect([run.world.isDead('1'), run.done]).toEqual([true, ['pay 1']])
  })

  it('the command of `status` lets the group go on, and keeps the row for the roll-forward', async () => {
    await using run = await rollBack()
    const { world, act } = run
    expect(await heldIn(world.system)).toMatchObject([{ command: 'redrive --handler shop/stock --set-aside' }])
    expect(await act({ ...SET_ASIDE, dryRun: true })).toMatchObject({ planned: 1 })
    expect(run.done).toEqual(['pay 1'])

    expect(await act({ ...SET_ASIDE, reason: 'rollback' })).toMatchObject({ done: 1, kept: 0 })
    expect(JSON.stringify(world.rows.items())).toMatch(/set aside.*rollback/)
    expect(run.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
    expect(await listDeadLetters(world.system)).toMatchObject({ items: [{ sequence: expect.any(Number) }] })

    run.failing.clear()
    await run.deploy('pay', 'stock')
    expect(await act({ outOfOrder: true })).toMatchObject({ done: 1 })
    expect(run.done).toEqual(['pay 1', 'pay 2', 'pay 3', 'stock 1'])
  })

  it('sends a row that is dead in a deployed handler too, with a warning', async () => {
    await using run = await rollBack(new Set(['stock 1', 'pay 1']))
    run.failing.clear()
    expect(await run.act(SET_ASIDE)).toMatchObject({ done: 0, kept: 1 })
    expect(await run.act({})).toMatchObject({ done: 1, warnings: [expect.stringMatching(/^shop\/stock is no longer/)] })
    expect(run.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })

  it('sends the row to a new name only if the worker has it', async () => {
    await using run = await rollBack()
    const select = { handler: 'shop/stock' }
    expect(await run.act({ select, as: 'shop/book' })).toMatchObject({ done: 0, kept: 1 })

    await run.deploy('pay', 'book')
    expect(await heldIn(run.world.system)).toMatchObject([{ command: 'redrive --handler shop/stock --as shop/book' }])
    const { done, unchecked } = await run.act({ select, as: 'shop/book' })
    expect({ done, unchecked }).toEqual({ done: 1, unchecked: undefined })
    expect(run.done).toContain('book 1')
  })

  it('is not misled by a worker of the same name on another source', async () => {
    await using run = await rollBack()
    run.failing.clear()
    await run.deploy('pay', 'stock')
    const other = run.world.start([run.handler('pay')], { source: 'other' })
    await run.world.pass(MINUTE)

    expect(await run.act({})).toMatchObject({ done: 1, kept: 0 })
    await other.stop()
  })

  it('finds the handlers in the outbox table', async () => {
    await using run = await rollBack()
    const system = { ...run.world.system, ledgerTables: [] }
    expect(await run.act({}, system)).toMatchObject({ done: 0, kept: 1 })
    expect(await run.act(SET_ASIDE, system)).toMatchObject({ done: 1, kept: 0 })
  })

  it('says that it cannot tell if only the ledger lists the handlers, and is unknown', async () => {
    await using run = await rollBack()
    for (const { pk, sk } of run.world.rows.items()) if (pk?.S === WORKERS_PK) run.world.rows.delete(pk.S, sk?.S)
    const system = { ...run.world.system, ledgerTables: [] }
    expect(await run.act(SET_ASIDE, system)).toMatchObject({
      kept: 1,
      notes: [expect.stringContaining('--ledger-table')],
    })
    expect((await run.act({ dryRun: true }, system)).unchecked?.join()).toContain('still deployed: add --ledger-table')
  })
})
