import type { Construct } from 'constructs'
import { OutboxError } from '../src/base/errors.ts'
import { VERIFIER } from '../src/deployment/deployed-settings.ts'
import type { RouteSetting } from '../src/deployment/settings.ts'

/**
 * A validation rule for a construct's props. If `broken` returns true, `message` says what is wrong and how to fix it.
 */
export type Rule<Facts> = {
  readonly broken: (facts: Facts) => boolean
  readonly message: (facts: Facts) => string
}

/** Throws one `INVALID_SETTING` error with the messages of all broken rules. */
export function checkRules<Facts>(scope: Construct, facts: Facts, rules: readonly Rule<Facts>[]): void {
  const messages = brokenRules(facts, rules)
  if (messages.length === 0) return
  throw new OutboxError('INVALID_SETTING', `${scope.node.path}: ${messages.join(' ')}`, {
    details: { path: scope.node.path },
  })
}

export function brokenRules<Facts>(facts: Facts, rules: readonly Rule<Facts>[]): readonly string[] {
  return rules.filter(({ broken }) => broken(facts)).map(({ message }) => message(facts))
}

/** The CDK's `TableV2` supports a customer-managed KMS key only in a stack with an explicit Region. */
const KEY_NEEDS_REGION: Rule<{
  readonly tableGiven: boolean
  readonly keyGiven: boolean
  readonly region: string | undefined
}> = {
  broken: ({ tableGiven, keyGiven, region }) => keyGiven && !tableGiven && region === undefined,
  message: () =>
    'encryptionKey needs a stack with a known Region. Set `env: { region }` on the stack. Only if the stack is not deployed yet, you can instead create the tables yourself with `dynamodb.Table` and your key. Pass them as `table` to the outbox, and as `ledgerTable` to each consumer. In a deployed stack, that would swap its tables for empty ones.',
}

/** The input of the outbox's validation rules: its props, reduced to plain values. */
export type OutboxFacts = {
  readonly keyGiven: boolean
  readonly tableGiven: boolean
  readonly streamKnown: boolean
  /** The props that the user has set and that cannot be combined with an existing table, such as `tableName`. */
  readonly tableSettings: readonly string[]
  readonly keepRelayedSeconds: number | undefined
  readonly verify?: unknown
  readonly batchingSeconds: number | undefined
  readonly reservedConcurrency: number | undefined
  /** The stack's Region, or undefined if the stack is environment-agnostic. */
  readonly region: string | undefined
  readonly takeOverRegions: readonly string[]
  /** Whether the existing table is in another account or Region. */
  readonly elsewhere: boolean
  readonly metrics?: boolean | undefined
  readonly hasAlarms?: boolean
}

export const OUTBOX_RULES: readonly Rule<OutboxFacts>[] = [
  KEY_NEEDS_REGION,
  {
    broken: ({ metrics, hasAlarms = true }) => metrics === false && hasAlarms,
    message: () => 'metrics: false needs alarms: false, because the alarms watch these metrics.',
  },
  {
    broken: ({ tableGiven, streamKnown }) => tableGiven && !streamKnown,
    message: () =>
      'The stream of the existing table is not known. If it has none, give it one with `NEW_AND_OLD_IMAGES`. If you import the table, use `TableV2.fromTableAttributes({ tableArn, tableStreamArn })`.',
  },
  {
    broken: ({ tableGiven, tableSettings }) => tableGiven && tableSettings.length > 0,
    message: ({ tableSettings }) => describeMisplaced(tableSettings, 'table'),
  },
  {
    broken: ({ keepRelayedSeconds }) => !within(keepRelayedSeconds, 86_400, 31_536_000),
    message: ({ keepRelayedSeconds }) => `keepRelayed must be 1 to 365 days, but is ${keepRelayedSeconds} seconds.`,
  },
  {
    broken: ({ verify = false }) => typeof verify !== 'boolean',
    message: () => 'verify must be true or false.',
  },
  {
    broken: ({ verify, keepRelayedSeconds }) =>
      verify === true && !within(keepRelayedSeconds, VERIFIER.leastKeepDays * 86_400, Number.POSITIVE_INFINITY),
    message: () =>
      `verify needs a keepRelayed of at least ${VERIFIER.leastKeepDays} days. Otherwise the row of a lost event can expire before it is checked. Raise keepRelayed, or leave it out.`,
  },
  {
    broken: ({ batchingSeconds }) => !within(batchingSeconds, 0, 60),
    message: ({ batchingSeconds }) =>
      `maxBatchingWindow must be at most 60 seconds, but is ${batchingSeconds}. After 2 minutes, the sweeper would send the events.`,
  },
  {
    broken: ({ reservedConcurrency }) => !within(reservedConcurrency, 1, Number.POSITIVE_INFINITY),
    message: () => 'reservedConcurrency must be at least 1. With 0, Lambda never starts the relay.',
  },
  {
    broken: ({ region, takeOverRegions }) => region !== undefined && takeOverRegions.includes(region),
    message: () => 'takeOverRegions contains the Region of this outbox. Name only other Regions, which are down.',
  },
  {
    broken: ({ elsewhere }) => elsewhere,
    message: () =>
      'The existing table is in another account or Region. Create the outbox where the table is. For a global table, import its replica with `TableV2.fromTableAttributes`.',
  },
]

/** What the rules need to know about the routes of an outbox. */
export type RoutesFacts = {
  readonly routes: readonly RouteSetting[]
}

export const ROUTES_RULES: readonly Rule<RoutesFacts>[] = [
  {
    broken: ({ routes }) => routes.length === 0,
    message: () => 'The outbox has no route, so no event would be sent. Set `routes`, or call addRoute or addConsumer.',
  },
  {
    broken: ({ routes }) => routes.some(({ source, type }) => [source, type].some((names) => names?.length === 0)),
    message: () =>
      'A route has an empty list of sources or types, so it matches no event. Leave the list out to match all.',
  },
  {
    broken: ({ routes }) => allDestinations(routes).some(({ name }) => !name || name.length > 64),
    message: () => 'The name of a destination must have 1 to 64 characters.',
  },
  {
    broken: ({ routes }) => {
      const settings = new Set(allDestinations(routes).map((setting) => JSON.stringify(setting)))
      return settings.size > new Set(allDestinations(routes).map(({ name }) => name)).size
    },
    message: () => 'Two destinations have the same name. Set a different `name` on each.',
  },
]

function allDestinations(routes: readonly RouteSetting[]) {
  return routes.flatMap(({ to }) => to)
}

/**
 * The inputs of the validation rules for a consumer. A field is undefined if its prop is not set, or is only resolved
 * at deployment.
 */
export type ConsumerFacts = {
  /** Whether the user has passed an existing ledger table. */
  readonly tableGiven: boolean
  readonly keyGiven: boolean
  readonly region: string | undefined
  readonly fifo: boolean
  readonly queueGiven: boolean
  /** The props that the user has set and that cannot be combined with an existing queue, such as `queueName`. */
  readonly queueSettings: readonly string[]
  readonly deadLetterFifo: boolean | undefined
  readonly visibilitySeconds: number | undefined
  readonly timeoutSeconds: number | undefined
  readonly retentionSeconds: number
  readonly deadLetterRetentionSeconds: number
  readonly ledgerDays: number
  readonly maxConcurrency: number | undefined
  readonly batchSize: number
  /** The construct path of another consumer that already uses the same Lambda function. */
  readonly otherConsumer: string | undefined
  /** The names of the props (`outbox`, `ledgerTable`) whose table is in another account or Region than the consumer. */
  readonly elsewhere: readonly string[]
}

export const CONSUMER_RULES: readonly Rule<ConsumerFacts>[] = [
  KEY_NEEDS_REGION,
  {
    broken: ({ queueGiven, deadLetterFifo }) => queueGiven && deadLetterFifo === undefined,
    message: () => 'If you set queue, set deadLetterQueue too.',
  },
  {
    broken: ({ queueGiven, queueSettings }) => queueGiven && queueSettings.length > 0,
    message: ({ queueSettings }) => describeMisplaced(queueSettings, 'queue'),
  },
  {
    broken: ({ fifo, deadLetterFifo }) => deadLetterFifo !== undefined && deadLetterFifo !== fifo,
    message: ({ fifo }) =>
      `The dead-letter queue must be a ${fifo ? 'FIFO' : 'standard'} queue, like the queue itself.`,
  },
  {
    broken: ({ ledgerDays, retentionSeconds, deadLetterRetentionSeconds }) =>
      ledgerDays * 86_400 < retentionSeconds + deadLetterRetentionSeconds,
    message: ({ ledgerDays, retentionSeconds, deadLetterRetentionSeconds }) =>
      `ledgerRetention is ${ledgerDays} days, but a message can live for ` +
      `${Math.ceil((retentionSeconds + deadLetterRetentionSeconds) / 86_400)} days in both queues together. A late message would run its handler twice. Increase ledgerRetention.`,
  },
  {
    broken: ({ ledgerDays }) => !within(ledgerDays, 1, 3650) || !Number.isInteger(ledgerDays),
    message: ({ ledgerDays }) => `ledgerRetention must be 1 to 3650 whole days, but is ${ledgerDays}.`,
  },
  {
    broken: ({ visibilitySeconds, timeoutSeconds }) =>
      visibilitySeconds !== undefined && timeoutSeconds !== undefined && visibilitySeconds < timeoutSeconds,
    message: ({ visibilitySeconds, timeoutSeconds }) =>
      `visibilityTimeout is ${visibilitySeconds} seconds, but Lambda needs at least the function's timeout of ${timeoutSeconds}. ` +
      'Leave it out to use six times the timeout.',
  },
  {
    broken: ({ visibilitySeconds }) => !within(visibilitySeconds, 0, 43_200),
    message: ({ visibilitySeconds }) =>
      `visibilityTimeout must be at most 12 hours, but is ${visibilitySeconds} seconds.`,
  },
  {
    broken: ({ maxConcurrency = 2 }) => !within(maxConcurrency, 2, 1000) || !Number.isInteger(maxConcurrency),
    message: ({ maxConcurrency }) =>
      `maxConcurrency must be 2 to 1000, but is ${maxConcurrency}. To handle one event at a time, put all events into one group on a FIFO queue.`,
  },
  {
    broken: ({ batchSize }) => !within(batchSize, 1, 10) || !Number.isInteger(batchSize),
    message: ({ batchSize }) => `batchSize must be 1 to 10, but is ${batchSize}.`,
  },
  {
    broken: ({ otherConsumer }) => otherConsumer !== undefined,
    message: ({ otherConsumer }) =>
      `The function already serves ${otherConsumer}. Use a separate function for each consumer.`,
  },
  {
    broken: ({ elsewhere }) => elsewhere.length > 0,
    message: ({ elsewhere }) =>
      `${elsewhere.join(' and ')} must be in the account and Region of the consumer, because its handlers write them in one transaction.`,
  },
]

/** CloudFormation replaces a table or queue if one of these changes. */
const REPLACING_PROPS: readonly string[] = ['fifo', 'queueName', 'tableName']

function describeMisplaced(props: readonly string[], resource: 'table' | 'queue'): string {
  const adviceFor = (prop: string): string =>
    REPLACING_PROPS.includes(prop)
      ? `Leave ${prop} out, because changing it replaces a deployed ${resource}.`
      : `Set ${prop} where you create the ${resource}.`

  return `${props.join(' and ')} cannot change an existing ${resource}. ${props.map(adviceFor).join(' ')}`
}

function within(value: number | undefined, min: number, max: number): boolean {
  return value === undefined || (value >= min && value <= max)
}
