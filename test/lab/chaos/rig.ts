import { once } from 'node:events'
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { injectStreamFaults } from '../../../src/cli/demo/chance.ts'
import { decodeBody } from '../../../src/index.ts'
import { type SqsEvent, startLocalAws } from '../../../src/testing/index.ts'
import { connectHints, createHintQueues } from '../../../src/testing/kit/local-hints.ts'
import { relayFilter } from '../../../src/testing/kit/start-parts.ts'
import type { JournalLine } from './audit/observations.ts'
import { randomFor } from './faults/decide-fault.ts'
import { startFaultLayer } from './faults/fault-layer.ts'
import type { Counts } from './faults/kills.ts'
import {
  ACTS,
  EFFECTS_TABLE,
  FUNCTION_MS,
  hasVersions,
  QUEUES,
  type QueueName,
  type Role,
  SIDE_MAX_BYTES,
  type Version,
} from './plan.ts'
import { createCrew, crewFunction, type Spares } from './processes.ts'
import type { Invoke } from './worker/main.ts'

/** The share of processes with a correct clock, and how far the other clocks are off at most, in ms. */
const RIGHT_CLOCKS = 0.4
const SKEW_MS = 150_000
const WRITERS = 3
const WORKERS = 2
/** How many transactions a writer sends at once. */
const LANES = 3
/** Writers wait while there are more messages than this. */
const BACKLOG = 750
/** Invocations of a consumer at once. */
const CONCURRENCY: Readonly<Record<QueueName, number>> = { main: 5, side: 3, plain: 3 }
/**
 * The mapping of `plain` until a handler has blocked its neighbor. The window puts both into one batch. The usual timeout
 * leaves less than a real second beside the block, so a busy machine would kill the process first.
 */
const ROOMY = { windowMs: 15_000, timeoutMs: 4 * FUNCTION_MS }

export type RigOptions = {
  readonly spares: Spares
  readonly counts: Counts
  readonly seed: number
  /** How many times faster than real time the clock runs. */
  readonly speed: number
  readonly folder: string
}

/** A rig is everything that one iteration runs on: the local engines, the fault layer and the processes. */
export type Rig = Awaited<ReturnType<typeof openRig>>

/** Engines, fault layer, functions and writers of one iteration. No fault strikes yet. */
export async function openRig({ spares, counts, seed, speed, folder }: RigOptions) {
  const aws = await startLocalAws({ tables: { [EFFECTS_TABLE]: ['pk'] }, speed, onFunctionError: () => {} })
  const { clock } = aws
  const { dynamoEndpoint: dynamo, sqsEndpoint: sqs, scale, outboxTable, ledgerTable } = aws.address
  const open = async (name: QueueName) => {
    const visibilityTimeoutSeconds = (6 * FUNCTION_MS) / 1000
    const queue = await aws.createQueue(name, { deadLetter: true, fifo: name !== 'plain', visibilityTimeoutSeconds })
    return { queueUrl: queue.url, deadLetterQueueUrl: queue.deadLetterUrl ?? '' }
  }
  const queues = { main: await open('main'), side: await open('side'), plain: await open('plain') }
  const hints = await createHintQueues(aws, 'relay')
  const limitSide = (bytes: number): void =>
    aws.queue(queues.side.queueUrl).setAttributes({ MaximumMessageSize: String(bytes) })
  limitSide(SIDE_MAX_BYTES)

  const random = randomFor(seed, 'rig')
  let isFixed = false
  const lastVersions = new Map<Role, Version>()
  const nextVersion = (role: Role): Version => {
    const isCanary = !isFixed && hasVersions(role)
    const version = isCanary && lastVersions.get(role) !== 'old' ? 'old' : 'new'
    lastVersions.set(role, version)
    return version
  }
  const [journal, fixed] = [join(folder, `${seed}.jsonl`), join(folder, `${seed}-fixed`)]
  writeFileSync(journal, '')
  const onFrozen = (name: string, thawed: Promise<void>): void => crew.noteFrozen(name, thawed)
  const layer = await startFaultLayer({ dynamo, sqs, seed, clock, counts, onFrozen })
  const crew = createCrew({
    spares,
    layer,
    clock,
    nextSkew: () => (!isFixed && random() >= RIGHT_CLOCKS ? Math.round((random() * 2 - 1) * SKEW_MS) : 0),
    nextVersion,
    common: { seed, scale, outboxTable, ledgerTable, queues, hints, journal, fixed },
  })

  /** Stream records are dropped, doubled and shuffled. */
  const connectRelay = (parallelization: number) =>
    aws.connectStream({
      name: 'relay',
      handler: crewFunction(crew, 'relay'),
      batchSize: 100,
      // Collect records for longer, so that batches are fuller and more can be lost at once.
      windowMs: 9000,
      bisect: true,
      maxRetries: 10,
      reportBatchItemFailures: true,
      filter: relayFilter(true),
      timeoutMs: FUNCTION_MS,
      parallelization,
      faults: (records) => injectStreamFaults(records, random),
    })
  const stream = await connectRelay(3)
  const hinted = connectHints(aws, hints, crewFunction(crew, 'relay'), FUNCTION_MS)
  aws.schedule({ name: 'sweeper', handler: crewFunction(crew, 'sweeper'), everyMs: 60_000, timeoutMs: 60_000 })
  const onDeath = ({ event, requestId }: Invoke): void => {
    const decoded = (event as SqsEvent).Records.map(({ body }) => decodeBody(body))
    const ids = decoded.flatMap((one) => (one.ok ? [one.event.id] : []))
    const line: JournalLine = { kind: 'death', ids, invocation: requestId }
    appendFileSync(journal, `${JSON.stringify(line)}\n`)
  }
  const connectConsumer = (name: QueueName, mapping: Partial<typeof ROOMY> = {}) =>
    aws.connectQueue({
      name,
      queue: queues[name].queueUrl,
      handler: crewFunction(crew, `consumer-${name}`, onDeath),
      reportBatchItemFailures: true,
      timeoutMs: FUNCTION_MS,
      maxConcurrency: CONCURRENCY[name],
      ...mapping,
    })
  const consumers = {
    main: connectConsumer('main'),
    side: connectConsumer('side'),
    plain: connectConsumer('plain', ROOMY),
  }

  const count = (url: string): number => {
    const { visible, invisible, delayed } = aws.queue(url).depth()
    return visible + invisible + delayed
  }
  /** Messages in each queue and dead-letter queue. */
  const left = (): Record<string, number> =>
    Object.fromEntries(
      QUEUES.flatMap((name) => [
        [name, count(queues[name].queueUrl)],
        [`${name}-dead`, count(queues[name].deadLetterQueueUrl)],
      ]),
    )
  const [operator, colleague] = [crew.resident('operator'), crew.resident('operator')]
  const writers = Array.from({ length: WRITERS }, () => crew.resident('writer'))
  let acts = 0
  let isOpen = true
  /** A worker runs until it is killed, and is then replaced. */
  const employ = async (worker = crew.resident('worker')): Promise<void> => {
    while (isOpen) await worker('invoke', { event: {}, functionName: 'worker', requestId: '', deadline: 0 })
  }
  for (let n = 0; n < WORKERS; n += 1) void employ()

  return {
    aws,
    layer,
    crew,
    journal,
    left,
    system: {
      dynamo: aws.dynamo,
      sqs: aws.sqs,
      clock,
      outboxTable,
      consumers: QUEUES.map((name) => ({ name, ledgerTable, ...queues[name] })),
    },
    /** What the event sources still have to do. */
    pending: (): readonly string[] =>
      [stream, ...hinted, ...Object.values(consumers)].flatMap((source) => source.pending()),
    /** Writes transactions until the signal aborts. */
    write: async (signal: AbortSignal): Promise<void> => {
      const isBehind = (): boolean => Object.values(left()).reduce((sum, messages) => sum + messages, 0) > BACKLOG
      const lane = async (writer: (typeof writers)[number]): Promise<void> => {
        while (!signal.aborted) {
          if (isBehind()) await delay(20)
          else await writer('write', undefined)
        }
      }
      await Promise.all(writers.flatMap((writer) => Array.from({ length: LANES }, () => lane(writer))))
    },
    /** Writes events that hold their groups. */
    hold: async () => writers[0]?.('hold', undefined),
    /** Writes an event that blocks the event loop, and a neighbor for it. */
    block: async () => writers[1]?.('block', undefined),
    /** Writes events that the relay has to retry. */
    retry: async () => writers[0]?.('retry', undefined),
    /** Writes events for the renamed handlers. */
    rename: async () => writers[2]?.('rename', undefined),
    /** Gives `plain` the same mapping as the other consumers. */
    tighten: async (): Promise<void> => {
      await consumers.plain.stop()
      consumers.plain = connectConsumer('plain')
    },
    /** Redrives a share of all dead letters. */
    redrive: (share: number) => operator('redrive', share),
    /** Forgets, discards or pauses, beside the operator who redrives. */
    intervene: (act = ACTS[acts++ % ACTS.length] ?? 'pause') => colleague('intervene', act),
    finish: () => colleague('finish', undefined),
    discardOldNames: () => colleague('discardOldNames', undefined),
    /** Reads the stream again from its beginning until the signal aborts, while the other mapping is still running. */
    replayStream: async (signal: AbortSignal): Promise<void> => {
      const replay = await connectRelay(1)
      if (!signal.aborted) await once(signal, 'abort')
      await replay.stop()
    },
    /** Fixes every cause of failure, and the clocks of new processes. It also completes the rename. */
    fix: (): void => {
      isFixed = true
      crew.restartVersioned()
      limitSide(1_048_576)
      writeFileSync(fixed, '')
    },
    close: async (): Promise<void> => {
      isOpen = false
      crew.disband()
      await aws.stop()
      await layer.stop()
    },
  }
}
