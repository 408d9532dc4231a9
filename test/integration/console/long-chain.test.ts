import { afterAll, expect, it } from 'vitest'
import type { DevTools, EventDetails } from '../../../src/console/views/api.ts'
import { readDevMap } from '../../../src/console/views/dev-map.ts'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { findEvents, readLastEvent } from '../../../src/console/views/event-lists.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { readMap } from '../../../src/ops/map/read-map.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { MINUTE } from '../../support/durations.ts'
import { deny } from '../../support/faults/through.ts'
import { startSystem } from '../../support/setups/system.ts'

const event = (type: string, data: unknown = {}) => ({ source: 'mail', type, data })
const fail = () => Promise.reject(new Error('No such mailbox'))
/**
 * A paginated handler that writes four pages of 80 mail events, and then `campaign.ended`. Mail 318 fails, and so does
 * the follow-up event of mail 319.
 */
const fanOut = on('campaign.started', 'fan-out', (_, ctx) => {
  const page = Number(ctx.cursor ?? 0)
  const mails = Array.from({ length: 80 }, (_, n) => event('mail.requested', page * 80 + n))
  return page < 4
    ? ctx.commit([], { events: mails, next: page + 1 })
    : ctx.commit([], { events: [event('campaign.ended')] })
})
const send = on(
  'mail.requested',
  'send',
  async ({ data }, ctx) => {
    if (data === 318) await fail()
    if (data === 319) await ctx.commit([], { events: [event('mail.bounced')] })
  },
  { maxAttempts: 1 },
)
const others = [on('campaign.ended', 'report', () => {}), on('mail.bounced', 'block', fail, { maxAttempts: 1 })]
const shop = await startSystem(createFakeDynamo().client, { mail: { handlers: [fanOut, send, ...others] } })
afterAll(shop.stop)
const { system } = shop
const id = await shop.write({ source: 'campaigns', type: 'campaign.started', data: { subject: 'Tea' } })
await shop.run(MINUTE)

const dev = { files: () => [], runs: () => [], unhandled: () => [] } as unknown as DevTools
const counts = (details: EventDetails | undefined) =>
  details?.summary?.kinds.map(({ count, type, stateName }) => `${count} ${type} ${stateName}`)
const told = (details: EventDetails | undefined) => details?.timeline.map(({ type, depth }) => `${depth} ${type}`)

it('the console collapses hundreds of similar follow-up events into counts', async () => {
  const details = await readEventDetails(system, { id, fold: 'yes' }, dev)
  expect(told(details)).toEqual(['0 campaign.started', '1 campaign.ended'])
  expect(counts(details)).toEqual(['1 mail.requested dead', '1 mail.bounced dead', '319 mail.requested handled'])
  expect(details?.summary).toMatchObject({ unread: 0, isCut: false })
})

it('the console finds the dead letters of a fan-out that is too large to load fully', async () => {
  const details = await readEventDetails(system, { id, fold: 'yes' }, undefined)
  expect(counts(details)).toEqual([
    '1 mail.requested dead',
    '1 mail.bounced dead',
    '299 mail.requested handled',
    '20 mail.requested not read',
  ])
  expect(details?.summary).toMatchObject({ unread: 22, mayHideFailures: false })
  expect(details?.summary?.kinds[0]?.failures).toMatchObject([{ text: 'Error: No such mailbox' }])
})

it("if a GSI query is denied, the console warns that it may miss a large fan-out's failures", async () => {
  const dynamo = deny(system.dynamo, (input) => input.includes('"IndexName":"open"'))
  const details = await readEventDetails({ ...system, dynamo }, { id, fold: 'yes' }, undefined)
  expect(counts(details)).toEqual(['299 mail.requested handled', '21 mail.requested not read'])
  expect(details?.summary?.mayHideFailures).toBe(true)
})

it("a follow-up event's timeline includes its parent and grandparent events", async () => {
  const [bounced] = (await findEvents(system, 'mail.bounced', dev)).events
  const details = await readEventDetails(system, { id: bounced?.id, fold: 'yes' }, dev)
  expect(told(details)).toEqual(['0 campaign.started', '1 mail.requested', '2 mail.bounced', '1 campaign.ended'])
  expect(details?.timeline[1]).toMatchObject({ writtenBy: 'mail/fan-out' })
})

it('`readEventDetails` returns only the first 50 events of a large fan-out by default', async () => {
  const details = await readEventDetails(system, { id }, undefined)
  expect(details?.timeline.length).toEqual(50)
  expect(details?.chain?.more).toEqual(true)
  expect(details?.summary).toEqual(undefined)
})

it("the console's event list shows at most 200 events, but its totals count all events", async () => {
  const { events, kinds = [] } = await findEvents(system, '', dev)
  expect(events.length).toEqual(200)
  expect(kinds.reduce((sum, { count }) => sum + count, 0)).toEqual(323)
})

it('the service map in `dev` links a paginated fan-out handler to its downstream handler', async () => {
  const map = await readDevMap(system, [{ name: 'mail', file: 'mail.ts' }])
  expect(map.sources).toEqual([{ name: 'campaigns', types: ['campaign.started'] }])
  expect(map.links).toContainEqual({ kind: 'handler', from: 'mail/fan-out', to: 'mail/send' })
})

it('the service map of a deployed system links a paginated fan-out handler to its downstream handler', async () => {
  const { links } = await readMap(system, undefined)
  expect(links).toContainEqual({ kind: 'handler', from: 'mail/fan-out', to: 'mail/send' })
})

it("the console prefills the test event form with the app's latest event", async () => {
  expect(await readLastEvent(system, '')).toEqual({
    type: 'campaign.started',
    source: 'campaigns',
    data: { subject: 'Tea' },
  })
  expect(await readLastEvent(system, 'mail.bounced')).toMatchObject({ source: 'mail' })
  expect(await readLastEvent(system, 'unknown')).toEqual({})
})
