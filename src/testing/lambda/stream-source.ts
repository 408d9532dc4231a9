import { createHash } from 'node:crypto'
import { performance } from 'node:perf_hooks'
import type { Clock } from '../../base/clock.ts'
import { OutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { httpRequest } from '../http-request.ts'
import { LOCAL_REGION, type StreamEvent, type StreamImage, type StreamRecord, streamRecord } from '../lambda-events.ts'
import { unshiftedNow } from '../shifted-date.ts'
import type { Source } from '../wait.ts'
import { type FilterPattern, matchesFilter } from './event-filter.ts'
import type { LocalFunction } from './function.ts'
import { createStreamLane, type StreamLane, type StreamSettings } from './stream-batches.ts'

/**
 * A function that is connected to a local DynamoDB stream, such as a running relay. `stop()` disconnects it, and waits
 * for its running invocations.
 * @opaque
 */
export type StreamSource = Source & { readonly function: LocalFunction<StreamEvent> }

type StreamSourceDependencies = {
  readonly clock: Clock
  readonly speed: number
  readonly streamArn: string
  readonly reader: StreamReader
  readonly function: LocalFunction<StreamEvent>
  readonly onActivity: () => void
}

const SHORTEST_POLL_MS = 2
const LONGEST_POLL_MS = 20

/**
 * After an empty stream read, pause four times as long as the read took, up to `LONGEST_PAUSE_MS`. A slow DynamoDB
 * emulator then spends only about a fifth of its time serving these polls.
 */
const PAUSE_PER_READ = 4
const LONGEST_PAUSE_MS = 200

/**
 * Emulates a Lambda event source mapping for a DynamoDB stream. It polls every 2 to 20 ms of real time, or less often
 * if the DynamoDB emulator responds slowly, which happens with long streams.
 */
export function createStreamSource(settings: StreamSettings, deps: StreamSourceDependencies): StreamSource {
  const { clock, reader, onActivity } = deps
  const { parallelization = 1, filter = [], faults = (records) => records } = settings
  const patterns = (Array.isArray(filter) ? filter : [filter]) as readonly FilterPattern[]

  const stopped = new AbortController()
  const lanes = Array.from({ length: parallelization }, () =>
    createStreamLane(settings, { ...deps, stopped: stopped.signal }),
  )
  let reads = 0
  let emptySince = 0
  let failure: unknown

  const readOnce = async (): Promise<number> => {
    const raw = await reader.read()
    const records = raw.map((record) => toLambda(record, deps)).filter((record) => matchesFilter(record, patterns))
    if (raw.length > 0) onActivity()
    for (const record of faults(records)) lanes[laneOf(record, lanes.length)]?.push(record)
    return raw.length
  }

  /**
   * Reads from the stream once, and returns the number of records. Returns undefined if the read failed, which the
   * polling loop then retries.
   */
  const tryRead = async (): Promise<number | undefined> => {
    try {
      const count = await readOnce()
      failure = undefined
      return count
    } catch (error) {
      failure = error
      return undefined
    }
  }

  const loop = async (): Promise<void> => {
    let pause = SHORTEST_POLL_MS
    while (!stopped.signal.aborted) {
      const began = reads
      reads += 1
      const asked = performance.now()
      const count = await tryRead()
      const took = performance.now() - asked

      if (count === 0) emptySince = began + 1
      pause = count ? SHORTEST_POLL_MS : Math.min(LONGEST_POLL_MS, pause + 1)
      const idlePause = Math.min(LONGEST_PAUSE_MS, PAUSE_PER_READ * took)
      await realSleep(count ? pause : Math.max(pause, idlePause))
    }
  }
  const finished = loop()

  return {
    function: deps.function,
    pending: () => {
      const waiting = lanes.reduce((sum, lane) => sum + lane.pending(), 0)
      const broken =
        failure === undefined
          ? []
          : [`the stream of ${deps.function.name}, because reading it fails: ${String(failure)}`]
      return waiting === 0 ? broken : [...broken, `${waiting} stream records for ${deps.function.name}`]
    },
    catchUp: async () => {
      // Wait until a read that starts after this point returns no records. That proves that all earlier records have
      // been read.
      const from = reads
      while (emptySince <= from && failure === undefined && !stopped.signal.aborted) await realSleep(1)
    },
    stop: async () => {
      stopped.abort(new Error('the source was stopped'))
      await finished
      await Promise.all(lanes.map((lane: StreamLane) => lane.stop()))
      await deps.function.stop()
    },
  }

  function realSleep(ms: number): Promise<void> {
    return clock.sleep(ms * deps.speed)
  }
}

/**
 * Assigns a record to one of the concurrent batch processors (lanes) by hashing its key, so that the records of one
 * item stay in order.
 */
function laneOf(record: StreamRecord, lanes: number): number {
  if (lanes === 1) return 0
  const keys = Object.entries(record.dynamodb.Keys).sort(([a], [b]) => (a < b ? -1 : 1))
  return createHash('md5').update(JSON.stringify(keys)).digest().readUInt32BE() % lanes
}

/**
 * Converts a record from the DynamoDB Streams API to Lambda's format, and translates its timestamp from the system
 * clock to the test kit's clock.
 *
 * The emulator rounds timestamps to whole seconds, and an accelerated test clock would multiply that error. So a record
 * that is less than two seconds old is treated as just created.
 */
function toLambda(raw: RawStreamRecord, { clock, speed, streamArn }: StreamSourceDependencies): StreamRecord {
  const { Keys, NewImage, OldImage, SequenceNumber, ApproximateCreationDateTime, StreamViewType } = raw.dynamodb
  const realAge = ApproximateCreationDateTime === undefined ? 0 : unshiftedNow() - ApproximateCreationDateTime * 1000
  const record = streamRecord({
    eventName: raw.eventName,
    keys: Keys,
    sequence: SequenceNumber,
    createdAt: clock.now() - (realAge < 2000 ? 0 : realAge * speed),
    streamArn,
    ...omitUndefined({ newImage: NewImage, oldImage: OldImage }),
    ttl: raw.userIdentity?.PrincipalId === 'dynamodb.amazonaws.com',
  })
  return StreamViewType === undefined ? record : { ...record, dynamodb: { ...record.dynamodb, StreamViewType } }
}

/** A record of the DynamoDB Streams API. */
export type RawStreamRecord = {
  readonly eventID: string
  readonly eventName: StreamRecord['eventName']
  readonly userIdentity?: { readonly Type: string; readonly PrincipalId: string }
  readonly dynamodb: {
    readonly ApproximateCreationDateTime?: number
    readonly Keys: StreamImage
    readonly NewImage?: StreamImage
    readonly OldImage?: StreamImage
    readonly SequenceNumber: string
    readonly SizeBytes?: number
    readonly StreamViewType?: StreamRecord['dynamodb']['StreamViewType']
  }
}

type StreamReader = {
  /**
   * Returns the new records in order, up to 1,000 per shard. If reading a shard fails, the next call resumes from the
   * same position.
   */
  readonly read: () => Promise<RawStreamRecord[]>
}

type StreamReaderOptions = {
  readonly endpoint: string
  readonly streamArn: string
  readonly startingPosition: 'TRIM_HORIZON' | 'LATEST'
}

type Description = { StreamDescription: { Shards?: { ShardId: string }[] } }

/**
 * Opens a reader for a DynamoDB stream, using plain HTTP calls to the Streams API. When a shard closes, the reader
 * looks for new shards and reads them from `TRIM_HORIZON`.
 */
export async function openStream({
  endpoint,
  streamArn,
  startingPosition,
}: StreamReaderOptions): Promise<StreamReader> {
  const iterators = new Map<string, string | undefined>()

  const findShards = async (position: string): Promise<void> => {
    const { StreamDescription } = await call<Description>(endpoint, 'DescribeStream', { StreamArn: streamArn })
    for (const { ShardId } of StreamDescription.Shards ?? []) {
      if (iterators.has(ShardId)) continue
      const request = { StreamArn: streamArn, ShardId, ShardIteratorType: position }
      const { ShardIterator } = await call<{ ShardIterator?: string }>(endpoint, 'GetShardIterator', request)
      iterators.set(ShardId, ShardIterator)
    }
  }
  await findShards(startingPosition)

  const readShard = async (shardId: string, iterator: string): Promise<RawStreamRecord[]> => {
    type Page = { Records?: RawStreamRecord[]; NextShardIterator?: string }
    const page = await call<Page>(endpoint, 'GetRecords', { ShardIterator: iterator, Limit: 1000 })
    iterators.set(shardId, page.NextShardIterator)
    return page.Records ?? []
  }

  return {
    read: async () => {
      const open = [...iterators].filter((entry): entry is [string, string] => entry[1] !== undefined)
      // Use `allSettled`, so that one failed shard does not throw away the records of the others. Their iterators have
      // already advanced, so those records could not be read again. The next call retries the failed shard.
      const pages = await Promise.allSettled(open.map(([shardId, iterator]) => readShard(shardId, iterator)))
      const records = pages.flatMap((page) => (page.status === 'fulfilled' ? page.value : []))
      const failed = pages.find((page) => page.status === 'rejected')
      if (failed !== undefined && records.length === 0) throw failed.reason

      const closed = open.some(([shardId]) => iterators.get(shardId) === undefined)
      if (records.length === 0 && (closed || open.length === 0)) await findShards('TRIM_HORIZON')
      return records
    },
  }
}

async function call<Answer>(endpoint: string, action: string, body: object): Promise<Answer> {
  const response = await httpRequest(endpoint, {
    method: 'POST',
    headers: {
      'content-type': 'application/x-amz-json-1.0',
      'x-amz-target': `DynamoDBStreams_20120810.${action}`,
      'x-amz-date': '20260101T000000Z',
      authorization: `AWS4-HMAC-SHA256 Credential=local/20260101/${LOCAL_REGION}/dynamodb/aws4_request, SignedHeaders=host, Signature=local`,
    },
    body: JSON.stringify(body),
  })
  const answer: unknown = JSON.parse(response.body)
  if (response.ok) return answer as Answer

  const { __type = 'Error', message = '' } = answer as { __type?: string; message?: string }
  throw new OutboxError(
    'UNAVAILABLE',
    `Reading the stream at ${endpoint} failed: ${action} returned ${__type} (${message}).`,
    {
      details: { reason: __type },
    },
  )
}
