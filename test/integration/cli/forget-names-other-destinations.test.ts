import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { CreateQueueCommand } from '@aws-sdk/client-sqs'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createOutbox } from '../../../src/index.ts'
import { forget as forgetEvent } from '../../../src/ops/index.ts'
import { createPublisher, createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { createFakeEventBridge } from '../../../src/testing/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, createWire, type Match, refused, type Wire } from '../../support/faults/wire.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/** A consumer of `order.placed` that has already run, and destinations that belong to other programs. */
async function openRouted() {
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
  const { dynamo: client, sqs, outboxTable: tableName } = world.system
  await world.write({ key: 'first' })
  await world.run()
  const { QueueUrl: queueUrl = '' } = await sqs.send(new CreateQueueCommand({ QueueName: 'legacy' }))
  const bus = new EventBridgeClient(createFakeEventBridge({ buses: ['bus'] }).config)
  const destinations = {
    own: createSqsPublisher({ client: sqs, queueUrl: world.queue.url }),
    legacy: createSqsPublisher({ client: sqs, queueUrl, body: 'data' }),
    bus: createEventBridgePublisher({ client: bus, busName: 'bus' }),
    kafka: createPublisher({ name: 'kafka', send: async () => ({ status: 'accepted' }) }),
    strict: createPublisher({ name: 'strict', send: async () => ({ status: 'refused', reason: 'too large' }) }),
  }
  type Name = keyof typeof destinations
  const sweep = async (...names: Name[]): Promise<void> => {
    const routes = [{ to: names.map((name) => destinations[name]) }]
    await createSweeper({ client, tableName, routes, clock: world.clock })()
  }
  return {
    system: world.system,
    sweep,
    send: async (type: string, ...names: Name[]): Promise<void> => {
      // The sweeper sends only events that are overdue.
      const clock = { ...world.clock, now: () => Date.now() - 3 * MINUTE }
      const events = [{ source: 'shop', type, key: 'k', data: {} }]
      await createOutbox({ client, tableName, clock }).transact({ events })
      await sweep(...names)
    },
    forget: async (...flags: string[]) => {
      const ran = await runCommand(['forget', 'shop', 'k', ...world.where, ...flags])
      return { ...ran, out: ran.out.replace(/\s+/g, ' ') }
    },
  }
}

it.each(['legacy', 'bus', 'kafka'] as const)('names the destination %s, and offers no cure', async (name) => {
  const { send, forget } = await openRouted()
  await send('order.exported', name)
  const warning = `! 1 event was sent to ${name}, which \`forget\` cannot reach.`
  const json = await forget('--json')
  expect(JSON.parse(json.out).events.length).toEqual(1)
  expect(json.err).toEqual(expect.stringContaining(warning))
  for (const flags of [[], ['--undelivered'], ['--yes'], ['--undelivered', '--yes']]) {
    const { code, out } = await forget(...flags)
    expect(code).toEqual(EXIT.ok)
    expect(out).toEqual(expect.stringContaining(warning))
    expect(out).not.toContain('--undelivered')
  }
})

it('still offers --undelivered for a consumer that gets the event too', async () => {
  const { send, forget } = await openRouted()
  await send('order.placed', 'own', 'legacy', 'bus')
  expect((await forget()).out).toMatch(/shop\/pay will still run.*add --undelivered.*sent to bus, legacy, which/)
})

it('still offers --undelivered for a consumer that may be behind the bus', async () => {
  const { send, forget } = await openRouted()
  await send('order.placed', 'bus')
  expect((await forget()).out).toMatch(/queue of a known consumer.*add --undelivered.*sent to bus, which/)
})

it('names only the destinations that have accepted a dead letter', async () => {
  const { send, forget } = await openRouted()
  await send('order.placed', 'own', 'legacy', 'strict')
  expect((await forget('--undelivered', '--yes')).out).toContain('sent to legacy, which')
})

it('warns about a destination whose route was removed', async () => {
  const { send, sweep, forget } = await openRouted()
  await send('order.exported', 'legacy')
  await sweep('own')
  expect((await forget()).out).toContain('sent to an unknown destination, which')
})

it('does not warn about a destination that was added after the event was sent', async () => {
  const { send, sweep, forget } = await openRouted()
  await send('order.placed', 'own')
  await sweep('own', 'legacy')
  expect((await forget()).out).not.toContain('cannot reach')
})

it.each([
  ['is denied', refused('AccessDeniedException')],
  ['fails', refused()],
  ['returns nothing', async () => undefined],
])('erases a partly sent event, although the read for the warning %s', async (_, fault) => {
  const readsRoutes: Match = (request) =>
    asks('Query')(request) && JSON.stringify(request.input).includes('"H#sweeper"')
  const erase = async (wire: Wire) => {
    const { send, system } = await openRouted()
    await send('order.placed', 'own', 'legacy', 'strict')
    const tapped = { ...system, dynamo: wire.tap(system.dynamo) }
    return forgetEvent(tapped, { source: 'shop', key: 'k' }, { by: 'ann', undelivered: true })
  }
  const healthy = createWire()
  expect((await erase(healthy)).warnings).toEqual([expect.stringContaining('legacy, which `forget` cannot reach')])

  // The erasure needs the earlier reads.
  let left = healthy.requests.filter(readsRoutes).length
  const faulty = createWire()
  faulty.always((request) => readsRoutes(request) && --left <= 0, fault)
  const report = await erase(faulty)
  expect([report.row, report.warnings]).toEqual(['forgotten', undefined])
})
