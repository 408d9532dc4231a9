import { readDeadLetter } from '../ops/dead-letters/read-copy.ts'
import { type HandlerState, readHandlerStates } from '../ops/dynamo-ledger-rows.ts'
import type { Invocation, Runner } from '../testing/lambda/function.ts'
import type { SqsEvent } from '../testing/lambda/lambda-events.ts'
import {
  type ProcessFunction,
  type ProcessFunctionOptions,
  processFunction,
} from '../testing/lambda/process-function.ts'
import { judgeQueueResponse } from '../testing/lambda/queue-source.ts'
import type { LocalAws } from '../testing/local-aws.ts'
import type { HandlerRun } from './api.ts'
import { describeState, type Ending } from './describe-state.ts'

type DevFunction = ProcessFunction & {
  /** Runs new invocations with the current code. Invocations that are running keep the old code. */
  readonly reload: () => void
}

type Generation = { readonly runner: Runner<unknown>; running: number }

/** A function whose module can be loaded again after its code has changed. */
export function reloadingFunction(
  options: ProcessFunctionOptions,
  observe: (invocation: Invocation<SqsEvent>, run: () => Promise<unknown>) => Promise<unknown>,
): DevFunction {
  const module = processFunction(options)
  const alive = new Set<Generation>()
  let reload = (): void => {}
  return {
    ...module,
    reload: () => reload(),
    createRunner: (scale, env) => {
      const start = (): Generation => {
        const generation = { runner: module.createRunner<unknown>(scale, env), running: 0 }
        alive.add(generation)
        return generation
      }
      let current = start()
      const leave = (generation: Generation): void => {
        if (generation === current || generation.running > 0) return
        alive.delete(generation)
        void generation.runner.stop()
      }
      reload = () => {
        const old = current
        current = start()
        leave(old)
      }
      return {
        prepare: async () => {
          const generation = current
          generation.running += 1
          const end = (): void => {
            generation.running -= 1
            leave(generation)
          }
          const run = await generation.runner.prepare().catch((error: unknown) => {
            end()
            throw error
          })
          return (invocation) => observe(invocation as Invocation<SqsEvent>, () => run(invocation)).finally(end)
        },
        stop: async () => void (await Promise.all([...alive].map(({ runner }) => runner.stop()))),
      }
    },
  }
}

const EXPORTS = 'createConsumer|on|permanentError|createOutbox|defineEvent'
const HINTS: readonly (readonly [error: RegExp, hint: string])[] = [
  [
    /ResourceNotFoundException/,
    'A table is missing. Start this command with --table name=key for each table of your handlers.',
  ],
  [
    new RegExp(`(^|: |\\(0 ?, \\w+\\.)(${EXPORTS})\\)? is not a function|export named '(${EXPORTS})'`),
    'Import createConsumer, on and permanentError from dynamodb-outbox/consumer, and createOutbox and defineEvent from dynamodb-outbox.',
  ],
]

/** Adds what to do, if the error is a common mistake. */
export function withHint(error: string): string {
  return [error, ...HINTS.flatMap(([pattern, hint]) => (pattern.test(error) ? [hint] : []))].join('\n')
}

const MAX_REQUESTS = 2000
const MAX_OUTPUT = 50_000

type Request = HandlerRun & {
  readonly eventId: string
  /** The latest one of an event can make its message visible again. */
  readonly receiptHandle: string
}

/**
 * Records what the handlers did with each event. Each invocation has only one event, so all its output belongs to that
 * event.
 */
export function createJournal(
  { dynamo, ledgerTable, clock }: Pick<LocalAws, 'dynamo' | 'ledgerTable' | 'clock'>,
  print: (text: string) => void,
) {
  const requests = new Map<string, Request>()
  const versions = new Set<string>()

  const statesOf = (id: string) => readHandlerStates({ dynamo, tableName: ledgerTable }, id)
  /**
   * Returns the results of this invocation. Token and status identify one version of a row. `ending` is read late, because
   * output can come after the response.
   */
  const resultsOf = async (id: string, ending: () => Ending): Promise<HandlerRun['handlers']> => {
    const versionOf = ({ token, status }: HandlerState): string => `${token} ${status}`
    const changed = (await statesOf(id)).filter((row) => !versions.has(versionOf(row)))
    for (const row of changed) versions.add(versionOf(row))
    return changed.map((row) => {
      const result = describeState(row, ending())
      return result.failure === undefined ? result : { ...result, failure: withHint(result.failure) }
    })
  }
  const change = (requestId: string, changes: Partial<Request>): void => {
    const known = requests.get(requestId)
    if (known !== undefined) requests.set(requestId, { ...known, ...changes })
  }
  /** The invocations for an event, the latest first. */
  const requestsOf = (id: string): readonly Request[] =>
    [...requests.values()].filter(({ eventId }) => eventId === id).reverse()

  return {
    observe: async (
      { event, requestId, ended }: Invocation<SqsEvent>,
      run: () => Promise<unknown>,
    ): Promise<unknown> => {
      const [record] = event.Records
      if (record === undefined) return run()
      const { body, messageId, receiptHandle } = record
      const { id: eventId, type } = readDeadLetter({ Body: body, MessageId: messageId })
      const at = clock.now()
      requests.set(requestId, { eventId, receiptHandle, at, ms: 0, output: '', handlers: [] })
      for (const oldest of requests.keys()) if (requests.size > MAX_REQUESTS) requests.delete(oldest)
      let timedOut = false
      try {
        const response = await run()
        if (judgeQueueResponse([messageId], response).length === 0 && (await statesOf(eventId)).length === 0)
          throw new Error(`No handler takes the type ${type}. Compare it with the types in your calls of on().`)
        return response
      } catch (error) {
        timedOut = ended.aborted
        change(requestId, { error: withHint((error as Error).message) })
        throw error
      } finally {
        const ms = clock.now() - at
        const output = (): string => requests.get(requestId)?.output ?? ''
        const handlers = await resultsOf(eventId, () => ({ timedOut, output: output() }))
        change(requestId, { ms, handlers })
        for (const { name, text, failure } of handlers)
          print(`${eventId.slice(0, 8)} ${name} (${ms} ms): ${text}${failure === undefined ? '' : `: ${failure}`}\n`)
      }
    },
    addOutput: (text: string, requestId = ''): void =>
      change(requestId, { output: `${requests.get(requestId)?.output}${text}`.slice(-MAX_OUTPUT) }),
    /** Leaves out invocations in which no handler ran, because the event had to wait. */
    runs: (id: string): readonly HandlerRun[] =>
      requestsOf(id).filter(({ handlers, error }) => handlers.length > 0 || error !== undefined),
    receiptHandle: (id: string): string | undefined => requestsOf(id)[0]?.receiptHandle,
    /** Events whose last invocation crashed, or could not load the module. */
    crashed: (): readonly string[] => {
      const last = new Map([...requests.values()].map((request) => [request.eventId, request]))
      return [...last.values()].flatMap(({ eventId, error }) => (error === undefined ? [] : [eventId]))
    },
  }
}

export type Journal = ReturnType<typeof createJournal>
