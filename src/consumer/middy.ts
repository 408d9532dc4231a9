import { hookIn } from '../base/lambda-context.ts'
import { type Logger, safeInstruments, type Telemetry } from '../base/telemetry.ts'
import type { Invocation } from '../handler/invocation.ts'
import { exitOnLambda } from './exit.ts'
import type { LambdaContext, SqsRecord } from './queue.ts'

/** What a consumer has to do if it runs on middy. Nothing here imports middy. */

type Instruments = {
  readonly logger: Logger
  readonly telemetry: Telemetry
  /** Writes the metrics that would wait for the end of the invocation. */
  readonly flush?: (() => void) | undefined
}

/** The property of Lambda's context in which `instrumentConsumer` leaves its {@link Instrument}. */
export const INSTRUMENTS: symbol = Symbol.for('dynamodb-outbox.instruments')

export type Instrument = (consumer: string, ledgerTable: string) => Instruments

/** Returns the logger and telemetry of one invocation: the consumer's own, and those of the middleware. */
export function instrumentsOf(
  context: LambdaContext,
  consumer: Partial<Instruments> & { readonly name: string },
  ledgerTable: string,
): Instruments {
  const own = safeInstruments(consumer)
  const instrument = hookIn<Instrument>(context, INSTRUMENTS)
  if (instrument === undefined) return own
  const made = instrument(consumer.name, ledgerTable)
  const added = safeInstruments(made)
  const count: Telemetry['count'] = (metric, value) => {
    own.telemetry.count(metric, value)
    added.telemetry.count(metric, value)
  }
  return { logger: consumer.logger === undefined ? added.logger : own.logger, telemetry: { count }, flush: made.flush }
}

/**
 * Turns a body back into text if a middleware has parsed it. `@middy/event-normalizer` does that, also with the message
 * inside an SNS notification. Never throws.
 */
export function withTextBody(record: SqsRecord): SqsRecord {
  const parsed: unknown = record?.body
  if (typeof parsed === 'string' || parsed === undefined) return record
  try {
    const { Type, Message } = Object(parsed)
    const hasParsedMessage = Type === 'Notification' && typeof Message === 'object'
    const body = hasParsedMessage ? { ...parsed, Message: JSON.stringify(Message) } : parsed
    return { ...record, body: JSON.stringify(body) }
  } catch {
    return record
  }
}

/**
 * Turns middy's early timeout into a real one. `extra` is the third argument of the Lambda handler.
 *
 * middy aborts its signal, and then answers Lambda. Lambda would freeze the running handlers, and a later invocation
 * would wake them up beside their own retries. If the answer is not an error, Lambda would also delete the whole batch.
 * So the process ends before middy answers. Outside Lambda, as in a test, it lives on and starts no more handlers.
 */
export function withEarlyTimeout(invocation: Invocation, extra: unknown, { logger, flush }: Instruments): Invocation {
  const { signal }: { signal?: unknown } = Object(extra)
  if (!(signal instanceof AbortSignal)) return invocation
  const timeOut = (): void => {
    logger.error(
      "middy's early timeout has fired while handlers still run; raise the timeout of the function, and use middy(consumer, { timeoutEarlyInMillis: 0 })",
      {},
    )
    exitOnLambda({}, flush)?.()
  }
  signal.addEventListener('abort', timeOut)
  return {
    ...invocation,
    signal: AbortSignal.any([invocation.signal, signal]),
    hasTime: (...asked) => !signal.aborted && invocation.hasTime(...asked),
    end: () => {
      signal.removeEventListener('abort', timeOut)
      invocation.end()
    },
  }
}
