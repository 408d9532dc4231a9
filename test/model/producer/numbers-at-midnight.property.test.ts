import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { fastClient } from '../../support/services/fast-client.ts'
import { runs } from '../runs.ts'
import { chance } from '../simulator/chance.ts'

/** The number of concurrent producers. */
const WRITERS = 100
const FOUR_MINUTES = 240_000
const event = { source: 'shop', type: 'order.placed', group: 'customer-1', data: 1 }

it("a group's sequence numbers increase in commit order despite producer clock skew around midnight", async () => {
  const plan = fc.record({
    seed: fc.integer({ min: 1 }),
    midnight: fc.integer({ min: 20_000, max: 30_000 }).map((day) => day * 86_400_000),
  })
  await fc.assert(
    fc.asyncProperty(plan, async ({ seed, midnight }) => {
      const clock = createManualClock(midnight - 100)
      const randomAt = (...about: readonly (string | number)[]) => chance(seed, 'dynamo', ...about)
      const fake = createFakeDynamo({ clock, luck: randomAt })
      const { outboxTable: tableName, table } = fake
      const client = fastClient(fake)
      const committed: number[] = []
      table(tableName).onChange(({ after }) => committed.push(Number(after?.['sk']?.S)))
      const write = async (writer: number) => {
        const random = () => chance(seed, writer, clock.now())
        const skew = Math.round((random() - 0.5) * FOUR_MINUTES)
        const now = () => clock.now() + skew
        const outbox = createOutbox({ client, tableName, region: 'eu-west-1', clock: { ...clock, now, random } })
        // Every fourth producer starts up to four minutes late, when other producers' clocks have already passed
        // midnight.
        if (writer % 4 === 0) await clock.sleep(random() * FOUR_MINUTES)
        const deadline = now() + 600_000
        return outbox.commit({ writes: [], events: [event], onExisting: 'cancel', deadline })
      }
      let left = WRITERS
      const all = Promise.all(Array.from({ length: WRITERS }, (_, n) => write(n).finally(() => left--)))
      while (left > 0) await clock.advance(Math.max(0, (clock.nextWake() ?? 0) - clock.now()))
      expect((await all).map(({ status }) => status)).toEqual(Array(WRITERS).fill('committed'))
      expect(committed).toHaveLength(WRITERS)
      expect(committed).toEqual(committed.toSorted((a, b) => a - b))
      expect(new Set(committed).size).toBe(WRITERS)
    }),
    runs(WRITERS === 100 ? 1 : 12),
  )
})
