import { afterAll, beforeAll, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { forget } from '../../../src/ops/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

it('`forget --related` warns before erasing a follow-up event that is a dead letter', async () => {
  const effect = (type: string, key: string) => ({ source: 'shop', type, key, data: {} })
  const mails = Array.from({ length: 30 }, (_, n) => effect('mail', `mail-${n}`))
  const world = openWiredShop({ consumers: ['shop'] })
  const later = { ...effect('mail', 'reminder'), deliverAt: world.clock.now() + DAY }
  const handlers = [
    on('order.placed', 'cancel', (_, ctx) => ctx.commit([], { events: [...mails, later, effect('refund', 'r-1')] })),
    on('mail', 'mail', () => {}),
    on('refund', 'refund', () => Promise.reject(permanentError('the bank is closed'))),
  ]
  world.deploy({ handlers })
  await world.write({ key: 'k' })
  await world.run(MINUTE)
  const forget = (...more: string[]) => typeIn(world, ['forget', 'shop', 'k', '--related', '--undelivered', ...more])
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
  expect(done).toMatchObject({
    code: EXIT.ok,
    out: expect.stringMatching(/Region: \S+\nDeleted the data of 33 events/),
  })
  expect(done.out).toMatch(/can no longer be redriven:\n.*r-1/)
})

/**
 * Sets up a campaign event whose handler has written three mail events. They stay queued because their handler is
 * paused.
 */
async function openQueuedMails() {
  const sent: unknown[] = []
  const events = ['a', 'b', 'c'].map((key) => ({ source: 'mail', type: 'mail', key, data: {} }))
  const handlers = [
    on('order.placed', 'fan-out', (_, ctx) => ctx.commit([], { events })),
    on('mail', 'send', ({ key }) => void sent.push(key)),
  ]
  const world = openWiredShop({ consumers: ['shop'], handlers })
  const type = async (line: string) => (await typeIn(world, line)).out
  await type('pause shop/send --reason test --yes')
  const id = await world.write({ key: 'spring' })
  await world.run()
  const finish = async () => {
    await type('resume shop/send --yes')
    await world.run(10 * MINUTE)
    return sent.sort()
  }
  return { id, finish, type: async (line: string) => (await type(line)).replace(/\s+/g, ' ') }
}

it('`forget --undelivered` keeps a queued event from being handled, but plain `forget` does not', async () => {
  const { id, type, finish } = await openQueuedMails()
  const warning = '! 1 event is sent, but not started. shop/send will still run'
  expect(JSON.parse(await type('forget mail a --json')).events).toMatchObject([
    { undelivered: true, queuedFor: ['shop/send'] },
  ])
  const plan = await type('forget mail a')
  expect(plan).toContain(warning)
  expect(plan).not.toContain('never be handled')
  expect(await type('forget mail a --yes')).toContain(warning)

  await type('forget mail b --yes')
  expect(await type('forget mail b --undelivered')).toContain('1 event is not finished, and would never be handled')
  expect(await type('forget mail b --undelivered --yes')).not.toContain('will still run')
  expect(await type('forget mail b')).not.toMatch(/will still|not finished/)
  expect(await type('show mail a')).toContain('not finished by shop/send')
  expect(await type('show mail b')).not.toContain('not finished by')
  expect(JSON.parse(await type(`show ${id} --json`)).totals).toMatchObject({ effects: 3, unfinished: 2 })
  expect(await finish()).toEqual(['a', 'c'])
  expect(await type('show mail a')).not.toContain('not finished by')
})

it('`forget` does not promise to stop a sent event if no ledger is known', async () => {
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
  for (const [n, flags] of [[], ['--yes'], ['--undelivered', '--yes']].entries()) {
    await world.write({ key: `k${n}` })
    await world.run()
    const { out } = await runCommand(['forget', 'shop', `k${n}`, '--outbox-table', world.system.outboxTable, ...flags])
    expect(out.replace(/\s+/g, ' ')).toContain('will still be handled, even with --undelivered.')
  }
})

it('a dry run of `forget --undelivered` counts the queued events that would never be handled', async () => {
  const { type, finish } = await openQueuedMails()
  const plan = await type('forget shop spring --related --undelivered')
  expect(plan).toContain('shop/send: 3 not started')
  expect(plan).toContain('! 3 events are not finished, and would never be handled.')
  await type('forget shop spring --related --undelivered --yes')
  expect(await finish()).toEqual([])
})

it('`forget` on one event of a fan-out does not suggest erasing the parent event', async () => {
  const { id, type } = await openQueuedMails()
  const plan = await type('forget mail a')
  expect(plan).toContain(`They are about others too, and are kept: ${id}`)
  expect(plan).not.toContain('forget each')
  expect(JSON.parse(await type('forget mail a --json')).related).toMatchObject([{ relation: 'cause', shared: true }])
})

it.each([
  ['does not report other follow-up events if the parent event wrote only the erased one', undefined, undefined],
  ['reports that other follow-up events may exist if the parent event started a paged fan-out', 1, true],
])('`forget` %s', async (_, next, shared) => {
  const fanOut = on('order.placed', 'fan-out', (_, ctx) =>
    ctx.cursor ? undefined : ctx.commit([], { events: [{ source: 'mail', type: 'mail', key: 'a', data: {} }], next }),
  )
  const shop = openWiredShop({ handlers: [fanOut, on('mail', 'send', () => {})] })
  await shop.order([1])
  const { related = [] } = await forget(shop.system, { source: 'mail', key: 'a' }, { ...WHY, dryRun: true })
  expect(related.map((one) => one.shared)).toEqual([shared])
})

it('`forget` reports an event as queued even if the consumer has never run', async () => {
  const shop = openWiredShop()
  const id = await shop.write({ key: 'a' })
  await shop.relayPending()
  const { events } = await forget(shop.system, { source: 'shop', key: 'a' }, { ...WHY, dryRun: true })
  expect(events).toMatchObject([{ id, queuedFor: [] }])
})
