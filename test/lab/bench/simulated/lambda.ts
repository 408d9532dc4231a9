import { crc32 } from 'node:zlib'
import { type StreamRecord, streamRecord } from '../../../../src/testing/index.ts'
import { matchesFilter } from '../../../../src/testing/lambda/event-filter.ts'
import type { StoredMessage } from '../../../../src/testing/sqs/queue-state.ts'
import { sqsRecord } from '../../../model/stage/sqs-record.ts'
import type { Clients } from '../clients.ts'
import type { Cloud } from './cloud.ts'
import type { Mapping, Role, Wiring } from './wiring.ts'

/** Lambda reads each shard of a stream four times a second. */
const STREAM_POLL_MS = 250
/** With this much memory, a function has a whole core. */
const CORE_MB = 1769
/** A standard queue begins with five invocations at once. Lambda adds more later, which is left out. */
const STANDARD_CONCURRENCY = 5

export type Handler = (event: never, context: { getRemainingTimeInMillis: () => number }) => Promise<unknown>
export type Invocation = { readonly role: Role; readonly ms: number; readonly requests: number }

/**
 * Functions and their triggers. `start` creates the handler of a new instance. `cpuMs`: the time of a whole core for each
 * event that a function sends.
 */
export function createLambda(
  cloud: Cloud,
  wiring: Wiring,
  start: (role: Role, clients: Clients) => Handler,
  cpuMs = 0,
) {
  const { scheduler, clock } = cloud
  const invocations: Invocation[] = []
  const idle: Record<Role, ((event: object) => Promise<void>)[]> = { relay: [], sweeper: [], consumer: [] }

  const createInstance = (role: Role) => {
    const { timeoutMs, memoryMb } = wiring.functions[role]
    let requests = 0
    let busyUntil = 0
    const compute = async ({ Entries = [] }: { readonly Entries?: readonly object[] }): Promise<void> => {
      requests += 1
      if (cpuMs === 0) return
      busyUntil = Math.max(busyUntil, scheduler.now()) + (Entries.length * cpuMs) / Math.min(1, memoryMb / CORE_MB)
      await clock.sleep(busyUntil - scheduler.now())
    }
    const handler = start(role, cloud.clients(compute))
    return async (event: object): Promise<void> => {
      const begun = scheduler.now()
      requests = 0
      const answer = await handler(event as never, {
        getRemainingTimeInMillis: () => begun + timeoutMs - scheduler.now(),
      })
      const { batchItemFailures = [] } = (answer ?? {}) as { batchItemFailures?: readonly object[] }
      if (batchItemFailures.length > 0) throw new Error(`the ${role} reported a failure`)
      invocations.push({ role, ms: scheduler.now() - begun, requests })
    }
  }
  const invoke = async (role: Role, event: object): Promise<void> => {
    const instance = idle[role].pop() ?? createInstance(role)
    await instance(event)
    idle[role].push(instance)
  }

  const connectStream = ({ role, batchSize, filters }: Mapping, table: string, count: number): void => {
    const shards = Array.from({ length: count }, (_, n) => ({
      records: [] as StreamRecord[],
      offset: (n * STREAM_POLL_MS) / count,
      isRead: false,
    }))
    const read = async (shard: (typeof shards)[number]): Promise<void> => {
      shard.isRead = true
      await clock.sleep(STREAM_POLL_MS - ((scheduler.now() + shard.offset) % STREAM_POLL_MS))
      while (shard.records.length > 0)
        await Promise.all([invoke(role, { Records: shard.records.splice(0, batchSize) }), clock.sleep(STREAM_POLL_MS)])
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
  const connectQueue = ({ role, batchSize, queue: name }: Mapping): void => {
    const queue = cloud.queue(name)
    let room = queue.fifo ? Number.POSITIVE_INFINITY : STANDARD_CONCURRENCY
    let cancel = (): void => {}
    const pollAt = (time: number | undefined): void => {
      cancel()
      if (time !== undefined) cancel = scheduler.at(time, poll)
    }
    const deliver = async (messages: readonly StoredMessage[]): Promise<void> => {
      const Records = messages.map((message) => sqsRecord(message, queue.arn))
      await cloud.askQueue(queue)
      await invoke(role, { Records })
      await cloud.askQueue(queue)
      room += 1
      for (const { receiptHandle } of Records) queue.delete(receiptHandle)
    }
    const poll = (): void => {
      for (; room > 0; room -= 1) {
        const messages = queue.receive(batchSize)
        if (messages.length === 0) break
        void deliver(messages)
      }
      if (!queue.fifo) pollAt(queue.nextVisibleAt(clock.now()))
    }
    queue.onChange(() => pollAt(scheduler.now()))
    poll()
  }
  return { invocations, invoke, connectStream, connectQueue }
}
