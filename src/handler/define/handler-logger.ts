import { serializableFields } from '../../base/serializable.ts'
import type { Logger } from '../../base/telemetry.ts'
import { describeThrown, isError } from '../../base/thrown.ts'
import { asPrinted } from './printed-context.ts'

/** The type of `ctx.logger`. `fields` is an object with your own log fields, or an error. */
export type HandlerLogger = {
  info(message: string, fields?: unknown): void
  warn(message: string, fields?: unknown): void
  error(message: string, fields?: unknown): void
}

/** Creates a logger that adds `fields`, such as the event id, to each log entry. Its methods never throw. */
export function createHandlerLogger(logger: Logger, fields: Readonly<Record<string, unknown>>): HandlerLogger {
  const write = (level: keyof Logger, first: unknown, second: unknown): void => {
    // Also accept pino's calling style, in which the first argument is the fields or an error.
    const [message, more] = typeof first === 'object' && first !== null ? [second, first] : [first, second]
    try {
      logger[level](String(message ?? ''), { ...fields, ...asFields(more) })
    } catch {
      logger[level](typeof message === 'string' ? message : '', { ...fields, ...readableFields(more) })
    }
  }

  return {
    info: (message, more) => write('info', message, more),
    warn: (message, more) => write('warn', message, more),
    error: (message, more) => write('error', message, more),
  }
}

/** The fallback if reading the log fields throws, for example in a getter. Returns the fields that can be read. */
function readableFields(value: unknown): object {
  try {
    return serializableFields(asFields(value))
  } catch {
    return { fields: 'cannot be read' }
  }
}

/**
 * Converts any value to an object of log fields. Spreading it directly would lose an error's message, or split a string
 * into characters.
 */
function asFields(value: unknown): object {
  if (value === undefined || value === null) return {}
  if (isError(value)) return { error: describeThrown(value) }
  return typeof value === 'object' && !Array.isArray(value) ? asPrinted(value) : { detail: value }
}
