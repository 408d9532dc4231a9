import { describe, expect, it } from 'vitest'
import { discard, redrive } from '../../../src/ops/index.ts'
import { asks, refused } from '../../support/wire.ts'
import { ANN, entriesRefused, HOUR, openWiredShop, WHY } from '../../support/wired-shop.ts'

const ALL = { ...ANN, select: { all: true } } as const
const RENAME = { ...ANN, select: { handler: 'c/pay' }, as: 'c/charge' }

describe('a letter that is going to run under another name or id', () => {
  describe.each([
    ['its entry', entriesRefused],
    ['the request', refused()],
  ])('is not lost if SQS refuses %s', (_, trouble) => {
    it.each([false, true])('for a renamed handler (without letters: %s)', async (withoutLetters) => {
      const shop = openWiredShop({ withoutLetters })
      await shop.order([1, 2], 'g')
      shop.fix()
      shop.deploy({ names: ['charge'] })
      shop.operator.once(asks('SendMessage'), trouble)
      const first = await redrive(shop.system, RENAME).catch(() => ({ done: 0 }))
      await shop.run(HOUR)
      expect([first.done, shop.done]).toEqual([0, []])
      expect(await shop.listed()).toHaveLength(2)
      expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 2, kept: 0 })
      await shop.run()
      expect([shop.done, await shop.listed()]).toEqual([['charge 1', 'charge 2'], []])
    })

    it('for a message without an id of its own', async () => {
      const shop = openWiredShop()
      shop.send('not an event')
      await shop.run()
      shop.operator.once(asks('SendMessage'), trouble)
      await redrive(shop.system, ALL).catch(() => {})
      shop.deadLetters.purge()
      expect(await shop.listed()).toHaveLength(1)
    })
  })
})

describe('a letter of unknown outcome', () => {
  async function withoutRow() {
    const shop = openWiredShop()
    const [id] = await shop.order([1], 'g')
    shop.rows.delete(id, 'c/pay')
    shop.fix()
    return { shop, id }
  }

  it.each([
    { all: true },
    { handler: 'c/pay' },
    { handler: 'c' },
    { source: 'shop', group: 'g' },
    { failure: 'unknown' },
  ] as const)('is kept by a redrive of %j', async (select) => {
    const { shop } = await withoutRow()
    expect(await redrive(shop.system, { ...ANN, select, dryRun: true })).toMatchObject({ planned: 0, kept: 1 })
    expect(await redrive(shop.system, { ...ANN, select })).toMatchObject({ done: 0, kept: 1 })
    await shop.run(HOUR)
    expect([shop.done, await shop.listed()]).toEqual([[], ['1 unknown']])
  })

  it('is kept by a redrive to a renamed handler', async () => {
    const { shop } = await withoutRow()
    shop.deploy({ names: ['charge'] })
    expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 0, kept: 1 })
    await shop.run(HOUR)
    expect(shop.done).toEqual([])
  })

  it('runs once if its id is redriven twice', async () => {
    const { shop, id } = await withoutRow()
    for (const _ of [1, 2]) await redrive(shop.system, { ...ANN, select: { ids: [id] } })
    await shop.run(HOUR)
    expect([shop.done, await shop.listed()]).toEqual([['pay 1'], []])
  })

  it('is not run by its copy after a discard', async () => {
    const { shop, id } = await withoutRow()
    shop.operator.once(asks('DeleteMessage'), entriesRefused)
    await discard(shop.system, { ...WHY, select: { ids: [id] } })
    expect(shop.moveCopies()).toBe(1)
    await shop.run(HOUR)
    expect(shop.done).toEqual([])
  })
})
