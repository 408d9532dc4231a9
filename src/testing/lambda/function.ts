import type { Clock } from '../../base/clock.ts'
import { errorName } from '../../base/errors.ts'
import { LOCAL_MAPPING_KEY, REPORT_HOOK_KEY, type Reporter } from '../../handler/task/local-report.ts'
import type { LambdaContext, LambdaHandler } from '../lambda-events.ts'
import { contextFields } from './local-context.ts'

/** One invocation of a function. */
export type Invocation<Event> = {
  readonly event: Event
  readonly functionName: string
  readonly requestId: string
  /** When the invocation times out, in epoch milliseconds. */
  readonly deadline: number
  /** Aborts when the invocation finishes or times out. */
  readonly ended: AbortSignal
  /** The callback through which a consumer reports its handlers and commits to the test kit. */
  readonly report?: Reporter | undefined
}

/** Runs a handler once. */
export type Run<Event> = (invocation: Invocation<Event>) => Promise<unknown>

/** Runs a handler in this process, or in a child process. */
export type Runner<Event> = {
  /**
   * Loads the code, like Lambda's init phase. The time that this takes does not count toward the function's timeout.
   */
  readonly prepare: () => Promise<Run<Event>>
  readonly stop: () => Promise<void>
}

export type InvokeOutcome =
  | { readonly status: 'ok'; readonly response: unknown }
  /** The handler threw an error, its process crashed, or its response is not JSON. */
  | { readonly status: 'error'; readonly error: unknown }
  | { readonly status: 'timeout' }
  /** The invocation was throttled, because the function had reached its concurrency limit. */
  | { readonly status: 'throttled' }

export type FunctionOptions = {
  readonly name?: string
  /** The function's timeout, in milliseconds on the test kit's clock. Default: 30,000. */
  readonly timeoutMs?: number
  /** How many invocations can run at the same time. More are throttled. Default: 1000. */
  readonly concurrency?: number
}

export type LocalFunction<Event> = {
  readonly name: string
  readonly timeoutMs: number
  readonly invoke: (event: Event) => Promise<InvokeOutcome>
  readonly running: () => number
  /** The number of invocations with each outcome. */
  readonly counts: () => Readonly<FunctionCounts>
  /** Sets the reserved concurrency. 0 throttles every invocation. */
  readonly setConcurrency: (limit: number) => void
  readonly stop: () => Promise<void>
}

export type FunctionCounts = { invoked: number; ok: number; error: number; timeout: number; throttled: number }

type Dependencies<Event> = {
  readonly clock: Clock
  readonly runner: Runner<Event>
  readonly onError?: (name: string, error: unknown) => void
  readonly report?: Reporter
}

/**
 * Emulates a Lambda function, including its timeout and concurrency limit. The event and the response make a round trip
 * through JSON. `invoke` rejects only if the event cannot be serialized, and that does not count as an invocation.
 *
 * A handler that runs in the test's own process cannot be stopped at the timeout, so it keeps running concurrently with
 * the next invocation. If that matters, use {@link processFunction}, which kills the handler's process.
 */
export function createFunction<Event>(
  options: FunctionOptions,
  { clock, runner, onError, report }: Dependencies<Event>,
): LocalFunction<Event> {
  const { name = 'function', timeoutMs = 30_000 } = options
  const counts: FunctionCounts = { invoked: 0, ok: 0, error: 0, timeout: 0, throttled: 0 }
  let limit = options.concurrency ?? 1000
  let running = 0

  const run = async (event: Event, start: Run<Event>): Promise<InvokeOutcome> => {
    const ended = new AbortController()
    const settled = new AbortController()
    const deadline = clock.now() + timeoutMs
    const invocation = {
      event,
      functionName: name,
      requestId: clock.id(),
      deadline,
      ended: ended.signal,
      report,
    }

    const answer = start(invocation).then(
      (response): InvokeOutcome => ({ status: 'ok', response: response === undefined ? null : viaJson(response) }),
    )
    const timeout = clock.sleep(timeoutMs, settled.signal).then((): InvokeOutcome => ({ status: 'timeout' }))
    timeout.catch(() => {})

    try {
      return await Promise.race([
        answer.catch((error: unknown): InvokeOutcome => ({ status: 'error', error })),
        timeout,
      ])
    } finally {
      settled.abort(new Error('settled'))
      ended.abort(new Error('the invocation has ended'))
    }
  }

  return {
    name,
    timeoutMs,
    running: () => running,
    counts: () => ({ ...counts }),
    setConcurrency: (value) => {
      limit = value
    },
    stop: () => runner.stop(),
    invoke: async (event) => {
      if (running >= limit) {
        counts.throttled += 1
        return { status: 'throttled' }
      }

      const payload = viaJson(event)
      running += 1
      counts.invoked += 1
      const outcome = await runner.prepare().then(
        (start) => run(payload, start),
        (error: unknown): InvokeOutcome => ({ status: 'error', error }),
      )

      running -= 1
      counts[outcome.status] += 1
      if (outcome.status === 'error') onError?.(name, outcome.error)
      return outcome
    },
  }
}

/** Runs a handler in this process. */
export function inProcess<Event>(handler: LambdaHandler<Event>, clock: Clock): Runner<Event> {
  const run: Run<Event> = async ({ event, functionName, requestId, deadline, report }) => {
    const context: LambdaContext = {
      ...contextFields(functionName, requestId),
      getRemainingTimeInMillis: () => Math.max(0, deadline - clock.now()),
      [Symbol.for(LOCAL_MAPPING_KEY)]: true,
      ...(report && { [Symbol.for(REPORT_HOOK_KEY)]: report }),
    }
    return await handler(event, context)
  }
  return { prepare: async () => run, stop: async () => {} }
}

/** Describes a failed invocation in one line, with the name and the message of the error. */
export function describeFailure(outcome: InvokeOutcome): string {
  if (outcome.status !== 'error') return outcome.status
  const { error } = outcome
  const message =
    typeof error === 'object' && error !== null && 'message' in error ? String(error.message) : String(error)
  return `${errorName(error)}: ${message}`
}

function viaJson<Value>(value: Value): Value {
  return JSON.parse(JSON.stringify(value)) as Value
}
