import { expect, it } from 'vitest'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { findGroups, readGroup } from '../../../src/console/views/groups.ts'
import { deny } from '../../support/faults/through.ts'
import { createRecorder, startLossySystem } from '../../support/setups/lossy-system.ts'

const GROUP = { source: 'Web Shop', group: 'São Paulo/9' }

async function openShop() {
  const { handler } = createRecorder()
  const shop = await startLossySystem({ shop: { handlers: [handler('pay')] } })
  await shop.deliver({ ...GROUP, sequence: 1, data: 'zoe' })
  return shop
}

it("the console's search finds a group by name, with or without the source as a prefix", async () => {
  const { system } = await openShop()
  for (const text of ['Web Shop São Paulo/9', 'São Paulo/9'])
    expect(await findGroups(system, text)).toEqual({ groups: [GROUP] })
  for (const text of ['', 'São', 'shop São Paulo/9', 'x'.repeat(3000), '\u0000'])
    expect(await findGroups(system, text)).toEqual({ groups: [] })
  const dynamo = deny(system.dynamo, (input) => input.includes('TotalSegments'))
  expect(await findGroups({ ...system, dynamo }, GROUP.group)).toEqual({
    groups: [],
    unchecked: [expect.stringContaining('dynamodb:Scan')],
  })
})

it('the console shows "not started" for a handler that has not received the event', async () => {
  const shop = await openShop()
  const lost = await shop.lose({ ...GROUP, sequence: 2, data: 'zoe' })
  const pending = await shop.write({ ...GROUP, sequence: 3 })
  const handlers = [{ name: 'shop/pay', state: 'not started' }]
  const page = await readGroup(shop.system, { ...GROUP, after: '1', data: 'yes' })
  expect(page.events).toMatchObject([
    { id: lost, handlers },
    { id: pending, handlers },
  ])
  expect(JSON.stringify(page)).not.toContain('zoe')
  const stories = [{ name: 'shop/pay', stateName: 'not started' }]
  const timelineOf = async (id: string) => (await readEventDetails(shop.system, { id }, undefined))?.timeline
  expect(await timelineOf(lost)).toMatchObject([{ stateName: 'not started', handlers: stories }])
  expect(await timelineOf(pending)).toMatchObject([{ stateName: 'pending', handlers: stories }])
})
