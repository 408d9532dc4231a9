import { expect, it } from 'vitest'
import { type Event, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { openDrill } from './drill.ts'

it('`discard --related` stops all follow-up events of one event, but no unrelated events', async () => {
  const sent: string[] = []
  let isSlow = true
  const fanOut = on('campaign.started', 'fan-out', async (_, ctx) => {
    const page: number = ctx.cursor ?? 0
    const events = Array.from({ length: 10 }, (_, n) => ({
      ...{ source: 'mail', type: 'mail.requested', group: `g${n % 2}` },
      ...{ key: `spring/${page * 10 + n}`, data: { to: `${page * 10 + n}@example.org` } },
    }))
    await ctx.commit([], { events, next: page < 2 && page + 1 })
  })
  const mail = ({ key = '' }: Event): void => {
    if (key === 'spring/0') throw permanentError('no such address')
    if (isSlow) throw retryLater({ seconds: 600 })
    sent.push(key)
  }
  const send = on('mail.requested', 'send', mail, { onDeadLetter: 'continue' })
  const drill = await openDrill({ mail: { handlers: [fanOut, send] } })
  const id = await drill.write({ source: 'campaigns', type: 'campaign.started', key: 'spring' })
  await drill.write({ source: 'accounts', type: 'mail.requested', key: 'reset' })
  await drill.run()

  const { words: rowsOnly } = await drill.type('discard --handler mail/send --retrying --reason "wrong list"')
  expect(rowsOnly).toContain('Types: 4 mail.requested.')
  expect(rowsOnly).toMatch(/only queued.* 27 more messages for mail.*--related/)
  expect((await drill.type(`dead-letters --each --data --cause ${id}`, 1)).words).toContain('{"to":"0@example.org"}')

  const next = await drill.read('operate/runbook.md#stop-a-fan-out')
  await (await drill.read('operate/runbook.md#stop-a-fan-out', { 'shop/send-confirmation': 'mail/send' }))('pause')
  expect((await next('show')).words).toMatch(/30 effects in all.* 1 dead, 27 not started, 2 waiting.*1 effect is dead/)
  expect((await next('discard', 0, 'dry')).words).toContain('30 effects so far. 30 rows would be discarded')
  await drill.type(`discard ${id} --related --handler mail/sned --reason "wrong list" --yes`, 1)
  expect((await next('discard')).words).toContain('30 rows discarded')
  isSlow = false
  await drill.run(15 * MINUTE)
  expect(sent).toEqual([])
  expect((await next('resume')).words).toContain('The pause of mail/send has ended')
  await drill.run(60 * MINUTE)
  expect(sent).toEqual(['reset'])
  await drill.write({ source: 'accounts', type: 'mail.requested', key: 'new' })
  await drill.run()
  expect(sent).toEqual(['reset', 'new'])
  expect((await drill.json('status')).pauses).toEqual([])
  expect((await drill.json(`show ${id}`)).totals).toMatchObject({ unfinished: 0, dead: 0 })
  await drill.type('dead-letters')
  await drill.type('verify')
})

it("raising a handler's rate limit clears the backlog that `status` reports", async () => {
  const sent: unknown[] = []
  const limitedTo = (runs: number) => ({
    handlers: [on('order.placed', 'send', ({ key }) => void sent.push(key), { rateLimit: { runs, perSeconds: 3600 } })],
  })
  const drill = await openDrill({ mail: limitedTo(1) })
  for (let n = 0; n < 5; n += 1) await drill.write({ key: String(n) })
  await drill.run(30 * MINUTE)
  const { words } = await (await drill.read('operate/runbook.md#oldestmessage'))('status')
  expect(words).toMatch(/mail\/send 1 run in 1 h 4 in 3 h/)

  drill.deploy(limitedTo(3600))
  await drill.run(7 * MINUTE)
  expect(sent).toHaveLength(5)
  await (await drill.read('operate/runbook.md#a-backlog-is-too-slow'))('status')
})

it('splitting a shared rate limit lets an urgent event pass the backlog of another handler', async () => {
  const sent: unknown[] = []
  const mail = (type: string, name: string, runs: number) =>
    on(type, type, ({ key }) => void sent.push(key), { rateLimit: { name, runs, perSeconds: 3600 } })
  const drill = await openDrill({ mail: { handlers: [mail('news', 'provider', 6), mail('order', 'provider', 6)] } })
  for (let n = 0; n < 8; n += 1) await drill.write({ type: 'news', key: String(n) })
  await drill.run(MINUTE)
  await drill.write({ type: 'order', key: 'urgent' })
  await drill.run(20 * MINUTE)
  const { words } = await (await drill.read('operate/runbook.md#a-backlog-is-too-slow'))('status')
  expect(words).toContain('mail/order')
  expect(sent).not.toContain('urgent')

  drill.deploy({ handlers: [mail('news', 'provider', 4), mail('order', 'orders', 2)] })
  await drill.run(7 * MINUTE)
  expect(sent).toContain('urgent')
})
