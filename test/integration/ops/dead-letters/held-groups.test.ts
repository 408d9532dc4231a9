import { describe, expect, it } from 'vitest'
import { createLedger } from '../../../../src/consumer/index.ts'
import { discard, listDeadLetters, readStatus, replay, showEvent } from '../../../../src/ops/index.ts'
import { HOUR } from '../../../support/durations.ts'
import { CONTINUE, openGroupedShop, type Spec } from '../../../support/setups/grouped-shop.ts'
import { ANN, WHY } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const MAIL: Spec = ['placed', 'mail']
const SHIP: Spec = ['placed', 'ship']
const RECEIPT: Spec = ['placed', 'mail', CONTINUE]
const SHIPPED = upTo(11).map((n) => `ship ${n}`)

/** The mail of the first order is a dead letter, and ten orders are parked behind it. */
async function openBadAddress() {
  const shop = openGroupedShop([MAIL, SHIP], ['mail 1'])
  await shop.play(...upTo(11).map(() => 'placed'))
  expect(shop.done).toEqual(['ship 1'])
  return { ...shop, shipped: () => shop.done.filter((run) => run.startsWith('ship')) }
}

const heldIn = async (system: Parameters<typeof readStatus>[0]) =>
  (await readStatus(system)).concerns.filter(({ kind }) => kind === 'held')

describe('one bad address with ten orders behind it', () => {
  it('is described alike by `status`, `show` and `dead-letters`', async () => {
    const shop = await openBadAddress()
    const id = shop.id(1)
    const text = `c/mail holds group g of shop: 10 parked events behind ${id}, for c/mail and c/ship. To release a held group, redrive or discard its dead letter. If that handler only notifies, deploy \`onDeadLetter: 'continue'\` for it, and redrive`

    expect(await heldIn(shop.system)).toMatchObject([{ text, command: `redrive ${id}` }])
    for (const key of [1, 7]) expect((await showEvent(shop.system, { id: shop.id(key) }))?.notes).toEqual([`${text}.`])
    expect((await showEvent(shop.system, { id: shop.id(7) }))?.waitsBehind).toMatchObject([{ id, handler: 'c/mail' }])
    for (const handler of ['c/mail', 'c/ship'])
      expect((await listDeadLetters(shop.system, { select: { handler } })).holds).toMatchObject([
        { id, handler: 'c/mail', parked: 10, handlers: ['c/mail', 'c/ship'] },
      ])
  })

  it("is released by deploying 'continue' and one redrive, although the mail fails again", async () => {
    const shop = await openBadAddress()
    const system = shop.redeploy([RECEIPT, SHIP])
    const { notes, kept } = await shop.redrive({ select: { ids: [shop.id(1)] } }, system)
    expect([kept, notes]).toEqual([
      0,
      ['10 parked events follow in order, once the dead letter of the group is handled.'],
    ])
    expect(shop.shipped()).toEqual(SHIPPED)
    expect(await shop.listed()).toEqual(['1 dead'])
    expect(await heldIn(system)).toEqual([])
  })

  it('is released by one discard', async () => {
    const shop = await openBadAddress()
    expect(await discard(shop.system, { ...WHY, select: { ids: [shop.id(1)] } })).toMatchObject({ done: 1, woken: 1 })
    await shop.run()
    expect(shop.shipped()).toEqual(SHIPPED)
    expect(await shop.listed()).toEqual([])
  })

  it('is released by a rename with `as`, which does not count as overtaken', async () => {
    const shop = await openBadAddress()
    const system = shop.redeploy([['placed', 'receipt'], SHIP])
    await shop.play('placed')
    const result = await shop.redrive({ select: { handler: 'c/mail' }, as: 'c/receipt' }, system)
    expect(result.kept).toBe(0)
    expect(result.warnings).toBeUndefined()
    expect(shop.shipped()).toEqual([...SHIPPED, 'ship 12'])
    expect(shop.done.filter((run) => run.startsWith('receipt'))).toEqual(upTo(12).map((n) => `receipt ${n}`))
  })

  it('says what the parked events wait for if you redrive only those', async () => {
    const shop = await openBadAddress()
    expect(await shop.redrive({ select: { handler: 'c/ship' } })).toMatchObject({
      warnings: [`Parked events do not run before ${shop.id(1)} of c/mail. Redrive or discard that dead letter.`],
    })
    expect(shop.shipped()).toEqual(['ship 1'])
  })

  it('is released by a discard after the mail handler was removed', async () => {
    const shop = await openBadAddress()
    const system = shop.redeploy([SHIP])
    expect(await heldIn(system)).toMatchObject([
      {
        text: expect.stringContaining('c/mail is no longer deployed'),
        command: 'redrive --handler c/mail --set-aside',
      },
    ])

    await discard(system, { ...WHY, select: { handler: 'c/mail' }, retrying: true, parked: true })
    await shop.run()
    expect(shop.shipped()).toEqual(SHIPPED)
    expect(await shop.listed()).toEqual([])
  })

  it.each(['mail', 'ship'])(
    'is released by the command of `status` after %s has moved to a namesake',
    async (moved) => {
      const shop = openGroupedShop([MAIL, SHIP], ['mail 1'], ['c', 'd'])
      const { ledgerTable, clock } = shop
      const namesake = {
        name: 'c',
        ledger: createLedger({ client: shop.direct.dynamo, tableName: ledgerTable, clock }),
      }
      shop.deploy({ each: { d: { handlers: shop.handlersOf([['other', 'idle']]), ignore: ['placed'] } } })
      await shop.play(...upTo(11).map(() => 'placed'))
      shop.failing.clear()
      const [stays, moves] = moved === 'mail' ? [SHIP, MAIL] : [MAIL, SHIP]
      shop.deploy({
        each: { c: { handlers: shop.handlersOf([stays]) }, d: { ...namesake, handlers: shop.handlersOf([moves]) } },
      })
      const consumers = shop.system.consumers.map((one) => ({
        ...one,
        ledgerTable,
        handlers: [`c/${(one.name === 'c' ? stays : moves)[1]}`],
      }))
      const system = { ...shop.system, consumers }

      expect(await heldIn(system)).toMatchObject([{ command: `redrive ${shop.id(1)}` }])
      await shop.redrive({ select: { ids: [shop.id(1)] } }, system)
      await shop.run(HOUR)
      expect(shop.done.filter((run) => run.startsWith('ship'))).toEqual(SHIPPED)
      expect(shop.done.filter((run) => run.startsWith('mail'))).toEqual(upTo(11).map((n) => `mail ${n}`))
      expect(await heldIn(system)).toEqual([])
    },
  )
})

it("'continue' and one redrive release a group, with a warning, if that handler has run a new event since", async () => {
  const shop = openGroupedShop([MAIL, ['paid', 'ship']], ['mail 1'])
  await shop.play('placed', 'paid', 'paid')
  const system = shop.redeploy([RECEIPT, ['paid', 'ship']])
  await shop.play('placed')
  expect(await heldIn(system)).toMatchObject([{ command: `redrive ${shop.id(1)}` }])

  expect((await shop.redrive({ select: { ids: [shop.id(1)] } }, system)).outcomes).toEqual(['mail 1 done yes'])
  expect(shop.done).toEqual(['mail 4', 'ship 2', 'ship 3'])
  expect(await heldIn(system)).toEqual([])
})

describe('an event that is dead in two handlers', () => {
  it.each([
    ['mail', 'ship'],
    ['ship', 'mail'],
  ])('runs in %s alone, and the redrive says that the group still waits for %s', async (first, second) => {
    const shop = openGroupedShop([MAIL, SHIP], ['mail 1', 'ship 1'])
    await shop.play('placed', 'placed')
    shop.failing.clear()

    const result = await shop.redrive({ select: { handler: `c/${first}`, ids: [shop.id(1)] } })
    expect(result.notes).toBeUndefined()
    expect(result.warnings).toEqual([expect.stringContaining(`do not run before ${shop.id(1)} of c/${second}.`)])
    expect(shop.done).toEqual([`${first} 1`])

    expect((await shop.redrive({ select: { ids: [shop.id(1)] } })).warnings).toBeUndefined()
    expect(shop.done).toEqual([`${first} 1`, `${second} 1`, 'mail 2', 'ship 2'])
  })
})

describe("a dry run, while another handler's later event is still queued", () => {
  it.each([
    ['is silent if that event will be parked', {}, undefined],
    ["warns if that handler says 'continue'", CONTINUE, [expect.stringContaining('c/open can run after c/cancel')]],
  ])('%s', async (_, options, warnings) => {
    const shop = openGroupedShop(
      [
        ['placed', 'open'],
        ['canceled', 'cancel', options],
      ],
      ['open 1'],
    )
    await shop.play('placed')
    await shop.write('canceled')
    await shop.relayPending()
    const result = await shop.redrive({ dryRun: true })
    expect([result.outcomes, result.warnings]).toEqual([['open 1 planned'], warnings])
  })
})

describe('a replay of a held group', () => {
  const request = (handler: string) => ({ ...ANN, source: 'shop', group: 'g', handlers: [handler], dryRun: true })

  it('is refused for a handler that has no event in the hold yet', async () => {
    const shop = openGroupedShop([['paid', 'bill'], SHIP], ['bill 2'])
    await shop.play('placed', 'paid')
    await expect(replay(shop.system, request('c/ship'))).rejects.toThrow('c/bill holds group g of shop.')
  })

  it("is not refused for a handler that says 'continue', in the ledger or only in the deployment", async () => {
    const shop = openGroupedShop([['paid', 'bill'], SHIP, RECEIPT], ['bill 2'])
    await shop.play('placed', 'paid')
    await expect(replay(shop.system, request('c/mail'))).resolves.toBeDefined()

    const system = shop.redeploy([['paid', 'bill'], ['placed', 'ship', CONTINUE], MAIL])
    await expect(replay(system, request('c/ship'))).resolves.toBeDefined()
    await expect(replay(system, request('c/mail'))).rejects.toThrow('c/bill holds')
  })
})
