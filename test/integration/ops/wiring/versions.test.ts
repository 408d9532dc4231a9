import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { PACKAGE_VERSION } from '../../../../src/base/version.ts'
import { describeVersions, mixedVersionNotes } from '../../../../src/cli/doctor/render-versions.ts'
import { render } from '../../../../src/cli/report.ts'
import { on } from '../../../../src/consumer/index.ts'
import { createSqsPublisher } from '../../../../src/destination/publishers/sqs-publisher.ts'
import { runningVersionOf } from '../../../../src/handler/define/manifest.ts'
import { createManifests, readManifests } from '../../../../src/ledger/manifests/dynamo-manifests.ts'
import { readVersions } from '../../../../src/ops/doctor/versions.ts'
import { checkSystem, type OutboxSystem } from '../../../../src/ops/system.ts'
import { createSweeper } from '../../../../src/relay/index.ts'
import { heartbeatUpdate } from '../../../../src/table/heartbeat.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { startSystem } from '../../../support/setups/system.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

async function openShop() {
  const handlers = [on('order.placed', 'pay', () => {})]
  const world = await startSystem(engine.client, {
    shop: { handlers },
    mail: { handlers: [on('other', 'send', () => {})] },
  })
  onTestFinished(world.stop)
  const { dynamo: client, sqs, outboxTable } = world.system
  const queueUrl = world.queue.url
  const read = (change: Partial<OutboxSystem> = {}) => readVersions(checkSystem('test', { ...world.system, ...change }))
  return {
    ...world,
    read,
    of: async (part: string, name?: string) =>
      (await read())
        .filter((one) => one.part === part && (name ?? one.name) === one.name)
        .map((one) => one.version ?? one.unknown),
    text: async () =>
      render(describeVersions(await read(), world.clock.now()), { width: 200, systemFlags: '' }).replace(/ +/g, ' '),
    /** Simulates a process that runs the same handlers with the given package version. */
    runAs: (version: string, where: { queueUrl?: string } = { queueUrl }) => {
      world.skip(1000)
      const running = runningVersionOf({ name: where.queueUrl ? 'shop' : 'jobs', handlers })
      return createManifests(world.ledger, 30 * 86_400, version)({ ...running, ...where })
    },
    sweep: createSweeper({
      client,
      tableName: outboxTable,
      routes: [{ to: createSqsPublisher({ client: sqs, queueUrl }) }],
      clock: world.clock,
    }),
    sweepWithoutVersion: (region: string) => {
      world.skip(MINUTE)
      const beat = { at: world.clock.now(), pending: 0, oldestPendingMs: 0 }
      return client.send(new UpdateItemCommand(heartbeatUpdate(outboxTable, region, beat)))
    },
  }
}

it('consumers and the sweeper record their package version when they run', async () => {
  const { write, run, sweep, read, text, of } = await openShop()
  expect(await of('sweeper')).toEqual(['no-record'])
  await write({})
  await run()
  await sweep()
  expect(await read()).toMatchObject([
    { part: 'command', version: PACKAGE_VERSION },
    { part: 'sweeper', version: PACKAGE_VERSION },
    { part: 'consumer', name: 'shop', version: PACKAGE_VERSION },
    { part: 'consumer', name: 'mail', unknown: 'no-record' },
  ])
  expect(await text()).toMatch(/^All recorded package versions .* No recent record: .*consumer mail\.\n$/)
  expect(mixedVersionNotes(await read())).toEqual([])
})

it('readVersions lists both package versions of a consumer during a canary deployment', async () => {
  const { write, run, runAs, of, skip, ledger, read, text } = await openShop()
  await write({})
  await run()
  const [before] = await readManifests(ledger)
  await runAs('9.0.0')
  await runAs(PACKAGE_VERSION)
  expect(await readManifests(ledger)).toMatchObject([{ version: before?.version, firstSeen: before?.firstSeen }])
  expect(await of('consumer', 'shop')).toEqual([PACKAGE_VERSION, '9.0.0'])
  expect(await text()).toMatch(/9\.0\.0 consumer shop \(seen \d+ s ago\)/)
  expect(mixedVersionNotes(await read())).toHaveLength(1)

  skip(3 * DAY)
  expect(await of('consumer', 'shop')).toEqual([PACKAGE_VERSION])
  expect(await text()).toMatch(/No recent record: .*consumer shop \(seen 3 d ago\)/)
  expect(mixedVersionNotes(await read())).toEqual([])
})

it('readVersions reports no version if the last sweep has not stored one', async () => {
  const { sweep, sweepWithoutVersion, of, read, skip, system } = await openShop()
  await sweepWithoutVersion('xx-gone-1')
  skip(DAY)
  await sweep()
  expect(await of('sweeper')).toEqual([PACKAGE_VERSION])
  await sweepWithoutVersion(await system.dynamo.config.region())
  expect(await of('sweeper')).toEqual(['no-record'])
  expect(mixedVersionNotes(await read())).toEqual([])
})

it("readVersions lists a polling worker's package version only if the worker has run recently", async () => {
  const { runAs, of, skip } = await openShop()
  await runAs('9.0.0', {})
  expect(await of('worker', 'jobs')).toEqual(['9.0.0'])
  skip(DAY)
  expect(await of('worker')).toEqual([])
})

it('readVersions returns partial results if some tables are missing', async () => {
  const { runAs, read, system } = await openShop()
  await runAs('9.0.0')
  const consumers = system.consumers.map((one) => (one.name === 'mail' ? { ...one, ledgerTable: 'gone' } : one))
  const unread = { unknown: 'unread', reason: expect.stringContaining('ResourceNotFound') }
  expect((await read({ consumers, outboxTable: 'gone-too' })).slice(1)).toMatchObject([
    { part: 'sweeper', ...unread },
    { name: 'shop', version: '9.0.0' },
    { name: 'mail', ...unread },
  ])
})

it('readVersions marks a component\'s package version as "unread" when IAM denies reading it', async () => {
  const { read, system } = await openShop()
  const denied = Object.assign(new Error('not authorized'), { name: 'AccessDeniedException' })
  const dynamo = Object.assign(Object.create(system.dynamo), { send: () => Promise.reject(denied) })
  expect((await read({ dynamo })).map(({ unknown }) => unknown)).toEqual([undefined, 'unread', 'unread', 'unread'])
})
