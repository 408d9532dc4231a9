import { describe, expect, it } from 'vitest'
import { type Handler, on, permanentError } from '../../../src/consumer/index.ts'
import { readManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import { replay } from '../../../src/ops/index.ts'
import { checkSystem, type OutboxSystem } from '../../../src/ops/system.ts'
import { readWiring } from '../../../src/ops/wiring/wiring.ts'
import { rowOf } from '../../model/simulator/edges.ts'
import type { Fault } from '../../model/simulator/faults.ts'
import { openSite, type Runner } from '../../model/simulator/site.ts'
import { MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'

const handler = (name: string, type = 't'): Handler => on(type, name, () => {})

function setUp(runner: Runner = 'Lambda consumer', faults: readonly Fault[] = []) {
  const deployed = { handlers: [handler('a'), handler('b', 'u')] }
  const site = openSite({ runner, faults, handlers: () => deployed.handlers })
  const wiring = (change: (system: OutboxSystem) => Partial<OutboxSystem> = () => ({})) =>
    site.operate((system) => readWiring(checkSystem('test', { ...system, ...change(system) }), new Set()))
  const deliver = async () => {
    const { id } = site.write('g')
    await site.pass(MINUTE)
    return (name: string) => rowOf(site.ledger.get(id, `c/${name}`))
  }
  return { ...site, deployed, wiring, deliver }
}

describe("a consumer's handler list in the ledger", () => {
  it('is stored separately for each deployed version of the consumer', async () => {
    const { deliver, wiring, deployed, queue } = setUp()
    const first = await deliver()
    deployed.handlers = deployed.handlers.toReversed()
    await deliver()
    deployed.handlers = [handler('a'), handler('c')]
    const second = await deliver()
    const [{ manifests = [], lastRun } = {}] = (await wiring()).consumers
    expect(manifests.map(({ handlers }) => handlers.map(({ name, types }) => `${name}:${types}`).join())).toEqual([
      'a:t,c:t',
      'a:t,b:u',
    ])
    expect(manifests.map(({ version }) => version)).toEqual([second('c')?.version, first('a')?.version])
    expect(lastRun).toMatchObject({ name: 'c', queueUrl: queue.url, keepSeconds: 30 * 86_400 })
    expect(manifests.map(({ firstSeen, lastSeen }) => Math.round((lastSeen - firstSeen) / MINUTE))).toEqual([0, 1])
  })

  it("keeps its version id when only a handler's `emits` or `rateLimit` option changes", async () => {
    const { deliver, wiring, deployed, pass } = setUp()
    const before = await deliver()
    const rateLimit = { name: 'provider', runs: 5, perSeconds: 1 }
    deployed.handlers = [on('t', 'a', () => {}, { emits: ['v'] }), on('u', 'b', () => {}, { rateLimit })]
    await pass(61 * MINUTE)
    const after = await deliver()
    const [{ manifests = [] } = {}] = (await wiring()).consumers
    expect(manifests.map(({ handlers }) => handlers)).toEqual([
      [
        { name: 'a', types: ['t'], emits: ['v'] },
        { name: 'b', types: ['u'] },
      ],
    ])
    expect(before('a')?.version).toEqual(manifests[0]?.version)
    expect(after('a')?.version).toEqual(manifests[0]?.version)
  })

  it("has its version recorded in an event's ledger row on first delivery, but not on a replay", async () => {
    const { deliver, deployed, operate, pass } = setUp()
    const old = await deliver()
    const { version } = old('a') ?? {}
    deployed.handlers = [handler('a'), handler('new')]
    await operate((system) =>
      replay(system, { force: true, source: 'shop', group: 'g', handlers: ['c/a', 'c/new'], by: 'me' }),
    )
    await pass(MINUTE)
    expect([old('a'), old('new')].map((row) => [row?.runs, row?.version])).toEqual([
      [2, version],
      [1, undefined],
    ])
    deployed.handlers = [on('t', 'a', () => Promise.reject(permanentError('no')), { onDeadLetter: 'hold' })]
    const [dead, parked] = [await deliver(), await deliver()]
    expect(parked('a')).toMatchObject({ runs: 0, version: dead('a')?.version ?? 'none' })
  })

  it('does not include the handlers of a polling worker with the same name', async () => {
    const { deliver, wiring } = setUp('worker')
    await deliver()
    expect(await wiring()).toMatchObject({ consumers: [{ manifests: [] }], others: [{ name: 'c' }] })
  })

  it("is still found after the consumer's queue is replaced", async () => {
    const { deliver, wiring, queue } = setUp()
    await deliver()
    const moved = ({ consumers: [one] }: OutboxSystem) =>
      ({ ...one, queueUrl: queue.url.replace('q.', 'new.') }) as OutboxSystem['consumers'][0]
    const alone = await wiring((system) => ({ consumers: [moved(system)] }))
    expect(alone.consumers[0]?.queueUrls).toContain(queue.url)
    const both = await wiring((system) => ({
      consumers: [moved(system), ...system.consumers.map((one) => ({ ...one, name: 'other' }))],
    }))
    expect(both.consumers.map(({ manifests }) => manifests?.length)).toEqual([0, 1])
  })

  it('does not hold up the SQS batch if saving the list hangs or is denied', async () => {
    for (const kind of ['slow', 'denied'] as const) {
      const { write, pass, queue } = setUp('Lambda consumer', [
        { role: 'consumer', op: 'UpdateItem', nth: 0, times: 1, kind, seconds: 600 },
      ])
      write('g')
      await pass(5000)
      expect(queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
    }
  })

  it('is written only once an hour by each process', async () => {
    const kit = createFailureKit({ handlers: [handler('pay', 'order.placed')] })
    const writes = async (n: number) => {
      kit.wire.requests.length = 0
      await kit.send({ n, type: 'order.placed' })
      await kit.drain()
      return kit.wire.requests.filter((action) => action === 'UpdateItem').length
    }
    // The first write is the manifest. The second puts this version into the list of versions.
    let updates = 0
    kit.wire.around = (action, send) =>
      action === 'UpdateItem' && ++updates === 1 ? Promise.reject(awsError('InternalServerError')) : send()
    expect(await writes(1)).toEqual(2)
    expect(await readManifests(kit.table)).toEqual([])
    expect([await writes(2), await writes(3)]).toEqual([1, 0])
    await kit.clock.advance(60 * MINUTE)
    expect(await writes(4)).toBe(1)
  })
})
