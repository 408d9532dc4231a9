import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { replay } from '../../../src/ops/replay/replay.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import { orderedRow, relayedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { runs } from '../runs.ts'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import { type FaultPlan, openSimulator, REGION } from '../simulator/simulator.ts'

const OPERATIONS = { operator: ['SendMessageBatch', 'SendMessageBatch', 'Query', 'Scan', 'UpdateItem', 'any'] }

const plan = fc.record({
  faultPlan: fc.record<FaultPlan>({
    seed: fc.nat(),
    faults: faultsOf(OPERATIONS, [1, 4, 12, 25]),
    outages: outagesOf('dynamo', 'q.fifo'),
  }),
  /**
   * The number of events in the group that are relayed before the replay. `followers` lists the times, in seconds, at
   * which new events are added.
   */
  stored: fc.integer({ min: 0, max: 15 }).map((n) => (n < 4 ? n : n + 5)),
  followers: fc.array(fc.nat({ max: 12 }), { minLength: 1, maxLength: 4, size: 'max' }),
  perSecond: fc.constantFrom(1, 1, 5, 1000),
})

it('a replay that is rerun after crashes eventually resends every event', async () => {
  const property = fc.asyncProperty(plan, async ({ faultPlan, stored, followers, perSecond }) => {
    const arrived: string[] = []
    const simulator = openSimulator({
      ...faultPlan,
      onAccept: ({ entry, isNew }) => void (isNew && arrived.push(entry.MessageBody)),
    })
    const { scheduler, outbox, sqs, dynamo, spawn } = simulator
    const [queue, letters] = ['q.fifo', 'dead.fifo'].map((name) => sqs.create(name, {})) as [LocalQueue, LocalQueue]
    const row = (n: number) => orderedRow('g', n, { region: REGION, body: String(n) })
    for (let n = 1; n <= stored; n += 1) outbox.put(relayedRow(row(n)) as never)
    outbox.put(relayedRow(unorderedRow('k', { region: REGION, body: 'k' })) as never)
    const begun = scheduler.now()
    // Simulates the relay for each new event: the row is written, sent after 300 ms, and marked as relayed after 900
    // ms.
    for (const [index, at] of followers.toSorted((a, b) => a - b).entries()) {
      const n = stored + 1 + index
      scheduler.at(begun + at * 1000 + index, () => outbox.put(row(n) as never))
      scheduler.at(begun + at * 1000 + 300 + index, () => {
        const entry = { Id: '0', MessageBody: String(n), MessageGroupId: 'shop/g', MessageDeduplicationId: `live-${n}` }
        void sqs.put('q.fifo', entry)
      })
      scheduler.at(begun + at * 1000 + 900 + index, () => outbox.put(relayedRow(row(n)) as never))
    }
    let over = false
    const run = async (): Promise<void> => {
      const process = spawn('operator')
      const system = {
        dynamo: dynamo.clientFor(process),
        sqs: sqs.clientFor(process),
        outboxTable: 'outbox',
        consumers: [{ name: 'c', ledgerTable: 'ledger', queueUrl: queue.url, deadLetterQueueUrl: letters.url }],
        clock: process.clock,
      }
      const options = { source: 'shop', handlers: ['c/h'], by: 'me', force: true, perSecond, onEstimate: () => true }
      const { whole = false } = await replay(system, options).catch((error) => {
        simulator.transcript.tell('operator', () => String(error))
        return { whole: false }
      })
      over ||= whole
    }
    const again = (): void => {
      if (over) return
      void run()
      scheduler.in(120_000, again)
    }
    scheduler.at(begun, again)
    scheduler.at(begun + 600_000, simulator.stopFaults)
    await scheduler.run(() => over && scheduler.now() > begun + 20_000, begun + 4 * 3_600_000)
    const total = stored + followers.length
    expect(over, simulator.transcript.text()).toBe(true)
    for (let n = 1; n <= stored; n += 1) expect(arrived).toContain(String(n))
    expect(arrived).toContain('k')
    if (total > 0)
      expect(
        arrived.findLast((body) => body !== 'k'),
        simulator.transcript.text(),
      ).toBe(String(total))
  })
  await fc.assert(property, runs(100))
})
