import { propertyOf } from './errors.ts'
import { isObject, mapProperties } from './members.ts'
import { describeThrown, isError } from './thrown.ts'
import { readable, writableFields } from './writable.ts'

/** The CloudWatch namespace of all metrics. */
export const METRICS_NAMESPACE = 'DynamoDBOutbox'

/**
 * The `service` of relay and sweeper. They share one name, so that both count in the same metrics. A consumer uses its
 * own name.
 */
export const OUTBOX_SERVICE = 'outbox'

/**
 * The two dimensions of every metric. `service` says who counts. `Table` is the outbox table for relay and sweeper, and
 * the ledger table for a consumer.
 *
 * A source, group or key is never a dimension. Otherwise each new one would create new metrics, and each metric costs
 * money.
 */
export function metricDimensions(
  service: string,
  tableName: string,
): { readonly service: string; readonly Table: string } {
  return { service, Table: tableName }
}

type Metric = {
  readonly name: string
  readonly unit: 'Count' | 'Milliseconds'
  /**
   * A gauge says how things are now, such as the number of pending rows. It is reported once in each run, even if it is
   * 0. All other metrics are counts, and are left out if they are 0.
   */
  readonly gauge?: true
}

/** All metrics. This is the only place that declares them. */
export const METRICS = {
  // relay and sweeper
  /** Rows that every destination accepted, and that were marked as relayed. */
  relayed: { name: 'Relayed', unit: 'Count' },
  /** Events that a destination accepted. */
  sent: { name: 'Sent', unit: 'Count' },
  /** Events that a destination refused because of their content. */
  refused: { name: 'Refused', unit: 'Count' },
  /** Events that a destination did not accept because of an outage, throttling or a missing permission. */
  sendFailed: { name: 'SendFailed', unit: 'Count' },
  /** Rows whose new state could not be written. They are sent again. */
  markFailed: { name: 'MarkFailed', unit: 'Count' },
  /** Rows that were marked without their destinations, because DynamoDB refused that. `verify` cannot check them. */
  untraced: { name: 'UntracedRows', unit: 'Count' },
  /** Rows that became dead. */
  deadRows: { name: 'RowsDeadLettered', unit: 'Count' },
  /** Rows and stream records that cannot be read. Other rows are not affected. */
  malformedRows: { name: 'MalformedRows', unit: 'Count' },
  /** Rows of other programs without an id. They are sent with an id that is made from the row. */
  foreignRows: { name: 'ForeignRows', unit: 'Count' },
  /** Rows in a newer format. They stay pending until you deploy a newer version. */
  newerRows: { name: 'NewerRows', unit: 'Count' },
  /** Rows that no route matches. They stay pending at first, and become dead after about an hour. */
  unroutedRows: { name: 'UnroutedRows', unit: 'Count' },
  /** Rows that the relay left to the sweeper. */
  leftToSweeper: { name: 'LeftToSweeper', unit: 'Count' },
  /** Rows that the sweeper relayed. */
  swept: { name: 'Swept', unit: 'Count' },
  /**
   * Messages that the relay's own queues (the option `hints`) did not accept. No event is lost, but some may be late.
   */
  hintFailed: { name: 'HintFailed', unit: 'Count' },
  /** Events whose row another Region replaced before they were relayed. They are sent without their order. */
  replacedRows: { name: 'ReplacedRows', unit: 'Count' },
  /** How late the most overdue event with `deliverAt` is. Only reported if that is more than 10 seconds. */
  overdueTimerMs: { name: 'OverdueTimerMs', unit: 'Milliseconds', gauge: true },
  /** Age of the oldest pending row, or `OverdueTimerMs` if that is more. A redrive starts it again. */
  oldestPendingMs: { name: 'OldestPendingMs', unit: 'Milliseconds', gauge: true },
  /** Pending rows. At most 500 are counted in each partition of the index. */
  pendingRows: { name: 'PendingRows', unit: 'Count', gauge: true },
  /** All dead rows, up to a limit. They are counted every 15 minutes. */
  deadRowsTotal: { name: 'DeadRows', unit: 'Count', gauge: true },
  // verifier
  /** Unaccounted events, plus the things that the last pass could not check. Not reported after two days without a whole pass. */
  unverified: { name: 'Unverified', unit: 'Count', gauge: true },
  // consumer
  /** Events that a handler has finished. */
  handled: { name: 'Handled', unit: 'Count' },
  /** Deliveries that were skipped because the handler had finished the event before. */
  duplicatesSuppressed: { name: 'DuplicatesSuppressed', unit: 'Count' },
  /** Deliveries that have to wait. No attempt is used up. */
  deferred: { name: 'Deferred', unit: 'Count' },
  /** Failed runs of a handler. Each uses up an attempt. */
  failed: { name: 'HandlerFailed', unit: 'Count' },
  /** Handlers that crashed the process while they ran alone. Each crash uses up an attempt. */
  crashed: { name: 'HandlerCrashed', unit: 'Count' },
  /** Events that were taken over after the lease of another process had ended. */
  takenOver: { name: 'TakenOver', unit: 'Count' },
  /** Results that were not stored because another process had taken over the event. */
  claimLost: { name: 'ClaimLost', unit: 'Count' },
  /** Events that were copied to the dead-letter queue, once for each handler. */
  deadLettered: { name: 'DeadLettered', unit: 'Count' },
  /** Deliveries that were skipped because the event is dead for this handler. */
  deadSuppressed: { name: 'DeadSuppressed', unit: 'Count' },
  /** Handlers that threw after their commit was written. The event is handled all the same. */
  thrownAfterCommit: { name: 'ThrownAfterCommit', unit: 'Count' },
  /** Events whose type has no handler. */
  unhandledType: { name: 'UnhandledType', unit: 'Count' },
  /** Messages for a handler that no longer exists. */
  unknownHandler: { name: 'UnknownHandler', unit: 'Count' },
  /** Deliveries that have to wait because the ledger did not answer. */
  ledgerUnavailable: { name: 'LedgerUnavailable', unit: 'Count' },
} as const satisfies Record<string, Metric>

export type MetricKey = keyof typeof METRICS

export const isGauge = (key: MetricKey): boolean => 'gauge' in METRICS[key]

/** Counts what happens. The counts of one invocation are added up. A gauge is set once in each run. */
export type Telemetry = { readonly count: (metric: MetricKey, value?: number) => void }

/** Writes structured log lines. You can pass a logger of Powertools, pino, winston or bunyan. It never gets data, keys or groups. */
export type Logger = {
  readonly info: (message: string, fields: Record<string, unknown>) => void
  readonly warn: (message: string, fields: Record<string, unknown>) => void
  readonly error: (message: string, fields: Record<string, unknown>) => void
}

export const silentTelemetry: Telemetry = { count: () => {} }

/** Writes each message as one JSON line to the console, where CloudWatch Logs reads it. */
export const consoleLogger: Logger = {
  info: (message, fields) => console.info(line('INFO', message, fields)),
  warn: (message, fields) => console.warn(line('WARN', message, fields)),
  error: (message, fields) => console.error(line('ERROR', message, fields)),
}

function line(level: string, message: string, fields: Record<string, unknown>): string {
  try {
    return JSON.stringify({ level, message, ...fields }, readable)
  } catch {
    return JSON.stringify({ level, message: String(message), ...writableFields(fields), toJSON: undefined })
  }
}

/** Returns a logger and telemetry that never throw. If a log line cannot be written, the batch must still go on. */
export function safeInstruments({
  logger = consoleLogger,
  telemetry = silentTelemetry,
}: {
  readonly logger?: Logger | undefined
  readonly telemetry?: Telemetry | undefined
}): Instruments {
  const adapted =
    (level: keyof Logger): Logger['info'] =>
    (message, fields) =>
      write(logger, level, message, fields)
  return neverThrowing({ logger: { info: adapted('info'), warn: adapted('warn'), error: adapted('error') }, telemetry })
}

export type Instruments = { readonly logger: Logger; readonly telemetry: Telemetry }

/** Like `safeInstruments`, but for a logger that is known to take the fields as they are. */
export function neverThrowing({ logger, telemetry }: Instruments): Instruments {
  return {
    logger: {
      info: (message, fields) => attempt(() => logger.info(message, fields)),
      warn: (message, fields) => attempt(() => logger.warn(message, fields)),
      error: (message, fields) => attempt(() => logger.error(message, fields)),
    },
    telemetry: { count: (metric, value) => attempt(() => telemetry.count(metric, value)) },
  }
}

/** If the logger throws for fields that are not JSON, it gets all of them that can be written. */
function write(logger: Logger, level: keyof Logger, message: string, fields: Record<string, unknown>): unknown {
  try {
    return pass(logger, level, message, fields)
  } catch {
    try {
      return JSON.stringify(fields)
    } catch {
      return pass(logger, level, message, writableFields(fields))
    }
  }
}

/** pino and bunyan fit the type `Logger`, but drop fields that come second. They and winston print an error as `{}`. */
function pass(logger: Logger, level: keyof Logger, message: string, fields: Record<string, unknown>): unknown {
  const isPino = typeof propertyOf(propertyOf(logger, 'levels'), 'values') === 'object'
  const isBunyan = Array.isArray(propertyOf(logger, 'streams'))
  const isWinston = Array.isArray(propertyOf(logger, 'transports'))
  if (isPino || isBunyan) return Reflect.apply(logger[level], logger, [withVisibleErrors(fields), message])
  return logger[level](message, isWinston ? (withVisibleErrors(fields) as typeof fields) : fields)
}

/** Gives errors a `toJSON`. They stay errors, because formats and serializers look for them. */
function withVisibleErrors(value: unknown, depth = 4): unknown {
  if (!isObject(value) || 'toJSON' in value) return value
  if (isError(value)) {
    const { name, message, stack } = value
    const members = mapProperties({ name, message, stack, toJSON: () => describeThrown(value) }, (value) => ({ value }))
    return Object.create(value, members)
  }
  if (depth === 0) return value
  const visible = (member: unknown): unknown => withVisibleErrors(member, depth - 1)
  if (Array.isArray(value)) return value.map(visible)
  return Object.getPrototypeOf(value) === Object.prototype ? { ...value, ...mapProperties(value, visible) } : value
}

/**
 * A logger may be asynchronous, although its type does not allow that. If it fails later, that must not end the
 * process.
 */
function attempt(act: () => unknown): void {
  try {
    const result = act()
    if (result instanceof Promise) result.catch(() => {})
  } catch {
    // There is no place left to report this.
  }
}
