import { DEFAULT_BACKOFF } from '../base/backoff.ts'
import { permanentError } from '../base/errors.ts'
import { given } from '../base/options.ts'
import type { MetricKey } from '../base/telemetry.ts'
import type { Message } from '../consumer/message.ts'
import { roundFrom } from '../old-formats/hashed-id.ts'
import type { Handler, HandlerContext, Registry } from './handler.ts'
import { describeRunning } from './manifest.ts'
import type { Job } from './run.ts'

/**
 * How long an event waits for a missing handler, in ms. During a deployment, the new code may write an event before the
 * consumer has the new handler.
 */
export const HANDLER_MISSING_MS = 600_000

type Planned = Pick<Message, 'content' | 'rerun'> & Partial<Pick<Message, 'envelope'>>

/**
 * Returns the handlers to run for a message. A malformed body, a type without a handler and a handler that no longer
 * exists become a job that always fails. So they reach the dead-letter queue like any other event.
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
  if (!content.ok) return [refusing(noHandler, content.reason)]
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
  if (names.size === 0) return [refusing(noHandler, 'no handler takes this type', 'unhandledType')]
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
export function planJob({ content, envelope }: Planned, registry: Registry, name: string, isShared = false): Job {
  if (!content.ok) return refusing(name, content.reason)
  const { event } = content
  const { name: consumer, handlers, around, maxDepth } = registry
  const taker = handlers.find((one) => `${consumer}/${one.name}` === name && one.types.includes(event.type))
  if (taker === undefined) return refusing(name, 'no handler of this name takes this type', 'unknownHandler')
  const { maxAttempts, backoff, onDeadLetter } = taker
  const run = async (common: HandlerContext): Promise<void> => {
    // A handler may change its event. The next handler must not see that.
    const [own, wrappers] = isShared ? structuredClone([event, envelope] as const) : [event, envelope]
    const context = { ...common, ...given({ envelope: wrappers }) }
    const handle = () => taker.run(own, context)
    return around === undefined ? handle() : runWithin((next) => around(own, context, next), handle)
  }
  return { name, maxAttempts, backoff, run, holds: onDeadLetter === 'hold', maxDepth }
}

/** A job that gives its event up at once. */
export function refusing(name: string, reason: string, metric?: MetricKey): Job {
  const run = () => Promise.reject(permanentError(reason))
  return { name, maxAttempts: 1, backoff: DEFAULT_BACKOFF, run, ...given({ metric }) }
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
