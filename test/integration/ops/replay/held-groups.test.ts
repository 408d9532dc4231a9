import { expect, it } from 'vitest'
import { redrive, replay } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

type Options = Partial<Parameters<typeof replay>[1]>

const ALL: Options = { source: 'shop', onEstimate: () => true }

const refusalOf = (shop: WiredShop, options: Options): Promise<string> =>
  replay(shop.system, { handlers: ['c/pay'], ...ANN, ...options }).then(
    () => '',
    (error) => `${error.code}: ${error.message}`,
  )

/** Each group has a dead letter and a parked event for both handlers. */
async function openHeld(groups: number): Promise<WiredShop> {
  const shop = openWiredShop({ names: ['pay', 'mail'], handler: { onDeadLetter: 'hold' } })
  for (const n of upTo(groups)) await shop.order([`dead ${n}`, `parked ${n}`], `g${n}`)
  return shop
}

it('a refused replay counts all held groups, and names five', async () => {
  const shop = await openHeld(7)

  const refusal = await refusalOf(shop, ALL)
  expect(refusal).toMatch(/^INVALID_USE: 7 groups are held, .*\. `dead-letters` lists the others\./)
  expect(new Set(refusal.match(/c\/mail holds group g\d of shop/g)).size).toBe(5)
  expect(shop.queue.receive(1)).toEqual([])
})

it('a refused replay counts only its own groups, and each once for all its handlers', async () => {
  const shop = await openHeld(3)
  const events = ['dead 1', 'parked 1', 'dead 2'].map((key) => ({ source: 'shop', key }))

  for (const selection of [{ events }, { source: 'shop', group: ['g1', 'g2'] }]) {
    const refusal = await refusalOf(shop, { ...selection, handlers: ['c/pay', 'c/mail'] })
    expect(refusal).toMatch(/2 groups are held.* c\/mail holds group g1 of shop \(also held by c\/pay\)/)
    expect(refusal).not.toMatch(/g3|lists the others/)
  }
})

it('a refused replay advises a redrive only if that can succeed, and offers no discard', async () => {
  const shop = await openHeld(1)

  const refusal = await refusalOf(shop, ALL)
  expect(refusal).toMatch(/1 group is held.* can succeed now, redrive .* Otherwise.*"If waiting events need it first"/)
  expect(refusal).not.toMatch(/discard/i)

  shop.fix()
  await redrive(shop.system, { select: { handler: 'c' }, ...ANN })
  await shop.run(MINUTE)
  expect(shop.done.slice(2)).toEqual(['pay parked 1', 'mail parked 1'])
  expect(await refusalOf(shop, ALL)).toBe('')
})
