import { z } from 'zod'
import { load, type Untyped } from '../support/project/released.ts'

/*
 * Measures the CPU time of `transact` for an event with a schema, beside 0.16.6, which stored the data as it was given.
 * No request is sent, so the schema's share is larger than with the SDK. Exits with 1 if a write whose schema changes
 * nothing takes over 10 % more. Run it with `node test/lab/schema-cpu.ts`.
 */

const ROUNDS = 23
const WARM_UP_ROUNDS = 2
const MAX_UNCHANGED_RATIO = 1.1

const line = z.object({ sku: z.string(), n: z.number(), note: z.string() })
const order = z.object({ id: z.string(), email: z.string(), lines: z.array(line) })
const CASES = [
  { name: 'changes nothing', schema: order },
  { name: 'strips a property', schema: order, extra: { passwordHash: 'x'.repeat(20) } },
  { name: 'renames a property', schema: order.transform(({ id, ...rest }) => ({ orderId: id, ...rest })) },
]
const SIZES = [
  { lines: 4, writes: 400 },
  { lines: 1620, writes: 6 },
]

const logger = { info: () => {}, warn: () => {}, error: () => {} }
const apis = [await load('0.16.6', 'src/index.ts'), await load('main', 'src/index.ts')]

/** Returns a function that measures the microseconds of one write. */
function createMeter(api: Untyped, schema: z.ZodType, data: unknown, writes: number): () => Promise<number> {
  const outbox = api.createOutbox({ tableName: 'outbox', region: 'us-east-1', logger })
  const { create } = api.defineEvent({ type: 'order.placed', schema })
  return async () => {
    const before = process.cpuUsage()
    for (let n = 0; n < writes; n++)
      await outbox.transact({ events: [create({ source: 'shop', key: `k${n}`, data })], send: async () => {} })
    const { user, system } = process.cpuUsage(before)
    return (user + system) / writes
  }
}

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN

for (const size of SIZES)
  for (const { name, schema, extra } of CASES) {
    const lines = Array.from({ length: size.lines }, (_, n) => ({
      sku: `sku-${n * 7919}`,
      n,
      note: `a note about line ${n}`,
    }))
    const data = { id: 'o-1', email: 'ada@example.com', ...extra, lines }
    const sides = apis.map((api) => ({ measure: createMeter(api, schema, data, size.writes), times: [] as number[] }))
    for (let round = 0; round < ROUNDS; round++)
      for (const { measure, times } of round % 2 === 0 ? sides : sides.toReversed()) times.push(await measure())

    // The machine's speed varies, so compare within each round.
    const [released = [], times = []] = sides.map((side) => side.times.slice(WARM_UP_ROUNDS))
    const ratio = median(times.map((time, round) => time / (released[round] ?? Number.NaN)))
    const current = median(times)
    const kilobytes = (JSON.stringify(data).length / 1000).toFixed(1)
    console.log(`${kilobytes} KB, the schema ${name}: ${current.toFixed(0)} µs, ${ratio.toFixed(2)} times 0.16.6`)
    if (schema === order && extra === undefined && ratio > MAX_UNCHANGED_RATIO) process.exitCode = 1
  }
