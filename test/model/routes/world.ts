import { createSweeper, type Route } from '../../../src/relay/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createStreamLane } from '../../../src/testing/lambda/stream-batches.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { orderedRow, REGION, unorderedRow } from '../../support/outbox-rows.ts'
import { fastClient } from '../../support/services/fast-client.ts'
import { chance } from '../simulator/chance.ts'
import { createProcess } from '../simulator/process.ts'
import { createScheduler } from '../simulator/scheduler.ts'
import { START, silent } from '../simulator/simulator.ts'
import { createRelayFunction, type RelaySetup } from './relay-function.ts'
import { createService, type Kind, type Sent, type Service } from './services.ts'

export type Written = Sent & { readonly at: number }

/**
 * A relay behind one stream shard, with the test kit's pauses between retries, and a sweeper that runs every minute.
 * Their processes stay warm, so their circuit breakers last.
 */
export function openRoutesWorld(seed: number) {
  const scheduler = createScheduler(START + (seed % 64) * 60_000)
  let draws = 0
  const random = (): number => chance(seed + 1, 'random', ++draws)
  const nothing = (): void => {}
  const { clock } = createProcess({
    scheduler,
    role: 'relay',
    name: 'all',
    skew: 0,
    random,
    tell: nothing,
    stops: nothing,
  })
  const fake = createFakeDynamo({ clock })
  const table = fake.table(fake.outboxTable)
  const sequences = new Map<string, number>()
  const written: Written[] = []
  const relays = createRelayFunction(clock)
  const logged = { warnings: 0, errors: 0 }
  const logger = { ...silent, warn: () => void logged.warnings++, error: () => void logged.errors++ }
  let push = (_: ReturnType<typeof streamRecord>): void => {}

  const start = (routes: readonly Route[], setup: RelaySetup = {}): void => {
    const client = fastClient(fake)
    const options = { client, tableName: fake.outboxTable, routes, region: REGION, clock, logger }
    const sweeper = createSweeper({ ...options, hints: relays.start(options, setup) })
    const invoke = async (event: never) => ({ status: 'ok', response: await relays.invoke(event) })
    push = createStreamLane(
      { batchSize: 1000, windowMs: 10, maxRetries: 10, bisect: true, reportBatchItemFailures: true },
      { clock, function: { invoke } as never, onActivity: nothing, stopped: new AbortController().signal },
    ).push
    const sweep = (): void => {
      scheduler.in(60_000, sweep)
      void sweeper()
    }
    scheduler.in(random() * 60_000, sweep)
  }

  /**
   * Commits an event. If it `isMissed`, the relay gets no stream record. `step` is the distance to its group's previous
   * sequence number. With `inSeconds`, it is a timer, and its delay counts from when it is due.
   */
  const write = (type: string, { group = '', isMissed = false, step = 1, inSeconds = 0 } = {}): Written => {
    const sent = { n: written.length + 1, type, ...(group && { group }) }
    const at = clock.now() + inSeconds * 1000
    const timer = inSeconds > 0 && { shard: `t#${sent.n % 8}`, due: Math.floor(at) }
    const options = { type, body: JSON.stringify(sent), created: clock.now(), ...timer }
    sequences.set(group, (sequences.get(group) ?? 0) + step)
    const row = group ? orderedRow(group, sequences.get(group) ?? 0, options) : unorderedRow(`k${sent.n}`, options)
    table.put(row as never)
    const record = streamRecord({ newImage: row as never, sequence: sent.n, createdAt: clock.now() })
    if (!isMissed) scheduler.in(0, () => push(record))
    const event = { ...sent, at }
    written.push(event)
    return event
  }

  return {
    clock,
    counts: relays.counts,
    logged,
    written,
    start,
    write,
    service: (kind: Kind, resource: string): Service => createService(kind, resource, clock),
    pass: (seconds: number): Promise<void> => scheduler.run(() => false, scheduler.now() + seconds * 1000),
    /** The destinations that any row lists as up to date. */
    ahead: (): string[] => [...new Set(table.items().flatMap(({ ahead }) => ahead?.SS ?? []))],
    pending: (): number => table.items().filter(({ shard }) => shard?.S?.startsWith('p#')).length,
  }
}

/** Returns how many seconds the slowest of these events took to arrive. Infinity if one is missing. */
export function longestDelay({ arrivals }: Service, events: readonly Written[]): number {
  const times = new Map(arrivals.map(({ n, at }) => [n, at]))
  return Math.max(0, ...events.map(({ n, at }) => ((times.get(n) ?? Number.POSITIVE_INFINITY) - at) / 1000))
}
