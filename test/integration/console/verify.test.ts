import { describe, expect, it } from 'vitest'
import { type ConsoleOptions, createConsoleApp } from '../../../src/console/app.ts'
import { serveConsole } from '../../../src/console/serve.ts'
import type { ApiResponses } from '../../../src/console/views/api.ts'
import type { RootCause } from '../../../src/console/views/banner-line.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { type ThroughOptions, through } from '../../support/faults/through.ts'
import { ANN, LATER, startSystemWithVerifier } from '../../support/setups/lossy-system.ts'

const host = '127.0.0.1:4870'
const SHOWN = {
  about: { mode: 'dev', title: 'shop', options: '' },
  page: new URL('file:///'),
  explain: String,
} as const
const DEV = { dev: { files: () => [], unhandled: () => [], crashes: () => [] } as never }

/** Returns helpers that call the console's API in-process. `ask` sends a POST if given a body, and otherwise a GET. */
function pageOf(options: Pick<ConsoleOptions, 'system' | 'dev'>) {
  const app = createConsoleApp({ ...SHOWN, ...options, host, token: 'secret' })
  const ask = async (path: string, body?: unknown, token = 'secret') => {
    const headers = { host, origin: `http://${host}`, authorization: `Bearer ${token}` }
    const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }
    const answer = await app.request(`/api/${path}`, { headers, ...post })
    return { status: answer.status, body: (await answer.json()) as ApiResponses['verify'] & Record<string, unknown> }
  }
  const ended = async () => {
    await waitFor(async () => (await ask('verify')).body.run?.ended !== undefined)
    return (await ask('verify')).body.run
  }
  return { ask, ended, check: (afterSeconds?: number) => ask('verify', { afterSeconds }).then(ended) }
}

/** A system whose scans wait until `release` is called. */
function withSlowScan(world: Awaited<ReturnType<typeof startSystemWithVerifier>>) {
  const { promise, resolve: release } = Promise.withResolvers<void>()
  const requests: string[] = []
  const dynamo = world.dynamoWith((name) => requests.push(name) && name === 'Scan' && promise)
  return { system: { ...world.system, dynamo }, requests, release }
}

it('the console of a deployed system can find lost events, but cannot resend or acknowledge them', async () => {
  const world = await startSystemWithVerifier()
  const id = await world.lose({ key: 'lost' })
  const { system, requests, release } = withSlowScan(world)
  const { ask, ended, check } = pageOf({ system })
  expect((await ask('verify')).body).toEqual({})
  expect((await ask('verify-estimate')).body).toMatchObject({ estimate: { readUnits: expect.any(Number) } })
  expect(await ask('verify', {}, 'wrong')).toMatchObject({ status: 401 })
  expect(requests).toEqual(['DescribeTable'])

  for (const afterSeconds of [0, 60]) await ask('verify', { afterSeconds })
  expect((await ask('verify')).body.run).toEqual({ afterSeconds: 0, began: expect.any(Number), seen: 0 })
  release()
  const events = [{ id, consumer: 'shop', handlers: ['shop/pay'] }]
  expect(await ended()).toMatchObject({ seen: 2, result: { ok: false, unaccounted: 1, events } })
  expect(requests.filter((name) => name === 'Scan')).toHaveLength(1)
  expect(await check()).toMatchObject({ afterSeconds: 21_600, result: { ok: true, waiting: 2 } })

  const signed = { by: 'ann', reason: 'none' }
  for (const action of ['repair', 'accept']) {
    expect(await ask(action, { afterSeconds: 0, reason: 'none' })).toMatchObject({ status: 404 })
    expect(await ask('verify', { afterSeconds: 0, [action]: signed })).toMatchObject({ status: 400 })
  }
  await world.run()
  expect(await check(0)).toMatchObject({ result: { unaccounted: 1 } })
})

it('a check in the console says how far back it sees', async () => {
  const { system } = await startSystemWithVerifier()

  expect(await pageOf({ system }).check(0)).toMatchObject({ horizon: 'The outbox goes back 21 d.' })
})

it('the console does not report success for a `verify` run that was stopped or has failed', async () => {
  const world = await startSystemWithVerifier()
  const { system, requests, release } = withSlowScan(world)
  const { ask, ended } = pageOf({ system })
  await ask('verify', { afterSeconds: 0 })
  await waitFor(() => requests.includes('Scan'))
  await ask('verify-stop', {})
  release()
  expect(await ended()).toMatchObject({ result: { ok: false, unchecked: [expect.stringContaining('stopped')] } })

  const dynamo = world.dynamoWith((name) => name === 'Scan' && Promise.reject(new Error('no network')))
  const failed = await pageOf({ system: { ...world.system, dynamo } }).check(0)
  expect(failed).toMatchObject({ error: 'Error: no network' })
  expect(failed).not.toHaveProperty('result')
})

it('stopping the console server aborts a `verify` run in progress', async () => {
  const world = await startSystemWithVerifier()
  const { system, requests, release } = withSlowScan(world)
  const running = await serveConsole({ ...SHOWN, system }, 0)
  const { origin, hash } = new URL(running.url())
  const headers = { origin, authorization: `Bearer ${hash.slice(1)}` }
  await fetch(`${origin}/api/verify`, { method: 'POST', headers, body: '{"afterSeconds":0}' })
  await waitFor(() => requests.includes('Scan'))
  await running.stop()
  release()
  // Wait for a full second verify run. That would give the first run enough time to send more requests if it had not
  // been aborted.
  await world.check({ afterSeconds: 0 })
  expect(requests.at(-1)).toBe('Scan')
})

it("the dev console's repair action resends an overtaken event only on request, and not in a dry run", async () => {
  const world = await startSystemWithVerifier()
  await world.lose({ key: 'lost', group: 'ann' })
  await world.deliver({ key: 'later', group: 'ann' })
  const { ask, check } = pageOf({ system: world.system, ...DEV })
  const kept = (await ask('repair', { afterSeconds: 0, force: true })).body
  expect(kept).toMatchObject({ repaired: 0, unrepaired: { overtaken: 1 } })
  expect((await ask('repair', { outOfOrder: 'yes' })).status).toBe(400)
  const plan = (await ask('repair', { afterSeconds: 0, dryRun: true, outOfOrder: true })).body
  expect(plan).toMatchObject({ unaccounted: 1, overtaken: [{ group: 'ann' }] })
  await world.run()
  expect(world.runs).not.toContain('pay lost')
  expect((await ask('repair', { afterSeconds: 0, outOfOrder: true })).body).toMatchObject({ repaired: 1 })
  await world.run()
  expect(world.runs).toEqual(['pay first', 'pay later', 'pay lost'])
  expect(await check(0)).toMatchObject({ result: { ok: true } })
})

it("the console's overview shows lost events until a later `verify` run finds none", async () => {
  const world = await startSystemWithVerifier()
  for (const key of ['1', '2', '3']) await world.lose({ key })
  const { ask, check } = pageOf({ system: world.system, ...DEV })
  await check(0)
  expect((await ask('status')).body).toMatchObject({
    concerns: [{ kind: 'unaccounted' }],
    causes: [{ mood: 'bad', text: expect.stringContaining('3 deliveries unaccounted'), next: { screen: '/verify' } }],
  })
  await ask('repair', { afterSeconds: 0 })
  await world.run()
  await check(0)
  expect((await ask('status')).body).toMatchObject({ concerns: [], causes: [] })
})

describe('a loss that the console has found', () => {
  /** Finds three lost events. Later requests to DynamoDB first call `faults.before`. */
  async function findLoss(options?: ThroughOptions) {
    const world = await startSystemWithVerifier()
    for (const key of ['1', '2', '3']) await world.lose({ key })
    const faults = { before: (_name: string): unknown => undefined }
    const dynamo = world.dynamoWith((name) => faults.before(name), options)
    const page = pageOf({ system: { ...world.system, dynamo }, ...DEV })
    await page.check(0)

    const banner = async () => ((await page.ask('status')).body['causes'] as RootCause[]).map(({ text }) => text)
    const recover = () => world.check({ afterSeconds: 0, repair: ANN }).then(() => world.run())
    return { ...page, world, faults, banner, recover }
  }
  const NO_FAULT = { mayBeUnmet: true }
  const THREE = [expect.stringContaining('3 deliveries unaccounted')]

  it('stays while another check runs, and after it is stopped', async () => {
    const { ask, ended, faults, banner } = await findLoss()
    const [begun, scan] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    faults.before = (name) => name === 'Scan' && Promise.resolve(begun.resolve()).then(() => scan.promise)

    await ask('verify', { afterSeconds: 0 })
    await begun.promise
    faults.before = () => {}
    expect(await banner()).toEqual(THREE)

    await ask('verify-stop', {})
    scan.resolve()
    await ended()
    expect(await banner()).toEqual(THREE)
    expect((await ask('verify')).body.earlier).toMatchObject([{ afterSeconds: 0, result: { unaccounted: 3 } }])
  })

  it('is listed only once while its check is the latest', async () => {
    const { ask } = await findLoss(NO_FAULT)
    expect((await ask('verify')).body).toEqual({ run: expect.objectContaining({ afterSeconds: 0 }) })
  })

  it('stays after a stopped check, even if the check that found it was stopped too', async () => {
    const world = await startSystemWithVerifier()
    for (const key of ['1', '2', '3']) await world.lose({ key })
    let stopsAt = 'BatchGetItem'
    const dynamo = through(world.system.dynamo, async ({ name }, send) => {
      if (name === stopsAt) await ask('verify-stop', {})
      // With pages of one row, a check can stop after its first lost event.
      return send(name === 'Scan' ? { Limit: 1 } : {})
    })
    const { ask, check } = pageOf({ system: { ...world.system, dynamo }, ...DEV })

    const unchecked = [expect.stringContaining('the call was stopped')]
    expect(await check(0)).toMatchObject({ result: { unaccounted: 1, unchecked } })
    stopsAt = 'Scan'
    expect(await check(0)).toMatchObject({ result: { unaccounted: 0, unchecked } })
    expect((await ask('verify')).body.earlier).toMatchObject([{ result: { unaccounted: 1 } }])
  })

  it('stays after a check that had read the table before the loss', async () => {
    const { world, ask, faults, banner, recover } = await findLoss()
    await recover()
    const [begun, lookUp] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    faults.before = (name) => name === 'BatchGetItem' && Promise.resolve(begun.resolve()).then(() => lookUp.promise)
    const dryRun = () => ask('accept', { afterSeconds: 0, dryRun: true })
    const slow = dryRun()
    await begun.promise
    faults.before = () => {}

    await world.lose({ key: '4' })
    expect((await dryRun()).body).toMatchObject({ unaccounted: 1 })
    lookUp.resolve()
    expect((await slow).body).toMatchObject({ unaccounted: 0 })
    expect(await banner()).toEqual([expect.stringContaining('1 delivery unaccounted')])
  })

  it('stays after a check that fails', async () => {
    const { check, faults, banner } = await findLoss()
    faults.before = (name) => name === 'Scan' && Promise.reject(new Error('no network'))
    expect(await check(0)).toHaveProperty('error')

    faults.before = () => {}
    expect(await banner()).toEqual(THREE)
  })

  it('stays after a check that may not read the ledger', async () => {
    const { check, faults, banner } = await findLoss()
    const denied = Object.assign(new Error('denied'), { name: 'AccessDeniedException' })
    faults.before = (name) => ['Query', 'GetItem', 'BatchGetItem'].includes(name) && Promise.reject(denied)
    expect(await check(0)).toMatchObject({ result: { unaccounted: 0, ok: false } })

    faults.before = () => {}
    expect(await banner()).toEqual(THREE)
  })

  it('stays after a check for which its events are too young, until a check looks them up', async () => {
    const { world, check, banner, recover } = await findLoss(NO_FAULT)
    expect(await check(600)).toMatchObject({ result: { ok: true } })
    expect(await banner()).toEqual(THREE)

    await recover()
    world.skip(601_000)
    await check(600)
    expect(await banner()).toEqual([])
  })

  it('stays after a check of older events has found and accepted only some of its events', async () => {
    const { world, ask, check, banner } = await findLoss(NO_FAULT)
    world.skip(601_000)
    await world.lose({ key: 'young' })
    await check(0)

    expect(await check(600)).toMatchObject({ result: { unaccounted: 3 } })
    await ask('accept', { afterSeconds: 600, reason: 'by hand' })
    expect(await banner()).toEqual([expect.stringContaining('4 deliveries unaccounted')])

    await ask('accept', { afterSeconds: 0, reason: 'by hand' })
    expect(await banner()).toEqual([])
    expect((await ask('verify')).body).not.toHaveProperty('earlier')
  })
})

it('the dev console requires a reason to acknowledge a lost event', async () => {
  const world = await startSystemWithVerifier()
  await world.lose({ key: 'lost' })
  const { ask, check } = pageOf({ system: world.system, ...DEV })
  await ask('accept', { afterSeconds: 0, reason: 'by hand', dryRun: true })
  for (const wrong of [{}, { reason: 'x', dryRun: 0 }, { reason: 'x', afterSeconds: -1 }, { reason: 'x', all: true }])
    expect(await ask('accept', { afterSeconds: 0, ...wrong })).toMatchObject({ status: 400 })
  expect((await ask('verify')).body.run?.result).toMatchObject({ unaccounted: 1 })
  await ask('accept', { afterSeconds: 0, reason: 'by hand', by: 'mallory' })
  expect(await check(0)).toMatchObject({ result: { ok: true, accepted: 1 } })
  const stored = JSON.stringify(await world.scan(world.ledger.tableName))
  expect([/console/, /by hand/, /mallory/].map((text) => text.test(stored))).toEqual([true, true, false])
})

it("a lost event that the scheduled `verify` function has found comes first in the console's problem list", async () => {
  const world = await startSystemWithVerifier()
  const id = await world.lose({ key: 'lost' })
  world.skip(LATER)
  await world.invoke()
  expect((await pageOf({ system: world.system }).ask('status')).body).toMatchObject({
    verified: { unaccounted: 1, events: [{ id }] },
    causes: [{ next: { screen: '/verify' } }, { text: expect.stringContaining('sweeper') }],
  })
})
