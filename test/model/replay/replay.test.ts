import { describe, expect, it } from 'vitest'
import type { Event } from '../../../src/event/event.ts'
import { type Handler, on } from '../../../src/handler/define/handler.ts'
import { forget, type ReplayOptions, redrive, replay } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { bodyFor } from '../../support/identity.ts'
import { orderedRow, relayedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { count, nameOf, openSite } from '../simulator/site.ts'

const counting = (type: string | string[], name: string) =>
  on(type, name, (event, context) => count(name, event, context))

function open(...handlers: Handler[]) {
  const site = openSite({ runner: 'Lambda consumer', handlers: () => handlers })
  const requests: string[] = []
  const run = async (options: Partial<ReplayOptions>) => {
    const summary = await site.operate((system) => {
      const send = (command: { input: { TableName?: string } }) => {
        if (command.input.TableName === 'outbox') requests.push(command.constructor.name)
        return system.dynamo.send(command as never)
      }
      const dynamo = { ...system.dynamo, send } as never
      return replay(
        { ...system, dynamo },
        { force: true, source: 'shop', by: 'me', onEstimate: () => true, ...options },
      )
    })
    await site.pass(MINUTE)
    return summary
  }
  return { ...site, handlers, requests, run }
}

describe('a replay', () => {
  it("publishes a handler's follow-up events again only if `withEvents` is set", async () => {
    const events = [{ source: 'billing', type: 'charged', data: {} }]
    const site = open(on('t', 'h', (event, context) => count('h', event, context, { events })))
    const written = () => site.outbox.items().filter(({ type }) => type?.S === 'charged').length
    site.write()
    await site.pass(MINUTE)
    expect(await site.run({ handlers: ['c/h'] })).not.toHaveProperty('mayRepeatEvents')
    expect(site.effects.length).toEqual(2)
    expect(written()).toEqual(1)
    await site.run({ handlers: ['c/h'], withEvents: true })
    expect(site.effects.length).toEqual(3)
    expect(written()).toEqual(2)
    await site.restart(31 * DAY)
    expect(await site.run({ handlers: ['c/h'], dryRun: true })).toMatchObject({ replayed: 1, mayRepeatEvents: 1 })
  })

  it.each([
    ['one group', 1],
    ['several groups', 7],
    ['ungrouped events', 200],
  ])('of %s resumes at the event for which the `handle` callback threw', async (_, groups) => {
    const site = open(on('t', 'h', () => {}))
    for (let n = 0; n < 200; n += 1) site.write(groups === 200 ? undefined : `g${n % groups}-`)
    site.queue.purge()
    const calls: string[] = []
    const handle = async (event: Event) => {
      if (calls.push(nameOf(event)) === 50) throw new Error('mine')
    }
    await expect(site.run({ handle })).rejects.toThrow('mine')
    expect(calls).toHaveLength(50)
    expect(await site.run({ handle })).toMatchObject({ replayed: 151, whole: true })
    expect(new Set(calls).size).toBe(200)
  })

  it('does not query the groups of other event sources', async () => {
    const site = open(counting('t', 'h'))
    for (let n = 0; n < 100; n += 1) site.outbox.put(relayedRow(orderedRow(`g${n}`, 1, { source: 'other' })) as never)
    for (const group of ['a b/ü', 'a b/ü', 'b'])
      site.outbox.put(relayedRow(orderedRow(group, site.outbox.items().length)) as never)
    expect(await site.run({ handlers: ['c/h'] })).toMatchObject({ replayed: 3, whole: true })
    expect(site.requests.splice(0).filter((name) => name === 'QueryCommand').length).toBeLessThanOrEqual(3)
    const one = { handlers: ['c/h'], group: 'a b/ü', withEvents: true, onEstimate: () => false }
    expect(await site.run(one)).toMatchObject({ replayed: 2, whole: true })
    expect(site.requests).not.toContain('ScanCommand')
  })

  it('ends as incomplete if a group grows faster than the replay can send', async () => {
    const site = open(on('t', 'h', () => {}))
    const handle = () => {
      for (const _ of [1, 2]) site.write('g')
      site.queue.purge()
    }
    handle()
    expect(await site.run({ handle, perSecond: 1 })).toMatchObject({ whole: false })
  })

  it('skips an event that `forget` erases while the replay is running', async () => {
    const site = open(on('t', 'h', () => {}))
    for (let n = 0; n < 20; n += 1) site.write('g')
    await site.pass(MINUTE)
    const calls: string[] = []
    const handle = async (event: Event) => {
      if (calls.push(nameOf(event)) === 1)
        await forget(site.systemOf(site.spawn('operator')), { source: 'shop', key: 'g 16' }, { by: 'me' })
    }
    expect(await site.run({ handle, group: 'g', perSecond: 1 })).toMatchObject({ leftBecause: { forgotten: 1 } })
    expect(calls).not.toContain('g16')
  })
})

describe('a replay of missed events (`missing: true`)', () => {
  it('skips a dead letter, which is left for the redrive command', async () => {
    const site = open(counting('other', 'old'))
    site.write()
    await site.pass(20 * MINUTE)
    site.handlers.push(counting('t', 'h'))
    expect(await site.run({ handlers: ['c/h'], missing: true })).toMatchObject({
      replayed: 0,
      leftBecause: { dead: 1 },
    })
    await site.operate((system) => redrive(system, { outOfOrder: true, select: { all: true }, by: 'me' }))
    await site.pass(MINUTE)
    expect(await site.run({ handlers: ['c/h'], missing: true })).toMatchObject({ replayed: 0, left: 0 })
    expect(site.effects).toEqual(['h k1'])
  })

  it('covers every event type that the handler subscribes to, even a type never received before', async () => {
    const site = open(counting(['t', 'rare'], 'h'), counting('other', 'else'))
    for (const type of ['t', 'other']) site.write(undefined, { type })
    await site.pass(MINUTE)
    for (const type of ['t', 'rare', 'other']) site.write(undefined, { type })
    site.queue.purge()
    const options = { handlers: ['c/h'], missing: true }
    expect(await site.run(options)).toMatchObject({ replayed: 2, otherTypes: ['other'] })
    expect(await site.run(options)).toMatchObject({ replayed: 0, left: 0, whole: true })
    expect(await site.run({ ...options, type: 'other', dryRun: true })).toMatchObject({ replayed: 2 })
    expect(site.effects.toSorted()).toEqual(['else k2', 'h k1', 'h k3', 'h k4'])
  })

  it('skips an event as too old based on its first delivery, not its creation', async () => {
    const site = open(counting('order.placed', 'h'))
    site.write(undefined, { type: 'order.placed' })
    await site.pass(MINUTE)
    const due = site.scheduler.now() - DAY
    const rows = { old: {}, timer: { due }, redriven: { due, redrives: 1 }, had: { due, redrives: 1, accepted: ['q'] } }
    for (const [key, more] of Object.entries(rows)) {
      const body = bodyFor({ source: 'shop', key })
      site.outbox.put(relayedRow(unorderedRow(key, { body, created: due - 40 * DAY, ...more })) as never)
    }
    expect(await site.run({ handlers: ['c/h'], missing: true })).toMatchObject({ replayed: 2, tooOld: 2 })
    expect(site.effects.toSorted()).toEqual(['h k1', 'h redriven', 'h timer'])
  })
})
