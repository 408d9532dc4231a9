import { expect, it } from 'vitest'
import { redrive } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { type Match, precededBy } from '../../support/faults/wire.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'

const writesOldName: Match = ({ action, text }) => !/Get|Query/.test(action) && text.includes('c/pay')

it("a redrive does not run if the old name's result arrives just before its row is fenced", async () => {
  const shop = openWiredShop()
  const frozen = Promise.withResolvers<() => Promise<unknown>>()
  const forever = new Promise(() => {})
  shop.handle = () =>
    shop.consumer.once(writesOldName, (send) => {
      frozen.resolve(send)
      return shop.freeze(() => forever)
    })
  void shop.order([1])
  const sendResult = await frozen.promise

  shop.fix()
  shop.deploy({ names: ['charge'] })
  await shop.run(2 * HOUR)
  expect(await shop.listed()).toEqual(['1 dead'])

  shop.consumer.once(writesOldName, precededBy(sendResult))
  await redrive(shop.system, { ...ANN, select: { all: true } })
  await shop.run(HOUR)
  expect(shop.runs).toEqual(['pay 1'])
  expect(await shop.listed()).toEqual([])
})
