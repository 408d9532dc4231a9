import { expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { createConsumer } from '../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { MINUTE } from '../../support/durations.ts'
import { runs, sampleOf } from '../runs.ts'
import { chance } from '../simulator/chance.ts'
import { consume } from '../simulator/consume.ts'
import type { Fault, FaultKind, Role } from '../simulator/faults.ts'
import { HINT_PLANS, hintsOf, startHints } from '../simulator/hints.ts'
import type { Process } from '../simulator/process.ts'
import { openSimulator, REGION, silent } from '../simulator/simulator.ts'

/**
 * The number of scheduled events. A full run has 400 over four simulated hours, and a reduced run has fewer over a
 * shorter time.
 */
const EVENTS = Math.max(100, runs(400).numRuns)
const CANCELED = 0.3 * EVENTS
const SPAN_MS = 0.6 * EVENTS * MINUTE
const FUNCTION_MS = 75_000
const CRASHES: readonly FaultKind[] = ['crash-before', 'crash-after', 'crash-answered']
const SILENCE: readonly FaultKind[] = ['lost', 'dropped', 'retried']

/** Creates one fault per 25 events, each on a randomly chosen request of type `op` that `role` sends. */
function spread(seed: number, role: Role, op: string, kinds: readonly FaultKind[]): Fault[] {
  return Array.from({ length: EVENTS / 25 }, (_, n) => {
    const randomAt = (part: string) => chance(seed, role, op, n, part)
    const kind = kinds[Math.floor(randomAt('kind') * kinds.length)] ?? 'lost'
    return { role, op, nth: Math.floor(randomAt('nth') * EVENTS * 0.7), times: 1, kind, seconds: 0 }
  })
}

const WAKE_UP_LABELS = {
  none: 'no SQS wake-up messages',
  working: 'reliable SQS wake-up messages',
  lossy: 'lost and duplicated SQS wake-up messages',
  lost: 'all SQS wake-up messages lost',
  missing: 'the SQS wake-up queues deleted',
}

it.each(sampleOf(HINT_PLANS).map((hints) => [WAKE_UP_LABELS[hints], hints] as const))(
  'scheduled events are handled once and never early when a crash-prone relay runs with %s',
  {
    timeout: 300_000,
  },
  async (_, hints) => {
    const { seed } = runs(1)
    const simulator = openSimulator({
      seed,
      outages: [],
      faults: [
        ...['BatchGetItem', 'SendMessage', 'SendMessageBatch', 'BatchExecuteStatement'].flatMap((op) => [
          ...spread(seed, 'sweeper', op, CRASHES),
          ...spread(seed, 'relay', op, CRASHES),
        ]),
        ...spread(seed, 'writer', 'TransactWriteItems', SILENCE),
      ],
    })
    const { scheduler, dynamo, sqs, outbox, spawn, randomAt, violation } = simulator
    const queue = sqs.create('q.fifo', { VisibilityTimeout: '60' })
    const begun = scheduler.now()

    const writer = spawn('writer')
    const outboxOf = createOutbox({
      client: dynamo.clientFor(writer),
      tableName: 'outbox',
      region: REGION,
      clock: writer.clock,
    })
    /** Retries `transact` until it succeeds, as a caller would after a lost response. */
    const transact = async (
      transaction: Parameters<typeof outboxOf.transact>[0],
    ): ReturnType<typeof outboxOf.transact> => {
      try {
        return await outboxOf.transact(transaction)
      } catch (error) {
        if (!isOutboxError(error) || !error.retryable) violation(`a writer got ${String(error)}`)
        return transact(transaction)
      }
    }

    const due = new Map<string, number>()
    /**
     * The keys of the events that are expected on time. Without working wake-up messages, an event must be written over
     * a minute ahead, so that a sweep sees it before it is due.
     */
    const foreseen = new Set<string>()
    const handled = new Map<string, number[]>()
    /** For each event key that the test tried to cancel, whether `transact` reported the cancellation as too late. */
    const canceled = new Map<string, boolean>()
    for (let n = 0; n < EVENTS; n++) {
      const key = `k${n}`
      const at = begun + MINUTE + Math.floor(randomAt('due', n) * SPAN_MS)
      const written = Math.max(begun, at - Math.floor(randomAt('ahead', n) ** 4 * SPAN_MS))
      const event = { source: 'shop', type: 'reminder', key, data: n, deliverAt: new Date(at) }
      due.set(key, at)
      if (hints === 'working' || at - written > MINUTE) foreseen.add(key)
      scheduler.at(written, () => void transact({ events: [event] }))
      if (n >= CANCELED) continue
      // Half of the cancellations race with the sending of the event. The others come earlier, a few even before the
      // event is written.
      const when =
        n % 2 === 0
          ? at - 500 + randomAt('cancel', n) * (hints === 'lost' ? MINUTE : 2000)
          : written - 100 + randomAt('cancel', n) * (at - written)
      scheduler.at(when, async () => {
        const { cancels } = await transact({ cancels: [event] })
        canceled.set(key, cancels?.[0]?.status === 'too-late')
        // Simulates a producer that retries its original write after the cancellation.
        if (n % 3 === 0) await transact({ events: [{ ...event, deliverAt: new Date(scheduler.now() + MINUTE) }] })
      })
    }

    consume(simulator, {
      queue,
      consumerOf: (process) => {
        const { clock } = process
        const handle = ({ key = '' }) => handled.set(key, [...(handled.get(key) ?? []), scheduler.now()])
        return createConsumer({
          name: 'shop',
          clock,
          logger: silent,
          ledger: createLedger({ client: dynamo.clientFor(process), tableName: 'ledger', clock }),
          queue: createSqsQueue({
            client: sqs.clientFor(process),
            queueUrl: queue.url,
            deadLetterQueueUrl: 'http://x/x.fifo',
          }),
          handlers: [on('reminder', 'remind', handle)],
        })
      },
    })

    let killed = 0
    const lostSweeps: number[] = []
    simulator.onStop(({ role }) => {
      killed += 1
      if (role === 'sweeper') lostSweeps.push(scheduler.now())
    })
    const optionsOf = (process: Process) => ({
      client: dynamo.clientFor(process),
      tableName: 'outbox',
      region: REGION,
      clock: process.clock,
      logger: silent,
      routes: [{ to: createSqsPublisher({ client: sqs.clientFor(process), queueUrl: queue.url }) }],
      hints: hintsOf(simulator, hints, process),
    })
    startHints(simulator, hints, optionsOf)
    outbox.onChange(({ before, after }) => {
      const Records = [{ eventName: 'INSERT', dynamodb: { NewImage: after } }]
      if (before === undefined) scheduler.in(250, () => void createRelay(optionsOf(spawn('relay')))({ Records }))
    })
    const sweep = (): void => {
      const process = spawn('sweeper')
      const end = process.clock.now() + FUNCTION_MS
      const sweeper = createSweeper(optionsOf(process))
      sweeper(undefined, { getRemainingTimeInMillis: () => end - process.clock.now() }).catch((error) =>
        violation(`the sweeper threw ${String(error)}`),
      )
      scheduler.in(MINUTE, sweep)
    }
    sweep()
    await scheduler.run(() => simulator.violations.length > 0, begun + SPAN_MS + 10 * MINUTE)

    expect(simulator.violations).toEqual([])
    expect(killed).toBeGreaterThan(EVENTS / 25)
    expect(outbox.items().filter(({ shard }) => shard !== undefined)).toEqual([])
    const inTime = [...canceled].filter(([, isTooLate]) => !isTooLate).map(([key]) => key)
    expect(canceled.size).toBe(CANCELED)
    expect(inTime.length).toBeGreaterThan(CANCELED / 2)
    expect(inTime.length).toBeLessThan(CANCELED)
    expect([...handled.keys()].toSorted()).toEqual([...due.keys()].filter((key) => !inTime.includes(key)).toSorted())
    expect([...handled].filter(([, times]) => times.length !== 1)).toEqual([])
    const delays = [...handled].map(([key, [at = 0]]) => at - (due.get(key) ?? 0))
    expect(Math.min(...delays)).toBeGreaterThanOrEqual(0)
    // The worst-case delay is four minutes: one until a sweep fires the timer, two in which only the relay may send the
    // row, and one until the next sweep. Each crashed sweep adds another minute.
    for (const [key, [at = 0]] of handled) {
      const since = due.get(key) ?? 0
      const lost = lostSweeps.filter((time) => time > since && time < at).length
      expect(at - since, key).toBeLessThan((4 + lost) * MINUTE)
    }
    // The run with lossy wake-up messages is exempt from this limit, because five of its sweeps crash while the same
    // timer is overdue.
    if (hints !== 'lossy') expect(Math.max(...delays)).toBeLessThan(5 * MINUTE)
    const usual = hints === 'lost' || hints === 'lossy' ? MINUTE : 2000
    const punctual = [...handled.keys()].flatMap((key, n) => (foreseen.has(key) ? [(delays[n] ?? 0) < usual] : []))
    expect(punctual.filter(Boolean).length).toBeGreaterThan(punctual.length * 0.6)
  },
)
