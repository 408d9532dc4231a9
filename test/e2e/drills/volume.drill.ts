import { expect, it } from 'vitest'
import { listDeadLetters } from '../../../src/ops/index.ts'
import { addFaults } from '../../support/faults/faults.ts'
import { bodyFor } from '../../support/identity.ts'
import { upTo } from '../../support/up-to.ts'
import { openDrill } from './drill.ts'
import { createProvider } from './provider.ts'

const TOTAL = Number(process.env['DRILL_LETTERS'] ?? 1000)
const IN_GROUP = 500

it(`the CLI lists and redrives dead letters within 256 MB of memory (${TOTAL} dead letters, ${IN_GROUP} of them in one group)`, async () => {
  const provider = createProvider()
  const handlers = ['pay', 'mail'].map((name) => provider.handler(name, { maxAttempts: 1, onDeadLetter: 'continue' }))
  const drill = await openDrill({ shop: { handlers } })
  const sequences = upTo(IN_GROUP / 2)
  for (const sequence of sequences)
    drill.send(bodyFor({ source: 'shop', key: `g${sequence}`, group: 'g', sequence }), 'shop/g')
  for (const n of upTo((TOTAL - IN_GROUP) / 2)) drill.send(bodyFor({ source: 'shop', key: `k${n}` }))
  await drill.run()
  const figures: string[] = []
  const measure = async (line: string, code: number) => {
    const start = performance.now()
    const { out, peakMb } = await drill.type(line, code)
    figures.push(`${line}: ${((performance.now() - start) / 1000).toFixed(1)} s, ${peakMb} MB`)
    expect.soft(peakMb, line).toBeLessThan(256)
    return out
  }

  const [dynamo, sqs] = [addFaults(drill.system.dynamo), addFaults(drill.system.sqs)]
  expect(await listDeadLetters(drill.system, { limit: 100 })).toMatchObject({
    items: { length: 100 },
    next: expect.any(String),
  })
  const queries = dynamo.inputs('QueryCommand') as { Limit: number }[]
  expect(dynamo.calls.length <= 16).toEqual(true)
  expect(queries.every(({ Limit }) => Limit <= 202)).toEqual(true)
  expect(sqs.calls).toEqual([])
  figures.push(`a page of 100: ${dynamo.calls.length} requests`)
  await measure('dead-letters --limit 100', 1)
  expect(await measure('status', 1)).toContain(`${TOTAL.toLocaleString('en')} dead letters`)
  const listing = await measure('dead-letters --each', 1)
  expect(listing.match(/│ dead /g)?.length).toEqual(TOTAL)
  expect(listing.includes('hidden')).toEqual(false)

  // These messages have no outbox rows, so their order cannot be checked.
  provider.isDown = false
  const { id } = await drill.json('show shop --group g --sequence 123')
  await measure(`redrive ${id} --handler shop/mail --out-of-order --yes`, 0)
  await drill.run()
  expect(provider.done.splice(0)).toEqual(['mail g123'])
  await measure('redrive --handler shop/pay --out-of-order --yes', 0)
  await drill.run()
  expect(new Set(provider.done.filter((run) => run.startsWith('pay'))).size).toBe(TOTAL / 2)
  expect(provider.done).toHaveLength(TOTAL / 2)
  expect(provider.done.filter((run) => run.includes(' g'))).toEqual(sequences.map((n) => `pay g${n}`))
  expect(await drill.json('dead-letters', 1)).toMatchObject({
    total: TOTAL / 2 - 1,
    hidden: 0,
    groups: [{ handler: 'shop/mail' }],
  })
  console.log(figures.join('\n'))
})
