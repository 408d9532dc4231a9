import { crc32 } from 'node:zlib'
import { LOCAL_MAPPING_KEY } from '../../../../src/handler/task/local-report.ts'
import { type StreamRecord, streamRecord } from '../../../../src/testing/index.ts'
import { matchesFilter } from '../../../../src/testing/lambda/event-filter.ts'
import type { StoredMessage } from '../../../../src/testing/sqs/queue-state.ts'
import { sqsRecord } from '../../../model/simulator/sqs-record.ts'
import type { Clients } from '../clients.ts'
import type { Cloud } from './cloud.ts'
import type { Mapping, Role, Wiring } from './wiring.ts'

/** Lambda reads each shard of a stream four times a second. */
const STREAM_POLL_MS = 250
/** With this much memory, a function has a whole core. */
const CORE_MB = 1769
/** The mapping of a queue begins with five invocations at once. */
const FIRST_CONCURRENCY = 5
/** While messages wait, Lambda adds 300 in a minute. */
const SCALE_UP_MS = 200

export type Handler = (event: never, context: { getRemainingTimeInMillis: () => number }) => Promise<unknown>
export type Invocation = { readonly role: Role; readonly ms: number; readonly requests: number }

export type LambdaOptions = {
  /** The time of a whole core for each event that is sent. Default: none. */
  readonly cpuMs?: number
  /** The time of a whole core for each request. Default: none. */
  readonly requestCpuMs?: number
  /** Mappings of queues begin with five invocations, and grow. Default: FIFO has no limit, and others keep their five. */
  readonly scaling?: boolean
  /** Whether a consumer may leave messages in its queue. Default: that ends the scenario. */
  readonly mayKeep?: boolean
  /** Whether a stream batch that throws is retried, with the test kit's pauses. Default: that ends the scenario. */
  readonly retriesStream?: boolean
}

/** Functions and their triggers. `start` creates the handler of a new instance. `queue` is that of a consumer. */
export function createLambda(
  cloud: Cloud,
  wiring: Wiring,
  start: (role: Role, clients: Clients, queue?: string) => Handler,
  { cpuMs = 0, requestCpuMs = 0, scaling = false, mayKeep = false, retriesStream = false }: LambdaOptions,
) {
  const { scheduler, clock } = cloud
  const invocations: Invocation[] = []
  /** By function. */
  const idle = new Map<string, ReturnType<typeof createInstance>[]>()

  const createInstance = (role: Role, queue?: string) => {
    const { timeoutMs, memoryMb } = wiring.functions[role]
    let requests = 0
    let busyUntil = 0
    const compute = async ({ Entries = [] }: { readonly Entries?: readonly object[] }): Promise<void> => {
      requests += 1
      if (cpuMs + requestCpuMs === 0) return
      busyUntil =
        Math.max(busyUntil, scheduler.now()) + (requestCpuMs + Entries.length * cpuMs) / Math.min(1, memoryMb / CORE_MB)
      await clock.sleep(busyUntil - scheduler.now())
    }
    const handler = start(role, cloud.clients(compute), queue)
    /** Returns the ids of the messages that stay in the queue. */
    return async (event: object): Promise<readonly string[]> => {
      const begun = scheduler.now()
      requests = 0
      const answer = await handler(event as never, {
        getRemainingTimeInMillis: () => begun + timeoutMs - scheduler.now(),
        [Symbol.for(LOCAL_MAPPING_KEY)]: true,
      })
      const { batchItemFailures = [] } = (answer ?? {}) as { batchItemFailures?: readonly { itemIdentifier: string }[] }
      if (batchItemFailures.length > 0 && !mayKeep) throw new Error(`the ${role} reported a failure`)
      invocations.push({ role, ms: scheduler.now() - begun, requests })
      return batchItemFailures.map(({ itemIdentifier }) => itemIdentifier)
    }
  }
  const invoke = async (role: Role, event: object, queue?: string): Promise<readonly string[]> => {
    const instances = idle.get(queue ?? role) ?? []
    idle.set(queue ?? role, instances)
    const instance = instances.pop() ?? createInstance(role, queue)
    const kept = await instance(event)
    instances.push(instance)
    return kept
  }

  const connectStream = ({ role, batchSize, filters }: Mapping, table: string, count: number): void => {
    const shards = Array.from({ length: count }, (_, n) => ({
      records: [] as StreamRecord[],
      offset: (n * STREAM_POLL_MS) / count,
      isRead: false,
    }))
    const deliver = (Records: readonly StreamRecord[], retries = 0): Promise<unknown> =>
      invoke(role, { Records }).catch(async (error: unknown) => {
        if (!retriesStream) throw error
        await clock.sleep(Math.min(30_000, 100 * 2 ** retries))
        return deliver(Records, retries + 1)
      })
    const read = async (shard: (typeof shards)[number]): Promise<void> => {
      shard.isRead = true
      await clock.sleep(STREAM_POLL_MS - ((scheduler.now() + shard.offset) % STREAM_POLL_MS))
      while (shard.records.length > 0)
        await Promise.all([deliver(shard.records.splice(0, batchSize)), clock.sleep(STREAM_POLL_MS)])
      shard.isRead = false
    }
    let sequence = 0
    cloud.tables.table(table).onChange(({ before, after, at }) => {
      const record = streamRecord({
        eventName: before ? 'MODIFY' : 'INSERT',
        newImage: after as never,
        createdAt: at,
        sequence: ++sequence,
      })
      const shard = shards[crc32(after?.pk?.S ?? '') % count]
      if (shard === undefined || !matchesFilter(record, filters)) return
      shard.records.push(record)
      if (!shard.isRead) void read(shard)
    })
  }

  /** A long poll ends as soon as there is a message, and takes all that it may. */
  const connectQueue = ({ role, batchSize, maxConcurrency, queue: name }: Mapping): void => {
    const queue = cloud.queue(name)
    let room = maxConcurrency ?? (queue.fifo && !scaling ? Number.POSITIVE_INFINITY : FIRST_CONCURRENCY)
    let isGrowing = false
    let cancel = (): void => {}
    const pollAt = (time: number | undefined): void => {
      cancel()
      if (time !== undefined) cancel = scheduler.at(time, poll)
    }
    const deliver = async (messages: readonly StoredMessage[]): Promise<void> => {
      const Records = messages.map((message) => sqsRecord(message, queue.arn))
      await cloud.askQueue(queue)
      const kept = await invoke(role, { Records }, role === 'consumer' ? name : undefined)
      const done = Records.filter(({ messageId }) => !kept.includes(messageId))
      if (done.length > 0) await cloud.askQueue(queue)
      room += 1
      for (const { receiptHandle } of done) queue.delete(receiptHandle)
      pollAt(scheduler.now())
    }
    const grow = (): void => {
      isGrowing = false
      room += 1
      poll()
    }
    const poll = (): void => {
      for (; room > 0; room -= 1) {
        const messages = queue.receive(batchSize)
        if (messages.length === 0) break
        void deliver(messages)
      }
      if (room === 0 && scaling && maxConcurrency === undefined && !isGrowing) {
        isGrowing = true
        scheduler.in(SCALE_UP_MS, grow)
      }
      if (room > 0 && (!queue.fifo || mayKeep)) pollAt(queue.nextVisibleAt(clock.now()))
    }
    queue.onChange(() => pollAt(scheduler.now()))
    poll()
  }
  return { invocations, invoke, connectStream, connectQueue }
}
