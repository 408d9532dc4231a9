import { expect, it } from 'vitest'
import { redrive } from '../../../../src/ops/index.ts'
import { ANN, openWiredShop } from '../../../support/wired-shop.ts'

async function redriveWith(attributes: number) {
  const shop = openWiredShop({ fifo: false })
  const names = Array.from({ length: attributes }, (_, n) => `a${n + 1}`)
  shop.queue.accept({
    MessageBody: JSON.stringify({ specversion: '1.0', id: '1', source: 'crm', type: 'order.placed' }),
    MessageAttributes: Object.fromEntries(names.map((name) => [name, { DataType: 'String', StringValue: 'secret' }])),
  })
  await shop.run()
  const summary = await redrive(shop.system, { select: { all: true }, ...ANN })
  const sent = Object.keys(shop.queue.receive(1)[0]?.attributes ?? {})
  const logged = shop.logs.flatMap(({ attributes = [] }) => attributes)
  return { summary, logged, lost: names.filter((name) => !sent.includes(name)), logs: JSON.stringify(shop.logs) }
}

it('names the tenth attribute, for which a redrive has no room', async () => {
  const { summary, logged, lost, logs } = await redriveWith(10)
  expect(lost).toEqual(['a10'])
  expect(summary).toMatchObject({ done: 1, warnings: [expect.stringContaining('attribute a10 was left out')] })
  expect(logged).toEqual(['a10'])
  expect(logs).not.toContain('secret')
})

it('keeps nine attributes without a warning', async () => {
  const { summary, logged, lost } = await redriveWith(9)
  expect([summary.done, summary.warnings, logged, lost]).toEqual([1, undefined, [], []])
})
