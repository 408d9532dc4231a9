import { expect, it } from 'vitest'
import { z } from 'zod'
import { on } from '../../../src/consumer/index.ts'
import { defineEvent } from '../../../src/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { openWiredTimers } from '../../support/setups/wired-timers.ts'

it("a schema's rule that depends on the time lets a deadline's timer be set, and makes it a dead letter", async () => {
  const schema = z.number().refine((date): boolean => date > shop.clock.now())
  const Unpaid = defineEvent({ type: 'order.unpaid', schema, source: 'shop' })
  const shop = openWiredTimers({ handlers: [on(Unpaid, 'cancel', () => {})] })
  const deadline = shop.clock.now() + MINUTE
  await shop.outbox.transact({ events: [Unpaid.create({ key: 'unpaid', data: deadline, deliverAt: deadline })] })
  await shop.fire()
  expect(await shop.listed()).toEqual(['unpaid dead'])
})
