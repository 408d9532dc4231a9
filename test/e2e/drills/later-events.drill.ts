import { expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { readPages } from '../../support/project/pages.ts'
import { openDrill, UUID } from './drill.ts'

/** Two charges are dead letters, and the handler is fixed. `customer-9` has cancelled since. */
async function openHotel() {
  const states = new Map<string | undefined, string>()
  let isBroken = true
  const charge = on('booked', 'charge', ({ group }) => {
    if (isBroken) throw permanentError('a bug')
    states.set(group, 'charged')
  })
  const refund = on('cancelled', 'refund', ({ group }) => void states.set(group, 'not charged'))
  const drill = await openDrill({ shop: { handlers: [charge, refund] } })
  for (const group of ['customer-8', 'customer-9']) await drill.write({ type: 'booked', group })
  await drill.write({ type: 'cancelled', group: 'customer-9' })
  await drill.run()
  isBroken = false
  return { drill, states }
}

it('a guest who has cancelled is not charged by a redrive', async () => {
  const { drill, states } = await openHotel()
  const first = await drill.read('operate/runbook.md#a-dead-letter-belongs-to-a-group')
  expect((await first('redrive', 0, 'dry')).words).toMatch(
    /! shop\/charge can run after shop\/refund .* group customer-9 of shop\. .* "Later events"/,
  )

  const next = await drill.read('operate/runbook.md#later-events')
  const { words } = await next('show')
  expect(words).toMatch(/shop\/charge dead.* shop\/refund handled/)
  await drill.type(`discard ${UUID.exec(words)?.[0]} --handler shop/charge --reason cancelled --yes`)

  expect((await drill.type('redrive --handler shop --yes')).words).not.toContain('!')
  await drill.run()
  expect(Object.fromEntries(states)).toEqual({ 'customer-8': 'charged', 'customer-9': 'not charged' })
  await drill.type('dead-letters')
})

it('after a late redrive, a replay to all handlers that write the item restores its newest value', async () => {
  const { drill, states } = await openHotel()
  await drill.type('redrive --group customer-9 --yes')
  await drill.run()
  expect(states.get('customer-9')).toBe('charged')

  const runbook = (await readPages()).get('docs/operate/runbook.md') ?? ''
  const [, recipe = ''] = /## Later events[^#]*`(replay .*?)`/.exec(runbook) ?? []
  await drill.type(`${recipe.replace('shop/price', 'shop/charge')} --handler shop/refund --yes`)
  await drill.run()
  expect(states.get('customer-9')).toBe('not charged')
})
