import { afterAll, beforeAll, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/handler/handler.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { openCommanded } from '../../support/commanded.ts'
import { startDynamo } from '../../support/dynamo.ts'
import { DAY, MINUTE } from '../../support/on-call.ts'

let engine: Awaited<ReturnType<typeof startDynamo>>
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

it('forget marks a refund that is a dead letter, even among many effects, and counts by handler and state', async () => {
  const effect = (type: string, key: string) => ({ source: 'shop', type, key, data: {} })
  const mails = Array.from({ length: 30 }, (_, n) => effect('mail', `mail-${n}`))
  const later = { ...effect('mail', 'reminder'), deliverAt: Date.now() + DAY }
  const handlers = [
    on('order.placed', 'cancel', (_, ctx) => ctx.commit([], { events: [...mails, later, effect('refund', 'r-1')] })),
    on('mail', 'mail', () => {}),
    on('refund', 'refund', () => Promise.reject(permanentError('the bank is closed'))),
  ]
  const world = await openCommanded(engine.client, { shop: { handlers } })
  await world.write({ key: 'k' })
  await world.run(MINUTE)
  const forget = (...more: string[]) =>
    runCommand(['forget', 'shop', 'k', '--related', '--undelivered', ...world.where, ...more])
  const counts =
    /outbox: 32 relayed, 1 scheduled\n {2}shop\/cancel: 1 handled\n {2}shop\/mail: 30 handled\n {2}shop\/refund: 1 dead\n/

  const plan = await forget()
  expect(plan.out).toMatch(counts)
  expect(plan.out).toMatch(/refund shop r-1 {2}\(dead letter\)\n/)
  expect(plan.out).toMatch(/mail shop reminder {2}\(not finished\)\n/)
  expect(plan.out).toContain('! 1 event is a dead letter, and would never be handled.')
  const { events } = JSON.parse((await forget('--json')).out)
  expect(events).toContainEqual(expect.objectContaining({ key: 'r-1', deadLetter: true }))

  const done = await forget('--yes')
  expect(done).toMatchObject({ code: EXIT.ok, out: expect.stringMatching(counts) })
  expect(done.out).toMatch(/can no longer be redriven:\n.*r-1/)
})
