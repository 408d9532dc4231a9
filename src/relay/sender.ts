import { jitter } from '../base/backoff.ts'
import { type Clock, nextImmediate } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import type { OutgoingMessage, Publisher, PublishOutcome } from './destinations.ts'

/**
 * The maximum number of concurrent requests to one destination. At up to 1 MiB each, plus the SDK's copies, they stay
 * far below the function's memory, which is 512 MB by default.
 */
const CONCURRENT_REQUESTS = 10
/** The maximum number of attempts to send a message. After that, its row stays pending. */
const SEND_TRIES = 3

/**
 * The outcome of sending a message. `unsent` means that the sender dropped it from its queue: the deadline has passed
 * (`time`), its row was read too long ago (`stale`), or the destination's circuit breaker is open (`paused`).
 */
type SendOutcome = PublishOutcome | { readonly status: 'unsent'; readonly reason: 'time' | 'stale' | 'paused' }

/** Sends messages to one destination during one invocation. */
export type Sender = {
  readonly name: string
  /**
   * Sends a message. Never throws. A message that is still queued after `notAfter` (epoch milliseconds) is not sent.
   * Its outbox row was read too long ago, and another process may have sent it since. `eventClass` comes from
   * `classOf`, and tells the circuit breaker which messages are alike.
   */
  readonly send: (message: OutgoingMessage, notAfter: number, eventClass?: string) => Promise<SendOutcome>
  /** True while the destination's circuit breaker is open. */
  readonly paused: () => boolean
  /** Whether any request has been sent to the destination in this invocation. */
  readonly tried: () => boolean
  /**
   * Whether the destination has accepted or permanently rejected any message in this invocation, which shows that it is
   * reachable.
   */
  readonly answered: () => boolean
  /** The reasons for which messages have failed in this invocation. */
  readonly failures: ReadonlySet<string>
}

type SenderOptions = {
  readonly publisher: Publisher
  readonly pause: DestinationPause
  readonly clock: Clock
  readonly budget: TimeBudget
  readonly telemetry: Telemetry
  readonly logger: Logger
}

type QueuedMessage = Packable & {
  readonly message: OutgoingMessage
  readonly notAfter: number
  readonly eventClass: string
  readonly settle: (outcome: SendOutcome) => void
  /** The number of failed attempts to send this message. `reason` is the cause of the latest failure. */
  readonly failures: number
  readonly reason?: string
}

/**
 * Creates a sender that batches the messages of one event loop iteration into as few requests as possible. Each group
 * has at most one message in flight.
 *
 * No batching timer is needed: groups that shared a request get their responses together, so they also queue their next
 * messages together.
 */
export function createSender({ publisher, pause, clock, budget, telemetry, logger }: SenderOptions): Sender {
  /** The groups that have a message in flight, or waiting for a retry. */
  const busy = new Set<string>()
  const failures = new Set<string>()
  let ready: QueuedMessage[] = []
  let inFlight = 0
  let scheduled = false
  let tried = false
  let answered = false

  const schedule = (): void => {
    if (!scheduled) void nextImmediate().then(flush)
    scheduled = true
  }
  const flush = (): void => {
    scheduled = false
    const room = (pause.onTrial() ? 1 : CONCURRENT_REQUESTS) - inFlight
    const isOver = budget.over()
    const isPaused = pause.paused()
    // The maximum number of requests is already in flight. `flush` runs again when the next response arrives.
    if (room <= 0 && !isPaused && !isOver) return
    const now = clock.now()
    const sendable: QueuedMessage[] = []
    for (const entry of ready) {
      const end = isPaused && pause.paused(entry.eventClass) ? 'paused' : isOver ? 'time' : undefined
      const reason = end ?? (now > entry.notAfter ? 'stale' : undefined)
      if (reason === undefined) sendable.push(entry)
      else entry.settle({ status: 'unsent', reason })
    }
    const { maxEntries, maxBytes } = publisher
    const { requests, rest } = planRequests(sendable, { maxEntries, maxBytes, maxRequests: room }, busy)
    ready = rest
    for (const entries of requests) void request(entries)
  }
  const request = async (entries: readonly QueuedMessage[]): Promise<void> => {
    inFlight += 1
    tried = true
    for (const { groupId } of entries) busy.add(groupId)
    const begun = clock.now()
    const outcomes = await publishAll(publisher, budget, entries)
    inFlight -= 1
    const wasPaused = pause.paused()
    const ids = entries.map(({ message }) => message.deduplicationId)
    pause.note({ ids, classes: entries.map(({ eventClass }) => eventClass), outcomes, begun })
    const failed: QueuedMessage[] = []
    for (const [n, entry] of entries.entries()) {
      const outcome = outcomes[n] as PublishOutcome
      if (outcome.status === 'failed') {
        failures.add(outcome.reason)
        failed.push({ ...entry, failures: entry.failures + 1, reason: outcome.reason })
        continue
      }
      answered = true
      telemetry.count(outcome.status === 'accepted' ? 'sent' : 'refused')
      busy.delete(entry.groupId)
      entry.settle(outcome)
    }
    if (pause.paused() && !wasPaused) {
      logger.warn('destination does not answer: paused for 30 seconds', {
        destination: publisher.name,
        reason: failed[0]?.reason,
      })
    }
    if (failed.length > 0) void retry(failed)
    schedule()
  }
  const retry = async (failed: readonly QueuedMessage[]): Promise<void> => {
    const again = pause.paused() ? [] : failed.filter(({ failures }) => failures < SEND_TRIES)
    giveUp(failed.filter((entry) => !again.includes(entry)))
    if (again.length === 0) return
    const tries = Math.max(...again.map(({ failures }) => failures))
    await clock.sleep(jitter(tries, clock.random, { firstMs: 200, capMs: 2000 }))
    for (const { groupId } of again) busy.delete(groupId)
    ready.unshift(...again)
    schedule()
  }
  const giveUp = (failed: readonly QueuedMessage[]): void => {
    if (failed.length === 0) return
    telemetry.count('sendFailed', failed.length)
    const reasons = [...new Set(failed.map(({ reason }) => reason))]
    logger.warn('destination did not accept events', { destination: publisher.name, entries: failed.length, reasons })
    for (const { groupId, settle, reason = '' } of failed) {
      busy.delete(groupId)
      settle({ status: 'failed', reason })
    }
  }
  return {
    name: publisher.name,
    paused: pause.paused,
    tried: () => tried,
    answered: () => answered,
    failures,
    send: (message, notAfter, eventClass = '') =>
      new Promise((settle) => {
        const { groupId } = message
        ready.push({ message, notAfter, eventClass, settle, groupId, bytes: sizeOf(publisher, message), failures: 0 })
        schedule()
      }),
  }
}

/**
 * Returns a message's size, guarding against a custom publisher whose `sizeOf` throws or returns an invalid value. The
 * size is then Infinity, so that the message gets a request of its own.
 */
function sizeOf(publisher: Publisher, message: OutgoingMessage): number {
  try {
    const bytes: unknown = publisher.sizeOf(message)
    return typeof bytes === 'number' && bytes >= 0 ? bytes : Number.POSITIVE_INFINITY
  } catch {
    return Number.POSITIVE_INFINITY
  }
}

/**
 * Returns one outcome for each message. If the publisher throws, or an outcome is missing or unclear, that counts as a
 * failure.
 */
async function publishAll(
  publisher: Publisher,
  budget: TimeBudget,
  entries: readonly QueuedMessage[],
): Promise<readonly PublishOutcome[]> {
  const messages = entries.map(({ message }) => message)
  try {
    const outcomes = await budget.call((signal) => publisher.publish(messages, signal))
    return entries.map((_, n): PublishOutcome => {
      const outcome: { readonly status?: unknown; readonly reason?: unknown } = outcomes[n] ?? {}
      if (outcome.status === 'accepted') return { status: 'accepted' }
      const reason = typeof outcome.reason === 'string' ? outcome.reason : 'the destination returned no outcome'
      return { status: outcome.status === 'refused' ? 'refused' : 'failed', reason }
    })
  } catch (error) {
    return entries.map(() => ({ status: 'failed', reason: errorName(error) }))
  }
}

/** What `planRequests` needs to know: the group of a message, and its size in bytes as the destination counts it. */
type Packable = { readonly groupId: string; readonly bytes: number }

type RequestLimits = { readonly maxEntries: number; readonly maxBytes: number; readonly maxRequests?: number }

/**
 * Packs entries into as few requests as possible, in order.
 *
 * Only the first entry of each group is included, and no entry of a `busy` group. This ensures that an entry cannot
 * overtake an earlier entry of its group that fails.
 *
 * An entry larger than `maxBytes` gets a request of its own, and the destination decides whether to accept it. `rest`
 * contains the entries that have to wait, in their original order.
 */
export function planRequests<Entry extends Packable>(
  entries: readonly Entry[],
  { maxEntries, maxBytes, maxRequests = Number.POSITIVE_INFINITY }: RequestLimits,
  busy: ReadonlySet<string> = new Set(),
): { readonly requests: readonly (readonly Entry[])[]; readonly rest: Entry[] } {
  const taken = new Set(busy)
  const requests: Entry[][] = []
  const rest: Entry[] = []
  let open: Entry[] = []
  let bytes = 0
  for (const [index, entry] of entries.entries()) {
    if (taken.has(entry.groupId)) {
      rest.push(entry)
      continue
    }
    if (open.length === 0 || open.length >= maxEntries || bytes + entry.bytes > maxBytes) {
      if (requests.length >= maxRequests) return { requests, rest: [...rest, ...entries.slice(index)] }
      open = []
      bytes = 0
      requests.push(open)
    }
    taken.add(entry.groupId)
    open.push(entry)
    bytes += entry.bytes
  }
  return { requests, rest }
}

/**
 * A destination's circuit breaker opens after this many failed requests in a row. The failures must also involve this
 * many different messages, so that retrying one bad message cannot open it.
 */
const PAUSE_AFTER = 3
const PAUSE_MS = 30_000
/** Once this many classes of events have failed, an open circuit breaker stops all others too. */
const MAX_FAILING_CLASSES = 100

/**
 * A circuit breaker for one destination. Its state persists across invocations, because otherwise every stream batch
 * would have to wait for its requests to an unresponsive destination to time out.
 *
 * A destination can fail for some events only, such as a type that a bus denies. So an open breaker stops only the
 * classes of events that have failed in the last 30 seconds, and lets any other class probe. After a timeout, it stops
 * all classes, because each probe would delay a batch.
 */
export type DestinationPause = {
  /** Records the outcomes of one request. `begun` is when the request started, in epoch milliseconds. */
  readonly note: (request: {
    readonly ids: readonly string[]
    readonly classes?: readonly string[]
    readonly outcomes: readonly PublishOutcome[]
    readonly begun: number
  }) => void
  /** True while the circuit breaker is open. With `eventClass`, true only if the breaker stops that class. */
  readonly paused: (eventClass?: string) => boolean
  /**
   * True while the circuit breaker is open or half-open, that is, until the destination responds again. While it is
   * half-open, the sender makes only one request at a time.
   */
  readonly onTrial: () => boolean
  /** Makes the circuit breaker half-open early: one request at a time is sent until the destination responds. */
  readonly lift: () => void
}

/**
 * Creates a destination's circuit breaker. Repeated errors for a single message do not open it, but repeated timeouts
 * do.
 */
export function createPause({ now }: Pick<Clock, 'now'>): DestinationPause {
  const silent = new Set<string>()
  let silentRequests = 0
  let lastAnswer = 0
  /** Until when the circuit breaker is open, in epoch milliseconds. 0 while the destination is healthy. */
  let until = 0
  /** Until when an open breaker stops each class that has failed, and until when it stops all classes. */
  const failing = new Map<string, number>()
  let allFailUntil = 0
  const stops = (eventClass: string): boolean => Math.max(allFailUntil, failing.get(eventClass) ?? 0) > now()
  const noteFailing = (classes: readonly string[], timedOut: boolean): void => {
    for (const [eventClass, end] of failing) if (end <= now()) failing.delete(eventClass)
    if (timedOut || failing.size >= MAX_FAILING_CLASSES) allFailUntil = now() + PAUSE_MS
    else for (const eventClass of classes) failing.set(eventClass, now() + PAUSE_MS)
  }
  return {
    paused: (eventClass) => until > now() && (eventClass === undefined || stops(eventClass)),
    onTrial: () => until > 0,
    lift: () => {
      until = Math.min(until, now())
    },
    note: ({ ids, classes = [], outcomes, begun }) => {
      if (outcomes.some(({ status }) => status !== 'failed')) {
        lastAnswer = now()
        until = 0
        silentRequests = 0
        silent.clear()
        failing.clear()
        allFailUntil = 0
        return
      }
      const timedOut = outcomes.every((outcome) => 'reason' in outcome && outcome.reason === TIMEOUT)
      // Do not count this error towards opening the circuit breaker if another request has succeeded meanwhile: the
      // destination is probably just throttling. A timeout always counts.
      if (!timedOut && lastAnswer > begun) return
      noteFailing(classes, timedOut)
      silentRequests += 1
      for (const id of ids) if (silent.size < PAUSE_AFTER) silent.add(id)
      // A single timeout may just be a dropped connection. The destination counts as hanging if a timeout follows
      // another failure, and no request has succeeded meanwhile. The circuit breaker then opens without waiting for a
      // third failure, because each timeout delays the whole batch.
      const hangs = timedOut && silentRequests > 1 && lastAnswer < begun
      const isDown = silentRequests >= PAUSE_AFTER && silent.size >= PAUSE_AFTER
      // A probe is the test request that a half-open circuit breaker lets through. If it fails, reopen the breaker for
      // 30 seconds from when the probe started. Probes are then 30 seconds apart, whether they fail fast or time out.
      if (until > 0) until = Math.max(until, begun + PAUSE_MS)
      else if (hangs || isDown) until = now() + PAUSE_MS
    },
  }
}

/** The name of the error that `TimeBudget` throws after a timeout. */
const TIMEOUT = 'TimeoutError'
