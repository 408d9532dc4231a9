import { z } from 'zod'
import { load, type Untyped } from '../../support/project/released.ts'
import type { Figure, Part } from './figure.ts'
import { compare, interleave, type Side } from './rounds.ts'

const line = z.object({ sku: z.string(), n: z.number(), note: z.string() })
const order = z.object({ id: z.string(), email: z.string(), lines: z.array(line) })
const renaming = order.transform(({ id, ...rest }) => ({ orderId: id, ...rest }))

const CASES = [
  { key: 'Unchanged', does: 'changes nothing', schema: order, bound: { atMost: 1.1 } },
  { key: 'Strips', does: 'strips a property', schema: order, extra: { passwordHash: 'x'.repeat(20) } },
  { key: 'Renames', does: 'renames a property', schema: renaming },
]
const SIZES = [
  { key: 'Small', size: '0.3 KB', lines: 4, writes: 400 },
  { key: 'Large', size: '100 KB', lines: 1620, writes: 6 },
]

/**
 * Compares the CPU of `transact` with 0.16.6, which stored the data as it was given. No request is sent, so the schema's
 * share is larger than with the SDK.
 */
export const measureSchema: Part = async (say) => {
  const apis = [await load('main', 'src/index.ts'), await load('0.16.6', 'src/index.ts')]
  const figures: Figure[] = []
  for (const { key: sizeKey, size, lines, writes } of SIZES)
    for (const { key, does, schema, extra, bound } of CASES) {
      const label = `transact of ${size} whose schema ${does}, against 0.16.6`
      say(label)
      const data = { id: 'o-1', email: 'ada@example.com', ...extra, lines: Array.from({ length: lines }, lineOf) }
      const sides = apis.map((api) => sideOf(api, schema, data, writes))
      const [ours, released] = await interleave(sides, { rounds: 21, warmUp: 2 })
      const ratio = compare({ unit: 'µs', of: ({ cpu }) => (cpu * 1e6) / writes }, ours, released)
      figures.push({ key: `schema${key}${sizeKey}`, label, ...ratio, ...(bound && { bound }) })
    }
  return figures
}

function lineOf(_: unknown, n: number): z.input<typeof line> {
  return { sku: `sku-${n * 7919}`, n, note: `a note about line ${n}` }
}

function sideOf(api: Untyped, schema: z.ZodType, data: unknown, writes: number): Side {
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const outbox = api.createOutbox({ tableName: 'outbox', region: 'us-east-1', logger })
  const { create } = api.defineEvent({ type: 'order.placed', schema })
  return {
    prepare: () => async () => {
      for (let n = 0; n < writes; n++)
        await outbox.transact({ events: [create({ source: 'shop', key: `k${n}`, data })], send: async () => {} })
    },
  }
}
