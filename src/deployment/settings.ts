import { isText, omitUndefined } from '../base/members.ts'
import { checkOptions, invalidSetting } from '../base/options.ts'
import { joinRoutes, type ReadFile } from './routes-file.ts'

/** The names of the environment variables that a deployment sets on the relay, the sweeper, producers and consumers. */
export const VARIABLES = {
  /** Name of the outbox table. */
  outboxTable: 'OUTBOX_TABLE',
  /**
   * JSON list of {@link RouteSetting}. If the routes exceed Lambda's size limit for variables, it points to a file in a
   * Lambda layer instead.
   */
  routes: 'OUTBOX_ROUTES',
  /** For a global table: JSON list of the failed Regions whose events this Region's relay should send. Optional. */
  takeOverRegions: 'OUTBOX_TAKE_OVER_REGIONS',
  /** How long an event stays in the outbox table after it was sent, in seconds. Optional. */
  keepRelayedSeconds: 'OUTBOX_KEEP_RELAYED_SECONDS',
  /**
   * URL of the FIFO queue through which the relay passes a group with many unsent events to another invocation.
   * Optional.
   */
  handOverQueueUrl: 'OUTBOX_HAND_OVER_QUEUE_URL',
  /** URL of the standard queue that invokes the relay when a timer is due. Optional. */
  wakeUpQueueUrl: 'OUTBOX_WAKE_UP_QUEUE_URL',
  /** Name of the ledger table. */
  ledgerTable: 'LEDGER_TABLE',
  /** How long a ledger row is kept, in days. Optional. */
  ledgerKeepDays: 'LEDGER_KEEP_DAYS',
  /** URL of the consumer's queue. */
  queueUrl: 'QUEUE_URL',
  /** The message retention period of the consumer's queue, in seconds. Optional. */
  queueRetentionSeconds: 'QUEUE_RETENTION_SECONDS',
  /** URL of the consumer's dead-letter queue. */
  deadLetterQueueUrl: 'DEAD_LETTER_QUEUE_URL',
  /**
   * All of a consumer's variables as one JSON object. Used if the consumer's function is deployed with a tool other
   * than the CDK, such as Terraform. Optional.
   */
  consumer: 'OUTBOX_CONSUMER',
  /**
   * Set to `true` to confirm that the event source mapping has `ReportBatchItemFailures`. Needed only together with
   * `OUTBOX_CONSUMER`, where the user creates the mapping. Optional.
   */
  batchItemFailures: 'OUTBOX_BATCH_ITEM_FAILURES',
} as const

export const DEFAULT_LEDGER_DAYS = 30

/**
 * The environment variable that turns off Powertools metrics. It is set to `true` on an outbox's functions if the
 * outbox has `metrics: false`.
 */
export const NO_METRICS_VARIABLE = 'POWERTOOLS_METRICS_DISABLED'

/**
 * Set in every process that the `dev` command starts, so that error messages can give advice specific to `dev`. For the
 * command after `--`, its value is the console's port, which the CLI puts into the commands that it suggests.
 */
export const DEV_VARIABLE = 'DYNAMODB_OUTBOX_DEV'

/**
 * The environment variable through which `dynamodb-outbox dev` tells other CLI commands in its shell which consumers it
 * runs. It holds space-separated values for the `--consumer` flag.
 */
export const CONSUMERS_VARIABLE = 'DYNAMODB_OUTBOX_CONSUMERS'

/** Holds the endpoints of the local AWS emulator, as JSON. Set by the test kit and by `dev`. */
export const ADDRESS_VARIABLE = 'LOCAL_AWS'

/**
 * Whether this process runs under the test kit or `dev`. Checks the content of `LOCAL_AWS`, because an app may use that
 * variable name for something else.
 */
export function isLocal(env: Environment = process.env): boolean {
  return env[ADDRESS_VARIABLE]?.includes('"sqsEndpoint"') === true
}

/** Whether `dev` has started this process, as a consumer or as the user's app. */
export const isUnderDev = (): boolean => isLocal() && Boolean(process.env[DEV_VARIABLE])

/** The outbox table that the test kit or `dev` has created. An app may have overwritten `OUTBOX_TABLE`. */
export function localOutboxTable(): string | undefined {
  return /"outboxTable":"([^"]+)"/.exec(process.env[ADDRESS_VARIABLE] ?? '')?.[1]
}

/**
 * The name of a global symbol that `createConsumer` and `createLedger` set. The `dev` and `template` commands check it
 * after loading a user's file, so that they do not invoke a Lambda handler that is not a consumer.
 */
export const CONSUMER_MARK = 'dynamodb-outbox.consumer'

export function markConsumer(): void {
  Reflect.set(globalThis, Symbol.for(CONSUMER_MARK), true)
}

/**
 * The runtime settings of a destination, as strings: its `kind`, its `name`, and options such as `queueUrl`. Never
 * change the name, because each outbox row records by name which destinations have received its event.
 * @opaque
 */
export type DestinationSetting = Readonly<Record<string, string>> & { readonly kind: string; readonly name: string }

export type RouteSetting = {
  readonly source?: string | readonly string[]
  readonly type?: string | readonly string[]
  readonly to: readonly DestinationSetting[]
}

export type RelaySettings = {
  readonly tableName: string
  readonly routes: readonly RouteSetting[]
  readonly takeOverRegions?: readonly string[]
  readonly keepRelayedSeconds?: number
}

export type ConsumerSettings = {
  readonly ledgerTable: string
  readonly queueUrl: string
  readonly deadLetterQueueUrl: string
  readonly ledgerKeepDays?: number
  /** The name of the outbox table. Set only if the consumer's handlers write events. */
  readonly outboxTable?: string
}

export type Environment = Readonly<Record<string, string | undefined>>

/**
 * Reads the settings of the relay and the sweeper from environment variables. Throws `INVALID_SETTING` for an invalid
 * variable, without printing its value. If the routes are stored in a Lambda layer, `readFile` is required.
 */
export function readRelaySettings(env: Environment, readFile?: ReadFile): RelaySettings {
  const takeOverRegions = readJson(env, VARIABLES.takeOverRegions)
  return {
    tableName: requiredVariable(env, VARIABLES.outboxTable),
    routes: checkRoutes(joinRoutes(VARIABLES.routes, readJson(env, VARIABLES.routes), readFile)),
    ...(takeOverRegions === undefined ? {} : { takeOverRegions: textList(VARIABLES.takeOverRegions, takeOverRegions) }),
    ...omitUndefined({ keepRelayedSeconds: optionalNumber(env, VARIABLES.keepRelayedSeconds) }),
  }
}

/** Builds the environment variables of the relay and the sweeper. The inverse of {@link readRelaySettings}. */
export function relayEnvironment(settings: RelaySettings): Record<string, string> {
  const { tableName, routes, takeOverRegions = [], keepRelayedSeconds } = settings
  return {
    [VARIABLES.outboxTable]: tableName,
    [VARIABLES.routes]: JSON.stringify(routes),
    ...(takeOverRegions.length === 0 ? {} : { [VARIABLES.takeOverRegions]: JSON.stringify(takeOverRegions) }),
    ...omitUndefined({ [VARIABLES.keepRelayedSeconds]: keepRelayedSeconds?.toString() }),
  }
}

/** The variables of a consumer's function. `createConsumer` reads them. */
export function consumerEnvironment(settings: ConsumerSettings): Record<string, string> {
  const { ledgerTable, queueUrl, deadLetterQueueUrl, ledgerKeepDays, outboxTable } = settings
  return {
    [VARIABLES.ledgerTable]: ledgerTable,
    [VARIABLES.queueUrl]: queueUrl,
    [VARIABLES.deadLetterQueueUrl]: deadLetterQueueUrl,
    ...omitUndefined({ [VARIABLES.ledgerKeepDays]: ledgerKeepDays?.toString(), [VARIABLES.outboxTable]: outboxTable }),
  }
}

/**
 * Parses the JSON settings in `OUTBOX_CONSUMER`. Returns undefined if it is unset or has other content, because an app
 * may use that name for something else.
 */
export function consumerSettingsIn(env: Environment): Environment | undefined {
  const text = env[VARIABLES.consumer]
  if (!text) return undefined

  try {
    const settings = parseVariable(text) as Environment
    return isText(settings[VARIABLES.ledgerTable]) ? settings : undefined
  } catch {
    return undefined
  }
}

/**
 * Returns the environment variables, merged with the JSON settings in `OUTBOX_CONSUMER`. On a conflict the JSON wins,
 * because the app may use a name such as `LEDGER_TABLE` for something else.
 *
 * There are two exceptions. The variable `OUTBOX_TABLE` always overrides the JSON. Under `dev` or the test kit, every
 * variable does.
 */
export function expandSettings(env: Environment = process.env): Environment {
  const settings = consumerSettingsIn(env)
  if (settings === undefined) return env
  if (isLocal(env)) return { ...settings, ...env }
  return { ...env, ...settings, [VARIABLES.outboxTable]: env[VARIABLES.outboxTable] || settings[VARIABLES.outboxTable] }
}

/** Whether the consumer can assume that its event source mapping has `ReportBatchItemFailures` enabled. */
export function trustsMapping(env: Environment): boolean {
  return env[VARIABLES.batchItemFailures]?.toLowerCase() === 'true' || consumerSettingsIn(env) === undefined
}

/** Returns an environment variable's value. Throws `INVALID_SETTING` if it is not set. */
export function requiredVariable(env: Environment, variable: string): string {
  const text = env[variable]
  if (!text) throw invalidSetting(variable, 'is not set in the environment of this function')
  return text
}

/**
 * Reads an omitted option from its environment variable. Throws `INVALID_SETTING` if the variable is not set either.
 */
export function fromEnvironment(option: string, variable: string): string {
  const env = expandSettings()
  const text = env[variable]
  if (text) return text

  const setter =
    variable === VARIABLES.outboxTable
      ? 'addProducer sets that variable, and addConsumer only with `emitsEvents`, or if a handler of its `consumer` has `emits`. In a handler, write events with ctx.commit'
      : 'addConsumer sets that variable'
  throw env[VARIABLES.consumer] && !consumerSettingsIn(env)
    ? invalidSetting(
        VARIABLES.consumer,
        `must be the JSON of a stack output such as ShippingSettings, but is not JSON, or has no ${VARIABLES.ledgerTable}`,
      )
    : invalidSetting(
        option,
        `is missing. Set it, or ${variable} in the environment. In CDK, ${setter}. On your machine, start your code with \`dynamodb-outbox dev\``,
      )
}

/** Parses a JSON object or array. Accepts surrounding quotes, as `terraform output` or an env file can add them. */
function parseVariable(text: string): unknown {
  const bare = text.trim().replace(/^(["'])([[{].*)\1$/s, '$2')
  try {
    return JSON.parse(bare)
  } catch {
    // The inner quotes may be escaped, so unescape the string and parse again.
    return JSON.parse(JSON.parse(`"${bare}"`))
  }
}

function readJson(env: Environment, variable: string): unknown {
  const text = env[variable]
  if (!text) return undefined

  try {
    return parseVariable(text)
  } catch {
    throw invalidSetting(variable, `must be JSON; got other text, ${text.length} characters long`)
  }
}

/** Parses an environment variable as a whole number. Returns undefined if the variable is not set. */
export function optionalNumber(env: Environment, variable: string): number | undefined {
  const text = env[variable]
  if (!text) return undefined
  if (!/^\d{1,15}$/.test(text)) throw invalidSetting(variable, 'must be a whole number in decimal digits')
  return Number(text)
}

const ROUTE = { source: true, type: true, to: true } satisfies Record<keyof RouteSetting, true>

function checkRoutes(routes: unknown): readonly RouteSetting[] {
  const path = VARIABLES.routes
  if (!Array.isArray(routes) || routes.length === 0)
    throw invalidSetting(path, 'must be a JSON list of routes, at least one')
  for (const [index, route] of routes.entries()) checkRoute(`${path}[${index}]`, route)
  return routes
}

function checkRoute(path: string, route: unknown): void {
  const fields = fieldsOf(path, route)
  checkOptions(path, fields, ROUTE)

  const { source, type, to } = fields
  if (source !== undefined) textList(`${path}.source`, [source].flat())
  if (type !== undefined) textList(`${path}.type`, [type].flat())
  if (!Array.isArray(to)) throw invalidSetting(`${path}.to`, 'must be a list of destinations')
  for (const [index, destination] of to.entries()) checkDestination(`${path}.to[${index}]`, destination)
}

function checkDestination(path: string, destination: unknown): void {
  const fields = { kind: undefined, name: undefined, ...fieldsOf(path, destination) }
  for (const [field, value] of Object.entries(fields)) textList(`${path}.${field}`, [value])
}

function fieldsOf(path: string, value: unknown): Readonly<Record<string, unknown>> {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>
  throw invalidSetting(path, 'must be a JSON object')
}

function textList(path: string, value: unknown): readonly string[] {
  if (Array.isArray(value) && value.length > 0 && value.every(isText)) return value
  throw invalidSetting(path, 'must be text or a list of texts, and not empty')
}
