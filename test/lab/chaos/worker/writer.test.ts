import { expect, it } from 'vitest'
import { draftEvents } from '../../../../src/transaction/call.ts'
import { randomFor } from '../faults/decide-fault.ts'
import { HANDLER_FAULTS, TYPES } from '../plan.ts'
import { planTransaction } from './writer.ts'

const plans = (seed: number) => {
  const random = randomFor(seed)
  return Array.from({ length: 1500 }, (_, n) => planTransaction(random, `w#1.${n}`, n))
}

it('the random workload of the chaos test includes every kind of transaction, event and handler failure', async () => {
  const all = plans(1)
  expect(all).toEqual(plans(1))
  expect(new Set(all.map(({ kind }) => kind)).size).toBe(7)
  const events = all.flatMap((plan) => plan.events)
  expect(new Set(events.map(({ type }) => type)).size).toBe(10)
  const handlerFaults = events.flatMap(({ type, data }) => (data.handlerFault ? [{ type, ...data.handlerFault }] : []))
  expect(new Set(handlerFaults.map(({ kind }) => kind))).toEqual(new Set(Object.keys(HANDLER_FAULTS)))
  expect(handlerFaults.filter(({ type, handler }) => !TYPES[type]?.handlers.includes(handler))).toEqual([])
  for (const key of ['follow', 'trail', 'pad'] as const) expect(events.some(({ data }) => data[key])).toBe(true)
  const around = { traceparent: undefined, newId: () => 'id', now: 0 }
  for (const plan of all) expect((await draftEvents(plan.events, around))?.drafts).toHaveLength(plan.events.length)
})
