import { z } from 'zod'
import { createOutbox, defineEvent, type NewEvent } from '../../../src/index.ts'
import type { Part } from './figure.ts'
import { compare, interleave, type Side } from './rounds.ts'

const WRITES = 25

/**
 * Compares the CPU of `transact` for a definition that has `source` and `group`, and for passing both to `create`. Each
 * event has its own sequence number, so no request is sent, and a difference looks larger than with the SDK.
 */
export const measureDefinition: Part = async (say) => {
  const outbox = createOutbox({ tableName: 'outbox', region: 'us-east-1' })
  const plain = { type: 'booking.paid', schema: z.object({ bookingId: z.string(), cents: z.number() }) }
  const Passed = defineEvent(plain)
  const Defined = defineEvent({ ...plain, source: 'ferry', group: ({ bookingId }) => bookingId })
  const sideOf = (create: (data: z.input<typeof plain.schema>) => NewEvent): Side => ({
    prepare: () => async () => {
      for (let n = 0; n < WRITES; n++)
        await outbox.transact({ events: [create({ bookingId: `b-${n}`, cents: n })], send: async () => {} })
    },
  })

  say(`${WRITES} transactions of one event`)
  const [defined, passed] = await interleave(
    [
      sideOf((data) => Defined.create({ sequence: 1, data })),
      sideOf((data) => Passed.create({ source: 'ferry', group: data.bookingId, sequence: 1, data })),
    ],
    { rounds: 500, warmUp: 200, isShort: true },
  )
  return [
    {
      key: 'definitionVsPassed',
      label: "transact with a definition's source and group, against passing both",
      ...compare({ unit: 'µs', of: ({ cpu }) => (cpu * 1e6) / WRITES }, defined, passed),
      bound: { atMost: 1.03 },
    },
  ]
}
