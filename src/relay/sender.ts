import { jitter } from '../base/backoff.ts'
import { type Clock, nextImmediate } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import type { OutgoingMessage, Publisher, PublishOutcome } from './destinations.ts'

/**
 * How many requests to one destination run at once. Each can have 1 MiB, and the SDK copies it. All of them need far
 * less than 256 MB.
 */
const CONCURRENT_REQUESTS = 10
/** How often a message is tried. After that, its row stays pending. */
const SEND_TRIES = 3

/** `unsent`: not sent, because the time is up, the row was read too long ago, or the destination is paused. */
type SendOutcome = PublishOutcome | { readonly status: 'unsent'; readonly reason: 'time' | 'stale' | 'paused' }

/** Sends to one destination during one run. */
export type Sender = {
  readonly name: string
  /** Sends a message. Never throws. From `notAfter` on (ms), it is not sent, because its row was read too long ago. */
  readonly send: (message: OutgoingMessage, notAfter: number) => Promise<SendOutcome>
  /** True while nothing is sent, because the destination did not answer. */
  readonly paused: () => boolean
  /** Whether any request was sent to it. */
  readonly tried: () => boolean
  /** Whether it has accepted or refused any message. */
  readonly answered: () => boolean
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
  readonly settle: (outcome: SendOutcome) => void
  /** How often it has failed, and why it failed the last time. */
  readonly failures: number
  readonly reason?: string
}

/**
 * Collects the messages of one iteration of the event loop, and sends them in few full requests. This needs no timer: lanes
 * that get their answers together also send their next messages together. Each group has only one message on the way.
 */
export function createSender({ publisher, pause, clock, budget, telemetry, logger }: SenderOptions): Sender {
  /** Groups with a message that is on the way, or that waits for its next try. */
  const busy = new Set<string>()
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
    const end = pause.paused() ? 'paused' : budget.over() ? 'time' : undefined
    // This runs again after the next answer.
    if (end === undefined && room <= 0) return
    const now = clock.now()
    const sendable: QueuedMessage[] = []
    for (const entry of ready) {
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
    pause.note({ ids: entries.map(({ message }) => message.deduplicationId), outcomes, begun })
    const failed: QueuedMessage[] = []
    for (const [n, entry] of entries.entries()) {
      const outcome = outcomes[n] as PublishOutcome
      if (outcome.status === 'failed') {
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
    send: (message, notAfter) =>
      new Promise((settle) => {
        const { groupId } = message
        ready.push({ message, notAfter, settle, groupId, bytes: sizeOf(publisher, message), failures: 0 })
        schedule()
      }),
  }
}

/**
 * Users can write their own publishers, which may return anything. A message of unknown size is sent alone, like a
 * large one.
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
 * Packs entries into few full requests, in order.
 *
 * All requests together contain at most one entry of each group. It is always the first one of the group. They contain
 * none of a `busy` group. So an entry is never accepted while an earlier one of its group is refused.
 *
 * An entry larger than `maxBytes` is sent alone, and the destination decides about it. `rest` contains the entries that
 * have to wait, in their old order.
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
 * A destination is paused after this many requests in a row without an answer, if they contained at least as many
 * different messages.
 */
const PAUSE_AFTER = 3
const PAUSE_MS = 30_000

/**
 * Stops sending to a destination that does not answer. It is kept between invocations. Otherwise each batch of a shard
 * would wait until the requests to this destination time out.
 */
export type DestinationPause = {
  /** Records the outcomes of one request, which started at `begun` (ms). */
  readonly note: (request: {
    readonly ids: readonly string[]
    readonly outcomes: readonly PublishOutcome[]
    readonly begun: number
  }) => void
  /** True while nothing is sent. */
  readonly paused: () => boolean
  /** True from a pause until the next answer: only one request at a time is sent. */
  readonly onTrial: () => boolean
  /** Ends the pause. One request at a time is sent until the destination answers. */
  readonly lift: () => void
}

/** One message that keeps failing does not pause its destination. */
export function createPause({ now }: Pick<Clock, 'now'>): DestinationPause {
  const silent = new Set<string>()
  let silentRequests = 0
  let lastAnswer = 0
  /** When the pause ends, in ms. 0 while the destination answers. */
  let until = 0
  return {
    paused: () => until > now(),
    onTrial: () => until > 0,
    lift: () => {
      until = Math.min(until, now())
    },
    note: ({ ids, outcomes, begun }) => {
      if (outcomes.some(({ status }) => status !== 'failed')) {
        lastAnswer = now()
        until = 0
        silentRequests = 0
        silent.clear()
        return
      }
      const timedOut = outcomes.every((outcome) => 'reason' in outcome && outcome.reason === TIMEOUT)
      // It has accepted others in the meantime, so it only throttles.
      if (!timedOut && lastAnswer > begun) return
      silentRequests += 1
      for (const id of ids) if (silent.size < PAUSE_AFTER) silent.add(id)
      // The first timeout may only be a lost connection. Each later one delays the whole batch.
      const hangs = timedOut && silentRequests > 1 && lastAnswer < begun
      const isDown = silentRequests >= PAUSE_AFTER && silent.size >= PAUSE_AFTER
      // A trial that hangs is part of the next pause. So the trials are 30 seconds apart, however the destination fails.
      if (until > 0) until = Math.max(until, begun + PAUSE_MS)
      else if (hangs || isDown) until = now() + PAUSE_MS
    },
  }
}

/** The name of the error that `TimeBudget` throws after a timeout. */
const TIMEOUT = 'TimeoutError'
