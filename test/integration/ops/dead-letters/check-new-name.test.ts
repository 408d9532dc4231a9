import { expect, it } from 'vitest'
import { redrive } from '../../../../src/ops/index.ts'
import { ANN, openWiredShop } from '../../../support/setups/wired-shop.ts'

const OTHER_CONSUMER = 'A redrive cannot move events to another consumer or a worker'

/** Both consumers have a dead letter of their handler `pay`. Returns a function that redrives the one of `shop`. */
async function open(declared: readonly string[]) {
  const shop = openWiredShop({ consumers: ['shop', 'mail'] })
  await shop.order([1])
  const consumers = shop.system.consumers.map((one) =>
    declared.includes(one.name) ? { ...one, handlers: [`${one.name}/pay`, `${one.name}/charge`] } : one,
  )
  return (as: string) => redrive({ ...shop.system, consumers }, { ...ANN, select: { handler: 'shop/pay' }, as })
}

it.each([
  ['a handler of a declared consumer', ['shop', 'mail'], 'mail/charge'],
  ['a handler of a consumer that is not declared', ['shop'], 'mail/pay'],
  ['a handler that the other consumer has not run yet', ['shop'], 'mail/new'],
  ["a worker's handler", ['shop', 'mail'], 'jobs/print'],
])('`as` is refused for %s, without denying that it exists', async (_, declared, as) => {
  const redriveAs = await open(declared)
  const message = expect.stringContaining(`${as} is not a handler of the consumer that had shop/pay. ${OTHER_CONSUMER}`)
  await expect(redriveAs(as)).rejects.toMatchObject({ code: 'INVALID_SETTING', message })
  expect(await redriveAs('shop/charge')).toMatchObject({ done: 1 })
})

it('a misspelled handler of the same consumer is refused as unknown', async () => {
  const redriveAs = await open(['shop'])
  await expect(redriveAs('shop/chrage')).rejects.toThrow('has no handler shop/chrage. Known handlers: shop/charge')
})

it.each([
  ['mail/pay', OTHER_CONSUMER],
  ['store/pay', 'was not a handler when its consumer last ran'],
])('if the consumer is not declared, `as: %s` is sent with a warning', async (as, warning) => {
  const redriveAs = await open([])
  expect(await redriveAs(as)).toMatchObject({ done: 1, warnings: [expect.stringContaining(warning)] })
})
