import { redrive } from '../../../src/ops/dead-letters/redrive.ts'
import { createRelay, createSqsPublisher, createSweeper, type RelayOptions } from '../../../src/relay/index.ts'
import type { StreamRecord } from '../../../src/relay/stream-record.ts'
import { GRACE_MS, rowKey, rowState } from '../../../src/table/row.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { bodyFor } from '../../support/identity.ts'
import { row } from '../../support/outbox-rows.ts'
import { createObservations } from '../pipeline/observations.ts'
import { CONSUMERS, type EventType, ROUTES } from '../pipeline/plan.ts'
import { watchQueues } from '../pipeline/queue-rules.ts'
import { destinationsOf, watchRows } from '../pipeline/row-rules.ts'
import type { Item } from '../simulator/dynamo.ts'
import { HINT_QUEUES, type HintPlan, hintsOf, startHints } from '../simulator/hints.ts'
import type { Process } from '../simulator/process.ts'
import type { Act, Setting } from '../simulator/search/scenario.ts'
import { openSimulator, REGION, type Simulator, silent } from '../simulator/simulator.ts'
import { type Call, watchProducers } from './producers.ts'

const FUNCTION_MS = 58_000
const NO_FAULTS = { seed: 0, faults: [], outages: [] }
const REJECTION = { code: 'InvalidMessageContents', message: 'not these characters', senderFault: true }
const THROTTLING = { code: 'RequestThrottled', message: 'slow down', senderFault: false }

type Group = {
  /** The events of one group. They are so old that the sweeper may send them too. */
  readonly types: readonly EventType[]
  /** A list stands for a stream batch with these events, counted from 1. */
  readonly acts: readonly (readonly number[] | 'sweep' | 'redrive')[]
  readonly hints?: HintPlan
  /** The second queue rejects this event until it is redriven. */
  readonly rejects?: number
  /** The second queue throttles for this long. The events are then new, so that wake-ups retry them. */
  readonly throttledMs?: number
}

/** Relays and sweepers that race for a group, under the row and queue rules of the pipeline model. */
export function relays({ types, acts, hints = 'none', rejects, throttledMs }: Group): Setting {
  const refuses = (queue: string, body: string): boolean => queue === 'q2.fifo' && body.includes('reject-me')
  const simulator: Simulator = openSimulator({
    ...NO_FAULTS,
    refuses: (queue, { MessageBody, MessageDeduplicationId = '' }) => {
      if (queue === 'q2.fifo' && simulator.scheduler.now() < throttledUntil) return THROTTLING
      return refuses(queue, MessageBody) && !/-r\d$/.test(MessageDeduplicationId) ? REJECTION : undefined
    },
    onTwice: (queue) => simulator.violation(`reordered: two events of one group in one request to ${queue}`),
    onAccept: (accepted) => HINT_QUEUES.includes(accepted.queue) || queues.accepted(accepted),
  })
  const { outbox, ledger, transcript, scheduler, violation } = simulator
  const throttledUntil = scheduler.now() + (throttledMs ?? 0)
  const observations = createObservations(simulator)
  const queues = watchQueues({ rows: outbox, ledger, observations, nameOf: transcript.nameOf })
  watchRows(outbox, observations, { has: queues.has, refuses })
  outbox.onChange(({ after }) => {
    if (after?.redrives !== undefined && rowState(after.shard?.S) === 'dead')
      violation('lost: a rejection from before the redrive has made the event a dead letter again')
  })
  const { relay, sweep, redriveRows, ...setting } = deploy(simulator, hints)
  const rows = types.map((type, n) => {
    const names = { source: 'shop', group: 'g', sequence: n + 1 }
    const body = bodyFor(names, { type, data: n + 1 === rejects ? 'reject-me' : null })
    const created = scheduler.now() - (throttledMs === undefined ? GRACE_MS : 0)
    return row(rowKey(names), { body, type, created, region: REGION, extra: { prev: { N: String(n) } } }) as Item
  })
  for (const item of rows) outbox.put(item)
  return {
    ...setting,
    acts: acts.map((act) =>
      typeof act === 'string'
        ? { sweep, redrive: redriveRows }[act]
        : relay(() => rows.filter((_, n) => act.includes(n + 1))),
    ),
    memory: () => [...observations.displaced],
    checkEnd: () => {
      setting.checkEnd()
      // The row rules believe what a dead letter says in `accepted`.
      for (const event of observations.committed)
        for (const queue of destinationsOf(event))
          if (!queues.hasAny(queue, event.id)) violation(`lost: ${queue} never got ${transcript.nameOf(event.id)}`)
    },
  }
}

/** A timer that fires while producers cancel it or set it again. */
export function firing(set: Call, acts: readonly (Call | 'sweep' | 'wake-up')[]): Setting {
  const sent = new Set<string | undefined>()
  const simulator = openSimulator({
    ...NO_FAULTS,
    onAccept: ({ entry }) => void sent.add(entry.MessageDeduplicationId),
  })
  const { transact, memory } = watchProducers(simulator)
  const { relay, sweep, ...setting } = deploy(simulator, acts.includes('wake-up') ? 'working' : 'none')
  const events = (): Item[] => simulator.outbox.items().filter(({ id }) => id !== undefined)
  return {
    ...setting,
    given: [transact(set)],
    acts: acts.map((act) => (typeof act === 'string' ? { sweep, 'wake-up': relay(events) }[act] : transact(act))),
    memory,
    *repairs() {
      const inState = (state: string): Item[] => events().filter(({ shard }) => rowState(shard?.S) === state)
      const scheduled = new Set(inState('scheduled').map(({ id }) => id?.S))
      yield* setting.repairs()
      // A timer that the sweeper has moved into its group is a new row, which the stream delivers.
      const joined = (): Item[] => inState('pending').filter(({ id, sk }) => sk?.S !== '-' && scheduled.has(id?.S))
      if (joined().length > 0) yield relay(joined)
    },
    checkEnd: () => {
      setting.checkEnd()
      for (const { id, pk, shard, canceled } of events()) {
        const state = rowState(shard?.S, canceled)
        if (state === 'relayed' && !sent.has(id?.S)) simulator.violation(`lost: ${pk?.S} was not sent`)
        if (state !== 'relayed' && sent.has(id?.S)) simulator.violation(`stopped: ${pk?.S} is ${state}, and was sent`)
      }
    },
  }
}

function deploy(simulator: Simulator, hints: HintPlan) {
  const { sqs, dynamo, outbox, scheduler, violation } = simulator
  const destinations = CONSUMERS.map(({ queue }) => sqs.create(queue, {}))
  const optionsOf = (process: Process): RelayOptions => {
    const client = sqs.clientFor(process)
    const publishers = new Map(
      destinations.map(({ name, url }) => [name, createSqsPublisher({ client, queueUrl: url })]),
    )
    return {
      client: dynamo.clientFor(process),
      tableName: 'outbox',
      routes: Object.entries(ROUTES).map(([type, to]) => ({
        type,
        to: to.flatMap((name) => publishers.get(name) ?? []),
      })),
      hints: hintsOf(simulator, hints, process),
      region: REGION,
      clock: process.clock,
      logger: silent,
    }
  }
  startHints(simulator, hints, optionsOf)
  const invocation = () => {
    const end = scheduler.now() + FUNCTION_MS
    return { getRemainingTimeInMillis: () => end - scheduler.now() }
  }
  const relay = (images: () => readonly Item[]): Act => ({
    name: 'a stream batch',
    role: 'relay',
    run: (process) => {
      const Records = images().map((image, n) =>
        streamRecord({ newImage: image as never, sequence: n + 1, createdAt: scheduler.now() }),
      )
      return createRelay(optionsOf(process))({ Records: Records as StreamRecord[] }, invocation())
    },
  })
  const sweep: Act = {
    name: 'a sweep',
    role: 'sweeper',
    run: (process) => createSweeper(optionsOf(process))(undefined, invocation()),
  }
  const laterSweep: Act = { ...sweep, run: (process) => process.clock.sleep(GRACE_MS).then(() => sweep.run(process)) }
  const redriveRows: Act = {
    name: 'redrive',
    role: 'operator',
    run: (process) => {
      const clients = { dynamo: dynamo.clientFor(process), sqs: sqs.clientFor(process), clock: process.clock }
      return redrive(
        { ...clients, outboxTable: 'outbox', consumers: [] },
        { outOfOrder: true, select: { handler: 'relay' }, by: 'me' },
      )
    },
  }
  const unsent = (): Item[] =>
    outbox.items().filter(({ shard, due }) => shard !== undefined && Number(due?.N) <= scheduler.now() + 3_600_000)
  return {
    simulator,
    relay,
    sweep,
    redriveRows,
    hasWork: () =>
      sqs.queues().some((queue) => HINT_QUEUES.includes(queue.name) && Object.values(queue.depth()).some(Boolean)),
    *repairs(): Iterable<Act> {
      if (unsent().length > 0) yield laterSweep
      if (unsent().some(({ shard }) => rowState(shard?.S) === 'dead')) yield* [redriveRows, laterSweep]
    },
    checkEnd: (): void => {
      for (const { pk, sk, shard } of unsent()) violation(`stuck: ${pk?.S} ${sk?.S} is ${rowState(shard?.S)}`)
    },
  }
}
