import type { Clock } from '../../base/clock.ts'
import type { StreamEvent, StreamRecord } from '../lambda-events.ts'
import type { FilterPattern } from './event-filter.ts'
import type { InvokeOutcome, LocalFunction } from './function.ts'

/**
 * The settings of an event source mapping for a stream, such as `batchSize`, `maxRetries` and `bisect`. The defaults
 * are those of Lambda. With `faults`, a test can drop, repeat or shuffle records.
 * @opaque
 *
 * @example
 * import type { StreamSettings } from 'dynamodb-outbox/testing'
 *
 * // Delivers each record twice. Pass it to `aws.startRelay({ queue, mapping })`.
 * export const mapping: StreamSettings = { faults: (records) => [...records, ...records] }
 */
export type StreamSettings = {
  /** The maximum number of records per invocation, 1–10,000. Default: 100. */
  readonly batchSize?: number
  /** How long to collect records for a batch, in milliseconds on the test kit's clock. Default: 0. */
  readonly windowMs?: number
  /** Records that match no pattern are ignored. Default: no filter. */
  readonly filter?: FilterPattern | readonly FilterPattern[]
  /** How many batches can run at the same time, 1–10. Records of one item stay in order. Default: 1. */
  readonly parallelization?: number
  /** After this many retries, the records of a failed batch are discarded. −1: no limit. Default: −1. */
  readonly maxRetries?: number
  /**
   * The maximum record age, in milliseconds on the test kit's clock. Older records are discarded. Default: no limit.
   */
  readonly maxAgeMs?: number
  /** Whether a failed batch is split into halves. Default: false. */
  readonly bisect?: boolean
  /**
   * Enables partial batch responses: a retry starts at the earliest record that the function lists in
   * `batchItemFailures`. Default: false.
   */
  readonly reportBatchItemFailures?: boolean
  /** Default: TRIM_HORIZON. */
  readonly startingPosition?: 'TRIM_HORIZON' | 'LATEST'
  /**
   * Called with the records that are discarded after `maxRetries` or `maxAgeMs`, like a Lambda on-failure destination.
   */
  readonly onFailure?: (discarded: DiscardedRecords) => void
  /**
   * Injects faults: receives the records read from the stream, and returns the records to deliver. Use it to drop,
   * repeat or shuffle records.
   */
  readonly faults?: (records: StreamRecord[]) => StreamRecord[]
}

export type DiscardedRecords = {
  readonly condition: 'RetryAttemptsExhausted' | 'MaximumRecordAgeExceeded'
  readonly records: readonly StreamRecord[]
}

/**
 * Passes stream records to a function, one batch at a time. With a parallelization factor of N, there are N such lanes.
 */
export type StreamLane = {
  readonly push: (record: StreamRecord) => void
  /** Returns how many records are queued or still being processed. */
  readonly pending: () => number
  readonly stop: () => Promise<void>
}

type LaneDependencies = {
  readonly clock: Clock
  readonly function: LocalFunction<StreamEvent>
  readonly onActivity: () => void
  readonly stopped: AbortSignal
}

/** Lambda's limit for the event of one invocation. */
const MAX_PAYLOAD_BYTES = 6 * 1_048_576
const FIRST_RETRY_MS = 100
const LONGEST_RETRY_MS = 30_000

/**
 * Passes stream records to the function one batch at a time. The next batch starts once the current batch has succeeded
 * or been discarded. Retries use exponential backoff, from 100 ms to 30 s on the test kit's clock. Throttled
 * invocations do not count toward `maxRetries`.
 */
export function createStreamLane(
  settings: StreamSettings,
  { clock, function: target, onActivity, stopped }: LaneDependencies,
): StreamLane {
  const { batchSize = 100, windowMs = 0, maxRetries = -1, maxAgeMs = Number.POSITIVE_INFINITY } = settings
  const { bisect = false, reportBatchItemFailures = false, onFailure = () => {} } = settings
  const waiting: StreamRecord[] = []
  let inFlight = 0
  let running: Promise<void> | undefined

  const judge = (records: readonly StreamRecord[], outcome: InvokeOutcome): StreamVerdict | 'throttled' => {
    if (outcome.status === 'throttled') return 'throttled'
    if (outcome.status !== 'ok') return { status: 'failure' }
    return reportBatchItemFailures ? judgeStreamResponse(records, outcome.response) : { status: 'success' }
  }

  const dropExpired = (attempt: BatchTry): BatchTry => {
    const isFresh = ({ dynamodb }: StreamRecord): boolean =>
      clock.now() - dynamodb.ApproximateCreationDateTime * 1000 <= maxAgeMs
    const fresh = attempt.records.filter(isFresh)
    if (fresh.length === attempt.records.length) return attempt

    const records = attempt.records.filter((record) => !isFresh(record))
    onFailure({ condition: 'MaximumRecordAgeExceeded', records })
    return { records: fresh, retries: attempt.retries }
  }

  const pause = (tries: number): Promise<void> =>
    clock.sleep(Math.min(LONGEST_RETRY_MS, FIRST_RETRY_MS * 2 ** tries), stopped).catch(() => {})

  /**
   * Invokes the function once for a batch. Returns the batches to try next: a retry, the two halves of a bisected
   * batch, or none.
   */
  const attemptOnce = async (given: BatchTry): Promise<readonly BatchTry[]> => {
    const attempt = dropExpired(given)
    if (attempt.records.length === 0) return []

    const outcome = await target.invoke({ Records: [...attempt.records] })
    onActivity()
    const verdict = judge(attempt.records, outcome)
    if (verdict === 'throttled') {
      await pause(0)
      return [attempt]
    }

    const next = nextStep(attempt, verdict, { maxRetries, bisect })
    if (next.step === 'done') return []
    if (next.step === 'discard') {
      onFailure({ condition: 'RetryAttemptsExhausted', records: next.records })
      return []
    }
    if (!next.split) await pause(attempt.retries)
    return next.attempts
  }

  const runBatch = async (records: readonly StreamRecord[]): Promise<void> => {
    let attempts: readonly BatchTry[] = [{ records, retries: 0 }]
    while (attempts.length > 0 && !stopped.aborted) {
      const [first, ...later] = attempts as readonly [BatchTry, ...BatchTry[]]
      attempts = [...(await attemptOnce(first)), ...later]
      inFlight = attempts.reduce((sum, attempt) => sum + attempt.records.length, 0)
    }
    inFlight = 0
  }

  const drain = async (): Promise<void> => {
    // Yield for one microtask, so that records that are pushed synchronously end up in the same batch.
    await null
    while (waiting.length > 0 && !stopped.aborted) {
      if (windowMs > 0 && waiting.length < batchSize) await clock.sleep(windowMs, stopped).catch(() => {})
      const batch = takeBatch(waiting, batchSize)
      inFlight = batch.length
      await runBatch(batch)
    }
    running = undefined
  }

  return {
    push: (record) => {
      waiting.push(record)
      running ??= drain()
    },
    pending: () => waiting.length + inFlight,
    stop: async () => {
      await running
    },
  }
}

/** Removes the next batch: at most `size` records and 6 MB, but at least one record. */
function takeBatch(waiting: StreamRecord[], size: number): StreamRecord[] {
  let bytes = 0
  let count = 0
  for (const record of waiting) {
    bytes += Buffer.byteLength(JSON.stringify(record))
    if (count === size || (count > 0 && bytes > MAX_PAYLOAD_BYTES)) break
    count += 1
  }
  return waiting.splice(0, count)
}

/** What the response of a function means for a batch of stream records. */
type StreamVerdict =
  | { readonly status: 'success' }
  | { readonly status: 'failure' }
  /** All records from this sequence number on are retried, even if some of them succeeded. */
  | { readonly status: 'partial'; readonly from: bigint }

/**
 * Interprets a partial batch response as Lambda does for streams: processing resumes at the lowest failed sequence
 * number. An invalid or unknown `itemIdentifier` fails the whole batch. An empty response or failure list means
 * success.
 */
export function judgeStreamResponse(batch: readonly StreamRecord[], response: unknown): StreamVerdict {
  const items = failureItems(response)
  if (items === undefined) return { status: 'failure' }
  if (items.length === 0) return { status: 'success' }

  const known = new Set(batch.map((record) => record.dynamodb.SequenceNumber))
  if (!items.every((item) => known.has(item))) return { status: 'failure' }
  const [from = 0n] = items.map(BigInt).sort((a, b) => (a < b ? -1 : 1))
  return { status: 'partial', from }
}

/**
 * Returns the `itemIdentifier` values in a partial batch response, for a stream or a queue. Returns undefined if the
 * response is invalid.
 */
export function failureItems(response: unknown): string[] | undefined {
  if (response === undefined || response === null || response === '') return []
  if (typeof response !== 'object') return undefined

  const { batchItemFailures: items } = response as { batchItemFailures?: unknown }
  if (items === undefined || items === null) return []
  if (!Array.isArray(items)) return undefined

  const identifiers = items.map((item: unknown) => (item as { itemIdentifier?: unknown } | null)?.itemIdentifier)
  return identifiers.every((identifier) => typeof identifier === 'string' && identifier !== '')
    ? (identifiers as string[])
    : undefined
}

function recordsFrom(batch: readonly StreamRecord[], from: bigint): StreamRecord[] {
  return batch.filter((record) => BigInt(record.dynamodb.SequenceNumber) >= from)
}

type BatchTry = { readonly records: readonly StreamRecord[]; readonly retries: number }

type RetryRules = {
  /** How often a failed batch is retried before its records are discarded. −1 means no limit. */
  readonly maxRetries: number
  readonly bisect: boolean
}

type NextStep =
  | { readonly step: 'done' }
  /**
   * Retry the batches in `attempts`, in order. If `split` is true, the batch was split and is retried immediately.
   * Otherwise back off first.
   */
  | { readonly step: 'retry'; readonly attempts: readonly BatchTry[]; readonly split: boolean }
  | { readonly step: 'discard'; readonly records: readonly StreamRecord[] }

/**
 * Decides whether a stream batch is done, retried or discarded. A partially failed batch resumes at its first failed
 * record. With `bisect`, a completely failed batch is split in half, and any retry that makes the batch smaller does
 * not count toward `maxRetries`.
 *
 * AWS does not document whether the smaller batch inherits the retries already used, or starts from zero. This
 * emulation assumes the stricter behavior, and lets it inherit them.
 */
export function nextStep(attempt: BatchTry, verdict: StreamVerdict, { maxRetries, bisect }: RetryRules): NextStep {
  const { records, retries } = attempt
  if (verdict.status === 'success') return { step: 'done' }

  if (verdict.status === 'failure' && bisect && records.length > 1) {
    const middle = Math.ceil(records.length / 2)
    const attempts = [records.slice(0, middle), records.slice(middle)].map((half) => ({ records: half, retries }))
    return { step: 'retry', attempts, split: true }
  }

  const rest = verdict.status === 'partial' ? recordsFrom(records, verdict.from) : records
  if (bisect && rest.length < records.length)
    return { step: 'retry', attempts: [{ records: rest, retries }], split: true }
  if (maxRetries >= 0 && retries >= maxRetries) return { step: 'discard', records: rest }
  return { step: 'retry', attempts: [{ records: rest, retries: retries + 1 }], split: false }
}
