import { isDeepStrictEqual } from 'node:util'
import { type Backoff, DEFAULT_BACKOFF } from '../base/backoff.ts'
import { omitUndefined } from '../base/options.ts'
import type { MetricKey } from '../base/telemetry.ts'
import type { DecodedBody, Rerun } from '../event/codec.ts'
import type { Event } from '../event/event.ts'
import type { Rate } from '../ledger/ledger-row.ts'
import { roundFrom } from '../old-formats/hashed-id.ts'
import { checkResult } from './check-result.ts'
import type { Envelope } from './envelope.ts'
import type { Handler, HandlerContext } from './handler.ts'
import { describeRunning } from './manifest.ts'
import { rateNamed } from './rate-limit-option.ts'
import type { Registry } from './registry.ts'

/** What to do with one event, under one name in the ledger. */
export type Job = {
  /** `consumer/handler`, the row's sort key. */
  readonly name: string
  readonly maxAttempts: number
  readonly backoff: Backoff
  /** After a dead letter, the later events of its group are parked. */
  readonly holds?: boolean
  /** The version of the consumer, for a new ledger row. */
  readonly version?: string
  /** The round in which a consumer runs it, if that is not the round of its message. */
  readonly round?: number
  /** Only if it gives its event up: why. */
  readonly reason?: string
} & (
  | {
      readonly kind: 'run'
      readonly run: (context: HandlerContext) => Promise<unknown>
      /** An event that is deeper in its chain becomes a dead letter. */
      readonly maxDepth?: number | undefined
      readonly timeoutSeconds?: number | undefined
      readonly rate?: Rate | undefined
      /** Calls the `key` of the rate limit with the event. */
      readonly rateKey?: () => unknown
      /** Calls the option `when` with a copy of the event. */
      readonly when?: (() => unknown) | undefined
    }
  /** The user of a claimer handles the event. */
  | { readonly kind: 'own-loop' }
  /** The event becomes a dead letter. `early`: even if it is not due, or its handler is paused. */
  | { readonly kind: 'give-up'; readonly early?: true }
  /** The same, but a deployment may still bring the handler. `metric` is counted if it does not. */
  | { readonly kind: 'no-handler'; readonly metric: MetricKey }
)

export type HandlerJob = Extract<Job, { kind: 'run' }>

/**
 * How long an event waits for a missing handler, in ms. During a deployment, the new code may write an event before the
 * consumer has the new handler.
 */
export const HANDLER_MISSING_MS = 600_000

/** What a message or a row contains. */
type Planned = {
  readonly content: DecodedBody
  readonly rerun?: Rerun
  readonly envelope?: Envelope
  /** Only if the user's `decode` has made the event: calls it once more. */
  readonly decodeAgain?: () => DecodedBody
}

/**
 * Returns the jobs for a message. A malformed body, a type without a handler and a handler that no longer exists each get
 * a job that gives the event up. So they become dead letters like any other event.
 */
export function planJobs(message: Planned, registry: Registry): readonly Job[] {
  const jobs = chooseJobs(message, registry)
  // A message that names its handlers does not owe its event to the others of this version.
  const isForAll = message.rerun?.handlers.includes(`${registry.name}/-`) ?? true
  return isForAll ? jobs.map((job) => ({ ...job, version: describeRunning(registry).version })) : jobs
}

function chooseJobs(message: Planned, registry: Registry): readonly Job[] {
  const { content, rerun } = message
  const { name: consumer, handlers, ignore = [] } = registry
  /** Stands for "no handler" in the ledger and in a dead letter. */
  const noHandler = `${consumer}/-`
  if (!content.ok) return [deadLetterJob(noHandler, content.reason)]
  const { event } = content
  const nameOf = ({ name }: Handler): string => `${consumer}/${name}`
  const takers = new Set(handlers.filter(({ types }) => types.includes(event.type)).map(nameOf))

  // A dead letter and a replay name their handlers. Any other event is for all handlers of its type, and so is a dead
  // letter that had no handler.
  const named = rerun?.handlers ?? [noHandler]
  const names = new Set(named.filter((name) => name !== noHandler))
  if (named.includes(noHandler)) for (const name of takers) names.add(name)
  // A replay goes to all destinations of the event, so it may name handlers of other consumers or types. A dead letter
  // goes to one queue, so it must not be lost if its handler is unknown.
  const isReplay = isReplayed(message)
  if (isReplay) {
    const known = new Set(handlers.map(nameOf))
    for (const name of names)
      if (!name.startsWith(`${consumer}/`) || (known.has(name) && !takers.has(name))) names.delete(name)
  }

  if (names.size === 0 && (isReplay || ignore.includes(event.type))) return []
  if (names.size === 0) return [withoutHandler(noHandler, 'no handler takes this type', 'unhandledType')]
  return [...names].map((name) => ({
    ...planJob(message, registry, name, names.size > 1),
    // A dead letter that had no handler is new to each one. If a replay has brought it meanwhile, it is a duplicate.
    ...(!isReplay && !named.includes(name) && { round: roundFrom(event.life, 0) }),
  }))
}

/** Whether a replay has sent the message. Only a dead letter has a number of attempts. */
export function isReplayed({ rerun }: Planned): boolean {
  return rerun !== undefined && rerun.attempts === undefined
}

/** Returns the job of one handler, given as `consumer/handler`. `isShared`: other handlers get the same event. */
export function planJob(
  { content, envelope, decodeAgain }: Planned,
  registry: Registry,
  name: string,
  isShared = false,
): Job {
  if (!content.ok) return deadLetterJob(name, content.reason)
  const { event } = content
  const { name: consumer, handlers, around, maxDepth } = registry
  const taker = handlers.find((one) => `${consumer}/${one.name}` === name && one.types.includes(event.type))
  if (taker === undefined) return withoutHandler(name, 'no handler of this name takes this type', 'unknownHandler')
  const { maxAttempts, backoff, onDeadLetter, timeoutSeconds, rateLimit, when } = taker
  const run = async (common: HandlerContext): Promise<void> => {
    // A handler may change its event. The next handler must not see that.
    const [own, wrappers] = isShared ? [copyEvent(event, decodeAgain), structuredClone(envelope)] : [event, envelope]
    const context = { ...common, ...omitUndefined({ envelope: wrappers }) }
    const handle = async () => checkResult(await taker.run(own, context), context.logger)
    if (around === undefined) return handle()
    return runWithin(async (next) => checkResult(await around(own, context, next), context.logger), handle)
  }
  const limited = rateLimit && {
    rate: rateNamed(name, rateLimit),
    rateKey: () => rateLimit.key?.(event),
  }
  return {
    kind: 'run',
    name,
    maxAttempts,
    backoff,
    run,
    holds: onDeadLetter === 'hold',
    maxDepth,
    timeoutSeconds,
    when: when && (() => when.call(taker, copyEvent(event, decodeAgain))),
    ...limited,
  }
}

/** A clone has no classes, private fields or functions. Only `decode` can make such data again. */
function copyEvent(event: Event, decodeAgain: Planned['decodeAgain']): Event {
  if (decodeAgain === undefined) return structuredClone(event)
  try {
    const copy = structuredClone(event)
    if (isDeepStrictEqual(copy, event)) return copy
  } catch {
    // It has a function.
  }
  const again = decodeAgain()
  return { ...event, headers: { ...event.headers }, data: (again.ok ? again.event : event).data }
}

export function deadLetterJob(name: string, reason: string): Job {
  return { kind: 'give-up', name, reason, maxAttempts: 1, backoff: DEFAULT_BACKOFF }
}

/** Turns a job into one that gives its event up now, because its message cannot wait any longer. */
export function earlyDeadLetterJob(job: Job, reason: string): Job {
  return { ...job, kind: 'give-up', reason, early: true }
}

function withoutHandler(name: string, reason: string, metric: MetricKey): Job {
  return { ...deadLetterJob(name, reason), kind: 'no-handler', metric }
}

/** Ends when the handler ends, with the same result, even if `around` did not wait for it. */
async function runWithin(around: (next: () => Promise<void>) => unknown, handle: () => Promise<void>): Promise<void> {
  let running: Promise<void> | undefined
  const next = (): Promise<void> => {
    running ??= handle()
    // If `around` does not await the handler, a rejection must not end the process.
    running.catch(() => {})
    return running
  }
  try {
    await around(next)
  } finally {
    await Promise.allSettled([running])
  }
  if (running === undefined) throw new Error('around has ended without calling next')
  return running
}
