import { describe, expect, it } from 'vitest'
import { listDeadLetters, redrive, verify } from '../../../../src/ops/index.ts'
import type { Selection } from '../../../../src/ops/selection.ts'
import { ANN, openWiredShop } from '../../../support/setups/wired-shop.ts'

const WARNING = [expect.stringContaining('attribute a10 is left out')]

async function deadLetterWith(attributes: number) {
  const shop = openWiredShop({ fifo: false })
  const names = Array.from({ length: attributes }, (_, n) => `a${n + 1}`)
  shop.queue.accept({
    MessageBody: JSON.stringify({ specversion: '1.0', id: '1', source: 'crm', type: 'order.placed' }),
    MessageAttributes: Object.fromEntries(names.map((name) => [name, { DataType: 'String', StringValue: 'secret' }])),
  })
  await shop.run()
  return { shop, names }
}

async function redriveWith(attributes: number) {
  const { shop, names } = await deadLetterWith(attributes)
  const summary = await redrive(shop.system, { select: { all: true }, ...ANN })
  const sent = Object.keys(shop.queue.receive(1)[0]?.attributes ?? {})
  const logged = shop.logs.flatMap(({ attributes = [] }) => attributes)
  return { summary, logged, lost: names.filter((name) => !sent.includes(name)), logs: JSON.stringify(shop.logs) }
}

it('names the tenth attribute, for which a redrive has no room', async () => {
  const { summary, logged, lost, logs } = await redriveWith(10)
  expect(lost).toEqual(['a10'])
  expect(summary).toMatchObject({ done: 1, warnings: WARNING })
  expect(logged).toEqual(['a10'])
  expect(logs).not.toContain('secret')
})

it('keeps nine attributes without a warning', async () => {
  const { summary, logged, lost } = await redriveWith(9)
  expect(summary.done).toEqual(1)
  expect(summary.warnings).toEqual(undefined)
  expect(logged).toEqual([])
  expect(lost).toEqual([])
})

describe.each([
  [10, WARNING],
  [9, undefined],
])('with %i attributes', (attributes, expected) => {
  it('a dry run warns as the redrive does, and only of selected dead letters', async () => {
    const { shop } = await deadLetterWith(attributes)
    const ids = (await listDeadLetters(shop.system)).items.map(({ id }) => id)
    const warningsOf = async (select: Selection) =>
      (await redrive(shop.system, { select, dryRun: true, ...ANN })).warnings
    expect(await warningsOf({ all: true })).toEqual(expected)
    expect(await warningsOf({ ids })).toEqual(expected)
    expect(await warningsOf({ source: 'billing' })).toBeUndefined()
  })

  it.each([true, false])('`verify --repair` warns as the redrive does (dry run: %s)', async (dryRun) => {
    const { shop } = await deadLetterWith(attributes)
    await redrive(shop.system, { select: { all: true }, ...ANN })
    shop.queue.purge()
    shop.skip(86_400_000)
    const result = await verify(shop.system, { repair: ANN, dryRun, onEstimate: () => true })
    expect((result.planned ?? result).repaired).toEqual(1)
    expect(result.warnings).toEqual(expected)
  })
})
