import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { readManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import { redrive } from '../../../src/ops/index.ts'
import { createClaimer, type WorkerOptions } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, refused, unanswered } from '../../support/faults/wire.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const storesName = asks('UpdateItem', '#worker')

/** Starts and stops a worker. Returns the error with which it was refused, if any. */
async function tryToStart(kit: WiredWorkers, options: Partial<WorkerOptions>): Promise<unknown> {
  const worker = kit.start([kit.handler('send')], options)
  const refusal = worker.ended.catch((error) => error)
  await kit.pass(1000)
  await worker.stop().catch(() => {})
  return refusal
}

const claimOnce = (kit: WiredWorkers, consumer: string, handler: string) =>
  kit.answered(createClaimer({ ...kit.wired(), consumer, handler }).claim())

describe('a second worker on a source', () => {
  it('is refused if it has another name, so the first gets all events', async () => {
    const kit = openWiredWorkers()
    const mail = kit.start([kit.handler('receipt')], { name: 'mail' })
    await kit.pass(1000)
    for (const n of upTo(6)) await kit.write({ data: n })

    expect(await tryToStart(kit, { name: 'billing' })).toMatchObject({
      code: 'INVALID_SETTING',
      message: `name is "billing", but the worker "mail" owns the source "shop", and each event reaches only one worker. Put both workers' handlers into one worker. If you have renamed "mail", set formerName: 'mail'.`,
    })
    await kit.drain()
    await mail.stop()
    expect(kit.runs.toSorted()).toEqual(upTo(6).map((n) => `receipt ${n}`))
    const manifests = await readManifests({ ...kit.shared, tableName: kit.ledger.tableName })
    expect(manifests.map(({ name }) => name)).toEqual(['mail'])
    expect(await tryToStart(kit, { name: 'mail' })).toBeUndefined()
  })

  it.each([
    ['has the same name', { name: 'mail' }],
    ['has another source', { name: 'billing', source: 'bank' }],
    ['polls another outbox table', { name: 'billing', tableName: 'green' }],
  ])('starts if it %s', async (_, options) => {
    const kit = openWiredWorkers()
    await tryToStart(kit, { name: 'mail' })
    expect(await tryToStart(kit, options)).toBeUndefined()
  })

  it.each([{ name: 'mai' }, { name: 'mail2' }, { name: 'billing', formerName: 'post' }])(
    'is refused with %j',
    async (options) => {
      const kit = openWiredWorkers()
      await tryToStart(kit, { name: 'mail' })
      expect(await tryToStart(kit, options)).toMatchObject({ code: 'INVALID_SETTING' })
    },
  )

  it('is refused even if both start at once', async () => {
    const kit = openWiredWorkers()
    const workers = ['mail', 'billing'].map((name) => kit.start([kit.handler('h')], { name }))
    const ends = Promise.allSettled(workers.map(({ ended }) => ended))
    await kit.pass(1000)
    for (const { stop } of workers) await stop().catch(() => {})
    expect((await ends).map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
  })

  it('handles nothing while it cannot check its name, and is refused once it can', async () => {
    const kit = openWiredWorkers()
    await tryToStart(kit, { name: 'mail' })
    await kit.write({ data: 1 })
    kit.wire.once(storesName, () => new Promise(() => {}))
    for (const _ of upTo(3)) kit.wire.once(storesName, refused())

    const refusal = kit.start([kit.handler('h')], { name: 'billing' }).ended.catch((error) => error)
    await kit.pass(MINUTE)
    expect(await refusal).toMatchObject({ code: 'INVALID_SETTING' })
    expect(kit.runs).toEqual([])
    expect(kit.counts.get('ledgerUnavailable')).toBe(4)
  })
})

it('a renamed worker takes over with `formerName`, and its former name is then refused', async () => {
  const kit = openWiredWorkers()
  await tryToStart(kit, { name: 'mail' })
  await kit.write({ data: 1 })
  const renamed = { name: 'post', formerName: 'mail' }
  expect([await tryToStart(kit, renamed), await tryToStart(kit, renamed)]).toEqual([undefined, undefined])
  expect(kit.runs).toEqual(['send 1'])
  expect(await tryToStart(kit, { name: 'post' })).toBeUndefined()
  expect(await tryToStart(kit, { name: 'mail' })).toMatchObject({ code: 'INVALID_SETTING' })
})

it('a renamed worker runs no handler again that has finished an event under the former name', async () => {
  const kit = openWiredWorkers()
  await kit.write({ group: 'g', data: 'g1' }, { group: 'g', data: 'g2' })
  const failing = kit.handler('send', () => Promise.reject(permanentError('no')))
  const mail = kit.start([kit.handler('charge'), failing], { name: 'mail' })
  await kit.until(() => kit.isDead('g1'))
  await mail.stop()

  const post = kit.start([kit.handler('charge'), kit.handler('send')], { name: 'post', formerName: 'mail' })
  await kit.answered(redrive(kit.system, { by: 'ann', select: { all: true } }))
  // `send` has a new idempotency key under the new name, so the first redrive only says that.
  await kit.until(() => kit.row('g1')?.['failure']?.S?.includes('mail/send began this event') === true)
  await kit.answered(redrive(kit.system, { by: 'ann', select: { all: true } }))
  await kit.drain()
  await post.stop()
  expect(kit.runs).toEqual(['charge g1', 'send g1', 'send g1', 'charge g2', 'send g2'])
})

it('a second name is refused if its role is denied everything at first', async () => {
  const kit = openWiredWorkers()
  await tryToStart(kit, { name: 'mail' })
  await kit.write({ data: 1 })
  const policyArrives = kit.clock.now() + 10_000
  kit.wire.always(() => kit.clock.now() < policyArrives, refused('AccessDeniedException'))

  const refusal = kit.start([kit.handler('h')], { name: 'billing' }).ended.catch((error) => error)
  await kit.pass(MINUTE)
  expect(kit.runs).toEqual([])
  expect(await refusal).toMatchObject({ code: 'INVALID_SETTING' })
})

it.each(['', 'mail/send', 7])('`formerName` cannot be %j', async (formerName) => {
  const refusal = await tryToStart(openWiredWorkers(), { formerName: formerName as string })
  expect(refusal).toMatchObject({ code: 'INVALID_SETTING', details: { path: 'formerName' } })
})

it('a worker whose role may not store its name says so, and waits until it may', async () => {
  const kit = openWiredWorkers()
  await kit.write({ data: 1 })
  const allow = kit.wire.always(storesName, refused('AccessDeniedException'))
  const worker = kit.start([kit.handler('send')])
  await kit.pass(MINUTE)
  expect(kit.runs).toEqual([])
  expect(kit.logs).toContainEqual(expect.objectContaining({ reason: 'AccessDeniedException' }))

  allow()
  await kit.drain()
  await worker.stop()
  expect(kit.runs).toEqual(['send 1'])
})

describe('a claimer', () => {
  it('is refused beside the worker whose name is its consumer, so that worker gets all events', async () => {
    const kit = openWiredWorkers()
    await tryToStart(kit, { name: 'mail' })
    await kit.write({ data: 1 })

    await expect(claimOnce(kit, 'mail', 'send')).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    expect(await tryToStart(kit, { name: 'mail' })).toBeUndefined()
    expect(kit.runs).toEqual(['send 1'])
  })

  it('keeps out the worker whose name is its consumer, and gets all events', async () => {
    const kit = openWiredWorkers()
    await claimOnce(kit, 'mail', 'send')
    await kit.write({ data: 1 })

    expect(await tryToStart(kit, { name: 'mail' })).toMatchObject({
      code: 'INVALID_SETTING',
      message: `name is "mail", but the claimer "mail/send" owns the source "shop", and each event reaches only one of them. Do the work of both in one place. If this worker replaces the claimer, set formerName: 'mail'.`,
    })
    expect(await claimOnce(kit, 'mail', 'send')).toHaveLength(1)
  })

  it('is replaced by a worker that keeps its name and sets `formerName`, and is refused from then on', async () => {
    const kit = openWiredWorkers()
    await claimOnce(kit, 'mail', 'send')
    await kit.write({ data: 1 })

    expect(await tryToStart(kit, { name: 'mail', formerName: 'mail' })).toBeUndefined()
    expect(kit.runs).toEqual(['send 1'])
    await expect(claimOnce(kit, 'mail', 'send')).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    expect(await tryToStart(kit, { name: 'mail' })).toBeUndefined()
  })

  it('of another consumer is refused, and does not take the source from a worker', async () => {
    const kit = openWiredWorkers()
    await tryToStart(kit, { name: 'mail' })
    await expect(claimOnce(kit, 'export', 'csv')).rejects.toMatchObject({
      code: 'INVALID_SETTING',
      message: `consumer and handler are "export/csv", but "mail" owns the source "shop", and each event reaches only one of them. Do the work of both in one place. To free the source for a claimer that replaces this worker, see "Write your own polling loop" in docs/guides/workers.md.`,
    })
    expect(await tryToStart(kit, { name: 'mail' })).toBeUndefined()
  })

  it('keeps out a worker of another name, unless that has `formerName`', async () => {
    const kit = openWiredWorkers()
    await claimOnce(kit, 'export', 'csv')
    expect(await tryToStart(kit, { name: 'mail' })).toMatchObject({
      message: expect.stringContaining("formerName: 'export'"),
    })
    expect(await tryToStart(kit, { name: 'mail', formerName: 'export' })).toBeUndefined()
  })

  it.each([
    ['export', 'json'],
    ['audit', 'csv'],
  ])('named %s/%s is refused in each call, so the first claimer gets all events', async (consumer, handler) => {
    const kit = openWiredWorkers()
    await claimOnce(kit, 'export', 'csv')
    await kit.write({ key: 'k' })

    const { claim } = createClaimer({ ...kit.shared, consumer, handler })
    for (const _ of upTo(2))
      await expect(kit.answered(claim())).rejects.toThrow("set consumer: 'export' and handler: 'csv'")
    expect(await claimOnce(kit, 'export', 'csv')).toHaveLength(1)
  })

  it("takes the source after an operator has deleted its owner's item", async () => {
    const kit = openWiredWorkers()
    await claimOnce(kit, 'trial', 'csv')
    await kit.write({ key: 'k' })
    const { claim } = createClaimer({ ...kit.shared, consumer: 'export', handler: 'csv' })
    await expect(kit.answered(claim())).rejects.toThrow('To free the source')

    const owner = kit.entries.items().find(({ worker }) => worker?.S === 'trial/csv')
    kit.entries.delete('manifests', owner?.['sk']?.S)
    expect(await kit.answered(claim())).toHaveLength(1)
  })

  it.each([
    ['fails', refused()],
    ['is not answered', unanswered],
  ])('claims nothing while the check of its name %s, and checks only until it has an answer', async (_, fault) => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a' }, { key: 'b' })
    const { claim } = createClaimer({ ...kit.wired(), consumer: 'export', handler: 'csv' })
    kit.wire.once(storesName, fault)
    expect(await kit.answered(claim())).toEqual([])
    expect(await kit.answered(claim({ limit: 1 }))).toHaveLength(1)
    expect(await kit.answered(claim())).toHaveLength(1)
    expect(kit.wire.requests.filter(storesName)).toHaveLength(2)
  })

  it('whose role may not store its name says so, and claims nothing', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    kit.wire.always(storesName, refused('AccessDeniedException'))
    expect(await claimOnce(kit, 'export', 'csv')).toEqual([])
    expect(kit.logs).toContainEqual(expect.objectContaining({ reason: 'AccessDeniedException' }))
  })
})
