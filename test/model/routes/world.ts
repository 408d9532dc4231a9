import { createRelay, createSweeper, type HintQueues, type Route } from '../../../src/relay/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createStreamLane } from '../../../src/testing/lambda/stream-batches.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { fastClient } from '../../support/fast-client.ts'
import { orderedRow, REGION, unorderedRow } from '../../support/outbox-rows.ts'
import { chance } from '../stage/chance.ts'
import { createProcess } from '../stage/process.ts'
import { createScheduler } from '../stage/scheduler.ts'
import { START, silent } from '../stage/stage.ts'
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
  const counts = { handOvers: 0 }
  let push = (_: ReturnType<typeof streamRecord>): void => {}

  const start = (routes: readonly Route[], { handOvers = true } = {}): void => {
    const groups = new Map<string, Promise<unknown>>()
    const handOver: HintQueues['handOver'] = async ({ body, groupId }) => {
      counts.handOvers += 1
      const receive = () => clock.sleep(random() * 200).then(() => receiver({ Records: [{ body }] }))
      groups.set(groupId, (groups.get(groupId) ?? Promise.resolve()).then(receive))
    }
    const hints = handOvers ? { handOver } : {}
    const client = fastClient(fake)
    const options = { client, tableName: fake.outboxTable, routes, hints, region: REGION, clock, logger: silent }
    const [relay, receiver, sweeper] = [createRelay(options), createRelay(options), createSweeper(options)]
    const invoke = async (event: never) => ({ status: 'ok', response: await relay(event) })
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

  /** Commits an event. If it `isMissed`, the relay gets no stream record. */
  const write = (type: string, { group = '', isMissed = false } = {}): Written => {
    const sent = { n: written.length + 1, type, ...(group && { group }) }
    const options = { type, body: JSON.stringify(sent), created: clock.now() }
    sequences.set(group, (sequences.get(group) ?? 0) + 1)
    const row = group ? orderedRow(group, sequences.get(group) ?? 0, options) : unorderedRow(`k${sent.n}`, options)
    table.put(row as never)
    const record = streamRecord({ newImage: row as never, sequence: sent.n, createdAt: clock.now() })
    if (!isMissed) scheduler.in(0, () => push(record))
    const event = { ...sent, at: clock.now() }
    written.push(event)
    return event
  }

  return {
    clock,
    counts,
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
