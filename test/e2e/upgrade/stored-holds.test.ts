import { randomBytes } from 'node:crypto'
import { ScanCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { DAY } from '../../support/durations.ts'
import { isSince, type Untyped } from '../../support/project/released.ts'
import { changesSince, type Scene, takeOver } from './change.ts'
import { heldGroup, inGroup } from './held-group.ts'
import { HOLD, type World } from './world.ts'

/** Holds never expire, so each stored form can still be met years later. */

async function itemsThatNeverExpire({ system, ledgerTable }: Pick<World, 'system' | 'ledgerTable'>) {
  const { Items = [] } = await system.dynamo.send(new ScanCommand({ TableName: ledgerTable }))
  return Items.filter(({ expires }) => Number(expires?.N) === NEVER_EXPIRES)
}

const deadInWorker: Scene<void> = {
  name: "a worker's dead letter in a group",
  play: async ({ old, troubles }) => {
    troubles.set('g1', 'dead')
    await old.forWorkers.transact({ events: [inGroup('g1')] })
    await old.work()
  },
}

describe.each(changesSince('0.16.6'))('%s', (_, change) => {
  const holdsAllHandlers = isSince('0.17.0', change.from)

  it('a hold stops the same handlers a year later, and its release leaves nothing', async () => {
    const world = await takeOver(change, heldGroup)
    const { now, clock, system, finished } = world
    expect(await itemsThatNeverExpire(world)).not.toEqual([])
    clock.skip(365 * DAY)
    await now.write(inGroup('g4'))
    await now.deliver()
    expect([finished('mail'), finished('ship')]).toEqual([[], holdsAllHandlers ? ['g1'] : ['g1', 'g2', 'g3', 'g4']])
    expect((await now.api.readStatus(system)).holds).toHaveLength(1)

    await now.redrive()
    await now.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names).toEqual(['g1', 'g2', 'g3', 'g4'])
    expect(await itemsThatNeverExpire(world)).toEqual([])
  })

  it('a hold moves to a new name with `redrive --as`, and leaves nothing', async () => {
    const world = await takeOver(change, heldGroup)
    const { api, app, queue, consume, write, sweep } = world.now
    const got: string[] = []
    const post = api.on('order.placed', 'post', ({ data }: Untyped) => got.push(data.name))
    await api.redrive(world.system, { select: { handler: 'shop/mail' }, as: 'shop/post', by: 'bob' })
    await write(inGroup('g4'))
    await sweep()
    await consume(api.createConsumer({ ...app, queue, handlers: [app.handlers[0], post] }))
    for (const names of [got, world.finished('ship')]) expect(names).toEqual(['g1', 'g2', 'g3', 'g4'])
    expect(await itemsThatNeverExpire(world)).toEqual([])
  })

  it('a dead letter that held nothing does not begin to hold its group', async () => {
    const { deploy, system, finished } = await takeOver(change, {
      name: 'a dead letter in a group',
      play: async ({ old, troubles }) => {
        troubles.set('g1', 'dead')
        await old.write(inGroup('g1'))
        await old.deliver()
      },
    })
    const now = await deploy(change.to, HOLD)
    await now.write(inGroup('g2'))
    await now.deliver()
    expect(finished('mail')).toEqual(['g2'])
    expect((await now.api.readStatus(system)).holds).toEqual([])
    expect(await now.redrive()).toMatchObject({ done: 0, kept: 1 })
  })

  it("a worker's dead letter that held nothing needs `outOfOrder` once its group has gone on", async () => {
    const { deploy, system, finished } = await takeOver(change, deadInWorker)
    const now = await deploy(change.to, HOLD)
    await now.forWorkers.transact({ events: [inGroup('g2')] })
    await now.work()
    expect(await now.redrive()).toMatchObject({ done: 0, kept: 1 })
    await now.api.redrive(system, { select: { all: true }, by: 'bob', outOfOrder: true })
    await now.work()
    expect([finished('ship'), finished('mail')]).toEqual([
      ['g1', 'g2'],
      ['g2', 'g1'],
    ])
  })
})

describe.each(changesSince('0.17.0'))('%s', (_, change) => {
  it("a worker's hold is released in order", async () => {
    const { now, system, finished } = await takeOver(change, { ...deadInWorker, name: "a worker's hold", mail: HOLD })
    await now.forWorkers.transact({ events: [inGroup('g2')] })
    expect((await now.api.readStatus(system)).holds).toHaveLength(1)
    expect(await now.redrive()).toMatchObject({ done: 1 })
    await now.work()
    for (const names of [finished('ship'), finished('mail')]) expect(names).toEqual(['g1', 'g2'])
  })
})

describe.each(changesSince('0.18.0'))('%s', (_, change) => {
  it('a parked body that the handlers share reaches each of them whole, and leaves nothing', async () => {
    const world = await takeOver(change, {
      name: 'a shared body',
      mail: HOLD,
      play: async ({ old, troubles }) => {
        const data = { name: 'g2', noise: randomBytes(1500).toString('base64') }
        troubles.set('g1', 'dead')
        await old.write(inGroup('g1'), { ...inGroup('g2'), data })
        await old.deliver()
        return data
      },
    })
    await world.now.redrive()
    await world.now.deliver()
    expect(world.consumed).toMatchObject([{ data: { name: 'g1' } }, { data: world.left }, { data: world.left }])
    expect(await itemsThatNeverExpire(world)).toEqual([])
  })
})
