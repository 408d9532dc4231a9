import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { openIncident, unpackBeforeAll } from './incident.ts'

/* Follows docs/operate/repair-timers.md. */

unpackBeforeAll()

it('selects a timer unless it has handlers, and all of them have run it', async () => {
  const incident = await openIncident({ shop: { handlers: [on('order.unpaid', 'cancel', () => {})] } })
  const states = { unknown: [], some: ['handled', 'not started'], all: ['handled', 'handled'] }
  incident.save(
    Object.entries(states).map(([id, own]) => ({ id, body: '{}', handlers: own.map((state) => ({ state })) })),
  )
  await incident.follow('select timers', { npx: '# npx' })
  expect(incident.ids()).toEqual(['unknown', 'some'])
})

it('moves timers, although one fires during the pause, and each handler runs only the new ones', async () => {
  const runs: string[] = []
  const handler = (name: string) =>
    on('order.unpaid', name, (event) => void runs.push(`${name} ${event.timer ?? event.key}`))
  const incident = await openIncident({
    shop: { handlers: [handler('cancel')] },
    mail: { handlers: [handler('remind')] },
  })
  const { from, to } = incident
  const unpaid = (orderId: string, deliverAt: number) => ({
    source: 'shop',
    type: 'order.unpaid',
    data: { orderId },
    deliverAt,
  })
  const schedule = (key: string, at: number) => incident.write({ ...unpaid(key, at), key })
  await schedule('before', to + 3 * HOUR)
  incident.skipTo(from)
  await schedule('too early', from + HOUR)
  await schedule('fires in the pause', to + HOUR)
  await schedule('still scheduled', to + 3 * HOUR)
  await schedule('has passed', to + 3 * HOUR)
  await incident.write({ ...unpaid('named', to + HOUR), timer: 'named' })
  await incident.write({ ...unpaid('named', to + HOUR), timer: 'named' })
  incident.skipTo(to)
  await incident.fireTimers()
  await schedule('after', to + 3 * HOUR)
  await incident.each('pause', 'shop/cancel', 'mail/remind')
  incident.skipTo(to + 2 * HOUR)
  await incident.fireTimers()

  await incident.follow('select timers')
  const selected = incident.events().filter(({ id }) => incident.ids().includes(id))
  expect(selected.map(({ key, timer, state }) => `${key ?? timer}: ${state}`).sort()).toEqual([
    'fires in the pause: relayed',
    'has passed: scheduled',
    'named: relayed',
    'still scheduled: scheduled',
  ])
  await incident.follow('discard timers')
  await incident.confirm('discard timers')
  for (const { key, timer = key ?? '' } of selected.filter(({ key }) => key !== 'has passed'))
    await incident.outbox.transact({
      events: [{ ...unpaid(timer, to + 4 * HOUR), timer: timer === key ? `new ${timer}` : timer }],
      cancels: key === undefined ? [] : [{ source: 'shop', key }],
    })
  await incident.each('resume', 'shop/cancel', 'mail/remind')
  await incident.run(30 * MINUTE)
  const byBoth = (...names: string[]) => ['cancel', 'remind'].flatMap((one) => names.map((name) => `${one} ${name}`))
  expect(runs.splice(0).sort()).toEqual(byBoth('too early'))
  // These are the three new timers, the two from outside the period, and the one that was only discarded.
  expect((await incident.type('check')).words).toMatch(/scheduled 6 /)
  incident.skipTo(to + 5 * HOUR)
  await incident.fireTimers()
  expect(runs.sort()).toEqual(byBoth('after', 'before', 'named', 'new fires in the pause', 'new still scheduled'))
})

it('restores the keyed follow-up event of a wrong timer that one handler had run', async () => {
  const sent: unknown[] = []
  const email = { source: 'shop', type: 'mail.requested' }
  const events = [
    { ...email, key: 'canceled/1', data: 'with a key' },
    { ...email, data: 'without a key' },
  ]
  const send = on('mail.requested', 'send', ({ data }) => void sent.push(data))
  const incident = await openIncident({
    shop: { handlers: [on('order.unpaid', 'cancel', (_, ctx) => ctx.commit([], { events }))] },
    mail: { handlers: [on('order.unpaid', 'remind', () => {}), send] },
  })
  const fire = async (deliverAt: number): Promise<void> => {
    await incident.write({ type: 'order.unpaid', timer: 'unpaid/1', deliverAt })
    incident.skipTo(deliverAt + MINUTE)
    await incident.fireTimers()
  }
  await incident.each('pause', 'mail')
  incident.skipTo(incident.from)
  await fire(incident.from + HOUR)

  await incident.follow('select timers')
  expect((await incident.confirm('discard timers')).words).toContain('discarded too: 2 mail.requested')
  const followUps = await incident.searchQuoted('search --source shop --type mail.requested --data ')
  const keyed = followUps.filter(({ key }) => key !== undefined)
  expect(keyed).toMatchObject([{ handlers: [{ name: 'mail/send', state: 'discarded' }] }])
  expect((await incident.paste(`npx dynamodb-outbox show ${keyed[0]?.id}`)).words).toContain('wrong time')
  await incident.each('resume', 'mail')
  await fire(incident.to)
  expect(sent).toEqual(['without a key'])

  await incident.followQuoted('replay <id> ', keyed[0]?.id ?? '')
  await incident.run(HOUR)
  expect(sent).toEqual(['without a key', 'with a key'])
})
