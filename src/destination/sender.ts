import { jitter } from '../base/backoff.ts'
import { type Clock, nextImmediate } from '../base/clock.ts'
import { redactUrls } from '../base/credentials.ts'
import { errorName } from '../base/errors.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import { type Breaker, TIMEOUT } from './breaker.ts'
import type { OutgoingMessage, Publisher, PublishOutcome } from './destinations.ts'
import type { Fault } from './fault-history.ts'

/** What one invocation knows about a destination. */
export type DestinationFacts = {
  readonly isQueue: boolean
  readonly hasAnswered: boolean
  /** The reasons for which its messages have failed in this invocation. */
  readonly failures: readonly string[]
  /** Whether its breaker is open or half-open. */
  readonly isTripped: boolean
  readonly fault: Fault
}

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
  /** From now on, tries each message only once while the destination keeps failing. */
  readonly giveUpEarly: () => void
  /**
   * Whether the destination has accepted or permanently rejected any message in this invocation, which shows that it is
   * reachable.
   */
  readonly answered: () => boolean
  /** The reasons for which messages have failed in this invocation. */
  readonly failures: ReadonlySet<string>
  readonly facts: () => DestinationFacts
}

type SenderOptions = {
  readonly publisher: Publisher
  readonly breaker: Breaker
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
export function createSender({ publisher, breaker, clock, budget, telemetry, logger }: SenderOptions): Sender {
  /** The groups that have a message in flight, or waiting for a retry. */
  const busy = new Set<string>()
  const failures = new Set<string>()
  let ready: QueuedMessage[] = []
  let inFlight = 0
  let scheduled = false
  let answered = false
  let givesUpEarly = false

  const schedule = (): void => {
    if (!scheduled) void nextImmediate().then(flush)
    scheduled = true
  }

  const flush = (): void => {
    scheduled = false
    const room = (breaker.state() === 'closed' ? CONCURRENT_REQUESTS : 1) - inFlight
    const isOver = budget.over()
    const isPaused = breaker.stops()
    // The maximum number of requests is already in flight. `flush` runs again when the next response arrives.
    if (room <= 0 && !isPaused && !isOver) return

    const now = clock.now()
    const sendable: QueuedMessage[] = []
    for (const entry of ready) {
      if (isPaused && breaker.stops(entry.eventClass)) entry.settle({ status: 'unsent', reason: 'paused' })
      else if (isOver) entry.settle({ status: 'unsent', reason: 'time' })
      else if (now > entry.notAfter) entry.settle({ status: 'unsent', reason: 'stale' })
      else sendable.push(entry)
    }

    const { maxEntries, maxBytes } = publisher
    const { requests, rest } = planRequests(sendable, { maxEntries, maxBytes, maxRequests: room }, busy)
    ready = rest
    for (const entries of requests) void request(entries)
  }

  const request = async (entries: readonly QueuedMessage[]): Promise<void> => {
    inFlight += 1
    for (const { groupId } of entries) busy.add(groupId)
    const begun = clock.now()
    const outcomes = await publishAll(publisher, budget, entries)
    inFlight -= 1

    const wasPaused = breaker.stops()
    const ids = entries.map(({ message }) => message.deduplicationId)
    breaker.note({ ids, classes: entries.map(({ eventClass }) => eventClass), outcomes, begun })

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

    if (breaker.stops() && !wasPaused) logPause(failed[0]?.reason)
    if (failed.length > 0) void retry(failed)
    schedule()
  }

  const logPause = (reason: string | undefined): void => {
    const fields = { destination: publisher.name, reason }
    if (reason === TIMEOUT) logger.warn('destination does not answer: paused for 30 seconds', fields)
    else logger.warn('destination keeps failing: paused', { ...fields, seconds: breaker.pauseMs() / 1000 })
  }

  const retry = async (failed: readonly QueuedMessage[]): Promise<void> => {
    const isFutile = breaker.stops() || (givesUpEarly && breaker.keepsFailing())
    const again = isFutile ? [] : failed.filter(({ failures }) => failures < SEND_TRIES)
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
    paused: breaker.stops,
    giveUpEarly: () => {
      givesUpEarly = true
    },
    answered: () => answered,
    failures,
    facts: () => ({
      isQueue: publisher.queueUrl !== undefined,
      hasAnswered: answered,
      failures: [...failures],
      isTripped: breaker.state() !== 'closed',
      fault: breaker.fault(),
    }),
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
      const reason =
        typeof outcome.reason === 'string' ? redactUrls(outcome.reason) : 'the destination returned no outcome'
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
