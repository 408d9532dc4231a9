import { expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { findEvents, listTimers } from '../../../src/console/views/event-lists.ts'
import { on, retryLater } from '../../../src/consumer/index.ts'
import { listRows } from '../../../src/ops/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { EXIT } from '../../support/command-line.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

/** Creates one event in each state. The keys contain no state names, so an assertion cannot match a key by accident. */
async function openStates() {
  const handle = ({ key }: { readonly key?: string }): void => {
    if (key === 'throws') throw new Error('no')
    if (key === 'defers') throw retryLater({ seconds: 3600 })
    if (key?.startsWith('refuses')) throw permanentError('no')
  }
  const handlers = [on('order.placed', 'pay', handle, { onDeadLetter: 'hold' })]
  const world = openWiredShop({ consumers: ['shop'], handlers })
  const type = async (line: string) => {
    const { code, out, err } = await typeIn(world, line)
    return { code, out: out.replace(/[\s─-╿]+/g, ' '), err: err.replace(/\s+/g, ' ') }
  }
  const write = (key: string, group = key): Promise<string> => world.write({ key, group })
  const ids = {
    handled: await write('returns'),
    retrying: await write('throws'),
    waiting: await write('defers'),
    dead: await write('refuses-1'),
    parked: await write('follows', 'refuses-1'),
    redriven: await write('refuses-2'),
    discarded: await write('refuses-3'),
    scheduled: await world.write({ key: 'tomorrow', deliverAt: world.clock.now() + 86_400_000 }),
  }
  await world.run()
  await type(`redrive ${ids.redriven} --yes`)
  await type(`discard ${ids.discarded} --reason test --yes`)
  return { system: checkSystem('test', world.system), type, ids: { ...ids, pending: await write('fresh') } }
}

it('the CLI and the console use the same name for each event state', async () => {
  const { system, type, ids } = await openStates()
  for (const [name, id] of Object.entries(ids)) {
    const isInOutbox = name === 'scheduled' || name === 'pending'
    const which = name === 'pending' ? 'shop fresh' : id
    expect((await type(`forget ${which}`)).out, name).toContain(`${isInOutbox ? 'outbox' : 'shop/pay'}: 1 ${name}`)
    expect((await type(`show ${which}`)).out, name).toContain(
      isInOutbox ? ` state ${name} ` : `shop/pay status ${name} since`,
    )
    const [story] = (await readEventDetails(system, { id }, undefined))?.timeline ?? []
    expect(isInOutbox ? story?.stateName : story?.handlers[0]?.stateName, name).toBe(name)
  }
  const retries = (await type('list --state retrying')).out
  for (const name of ['retrying', 'waiting'] as const)
    expect(retries).toMatch(new RegExp(`${ids[name]} \\S+ \\S+ \\d+ shop/pay, ${name}, next try`))
  expect(retries).toContain('1 event is retrying, 1 event is waiting.')
  const status = (await type('status')).out
  expect(status).toMatch(/pending 1 row.* scheduled 1 row.* consumer queued in flight/)
  expect(status).toContain('handler retrying waiting dead parked shop/pay 1 1 2 1')
  expect(JSON.parse((await type('status --json')).out).handlers).toMatchObject([
    { ofDead: { example: expect.toBeOneOf([ids.dead, ids.redriven]) } },
  ])
  const letters = (await type('dead-letters --each')).out
  for (const name of ['dead', 'parked', 'redriven'] as const)
    expect(letters).toMatch(new RegExp(`${ids[name]} \\S+ \\S+ ${name} `))
  expect((await type(`show ${ids.parked}`)).out).toMatch(/waits behind [^)]*\), dead in shop\/pay/)
  await type(`redrive ${ids.dead} --yes`)
  expect((await type(`show ${ids.parked}`)).out).toMatch(/waits behind [^)]*\), redriven in shop\/pay/)
})

it("the console gives a state the same name on the event's page, and in both lists of events", async () => {
  const { system, ids } = await openStates()
  const dev = { files: () => [], runs: () => [], unhandled: () => [] } as never
  const found: Record<string, readonly unknown[]> = {}
  for (const [name, id] of Object.entries(ids)) {
    const [story] = (await readEventDetails(system, { id }, undefined))?.timeline ?? []
    const lines = [(await findEvents(system, id, dev)).events[0], (await findEvents(system, id, undefined)).events[0]]
    found[name] = [story, ...lines].map((one) => one?.stateName)
  }
  expect(found).toEqual(Object.fromEntries(Object.keys(ids).map((name) => [name, [name, name, name]])))
  expect((await listTimers(system)).events).toMatchObject([{ stateName: 'scheduled' }])
})

it('`list --state` takes `scheduled`, and rejects the ambiguous `waiting`', async () => {
  const { system, type, ids } = await openStates()
  const [scheduled, waiting] = [await type('list --state scheduled'), await type('list --state waiting')]
  expect(scheduled).toEqual({ code: EXIT.ok, out: expect.stringContaining(ids.scheduled), err: '' })
  expect(waiting).toMatchObject({
    code: EXIT.refused,
    err: expect.stringMatching(/--state\s+scheduled.*--state\s+retrying/s),
  })
  const rows = [{ id: ids.scheduled, state: 'scheduled' }]
  expect(JSON.parse((await type('list --json --state scheduled')).out)).toMatchObject({ rows })
  expect(await listRows(system, { state: 'scheduled' })).toMatchObject({ rows })
  expect(JSON.parse((await type(`forget ${ids.scheduled} --json`)).out).target.counts.outbox).toEqual({ scheduled: 1 })
})

it('`list` labels an event erased by `forget` as "forgotten"', async () => {
  const { type, ids } = await openStates()
  expect((await type('list --state relayed --scan')).out).not.toContain('state')
  await type(`forget ${ids.handled} --yes`)
  expect((await type('list --state relayed --scan')).out).toMatch(/returns, sequence \d+, state forgotten/)
  expect(await type('list --state parked')).toMatchObject({
    code: 2,
    err: expect.stringMatching(/one of pending, scheduled, .*`dead-letters` with --each lists parked events/),
  })
})
