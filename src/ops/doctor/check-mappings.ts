import { shellQuote } from '../../base/words.ts'
import { trustsMapping, VARIABLES } from '../../deployment/settings.ts'
import { checkFilters } from './check-filters.ts'
import {
  type ConsumerFacts,
  type Deployment,
  type Finding,
  type MappingChange,
  type MappingFacts,
  missingFinding,
  shellFix,
  uncheckedFinding,
} from './deployment.ts'

/** The retry limit and maximum record age that the CDK constructs set on the relay's event source mapping. */
const RETRIES = 10
const MAX_AGE_SECONDS = 82_800
const DAY_SECONDS = 86_400

const ONLY_SWEEPER = 'Only the sweeper delivers events, up to 3 minutes late.'
const NOT_HANDLED = 'No event is handled. Messages stay in the queue until they expire.'
const DELETES =
  'Events are lost: Lambda deletes the whole batch, also the messages that must be retried or must wait. `verify` finds them.'
const THROWS =
  'No event is lost, because the consumer throws if a message must stay. But each retry and each wait counts as an error, and Lambda polls more slowly.'
const MAY_DELETE = `Events are lost, unless the function has ${VARIABLES.consumer} without ${VARIABLES.batchItemFailures}. Its variables were not read. \`verify\` finds lost events.`
const NOT_REPEATED =
  'Lambda does not repeat a record that has failed. The sweeper delivers its event, up to 3 minutes late.'
const BLOCKED = 'A failing batch blocks its shard. The sweeper delivers newer events, up to 3 minutes late.'

/* A procedure can disable a mapping on purpose. `doctor --fix` cannot tell, so it leaves such a mapping to the operator. */
const MAY_BE_MOVING =
  'a move of a handler or a restore disables a mapping on purpose, and enabling it too early runs events out of order or twice. If neither is in progress, enable it where you deploy the function, or'
const MAY_HAVE_FAILED_OVER =
  'a failover disables the mappings of the relay on purpose, because two senders could deliver events out of order. If no other Region has taken over'

/** Checks the event source mapping between the stream of the outbox table and the relay. */
export function checkRelayMapping(deployment: Deployment): readonly Finding[] {
  const { outboxTable, relayMappings, names } = deployment
  const stream = outboxTable?.streamArn
  // If the table has no stream, there is no mapping to check. `checkOutboxTable` reports the missing stream.
  if (stream === undefined || names.relay === undefined) return []

  const current = relayMappings.find(({ sourceArn }) => sourceArn === stream)
  if (current === undefined) return [noStreamMapping(names.relay, stream, relayMappings)]

  const resource = `mapping of the relay (${current.id})`
  const { retries = -1, maxAgeSeconds = -1, bisects, filters, encryptsFilters } = current
  const settings: readonly Setting[] = [
    enabledSetting(current, ONLY_SWEEPER, relayRisk(deployment)),
    reportsFailuresSetting(current, NOT_REPEATED),
    {
      isRight: retries >= 0 && retries <= 100,
      wrong: `retries a failing batch ${retries < 0 ? 'without a limit' : `up to ${retries} times`}`,
      effect: BLOCKED,
      property: 'retryAttempts',
      change: { MaximumRetryAttempts: RETRIES },
    },
    {
      isRight: maxAgeSeconds >= 0 && maxAgeSeconds < DAY_SECONDS,
      wrong: 'has no age limit below 24 hours',
      effect: 'The stream deletes records after 24 hours, and no metric counts them.',
      property: 'maxRecordAge',
      change: { MaximumRecordAgeInSeconds: MAX_AGE_SECONDS },
    },
    {
      isRight: bisects,
      wrong: 'does not split a failing batch',
      effect: BLOCKED,
      property: 'bisectBatchOnError',
      change: { BisectBatchOnFunctionError: true },
    },
    ...(encryptsFilters ? [] : [filterSetting(deployment, filters)]),
  ]

  return [
    ...findWrong(resource, current.id, settings),
    ...noteEncryptedFilters(resource, current),
    ...checkStart(resource, current),
  ]
}

/** Checks the event source mappings between a consumer's queue and its function. */
export function checkQueueMappings(consumer: ConsumerFacts): readonly Finding[] {
  const { name, handlerName, handler, ownFunction, queue, mappings } = consumer
  if (queue === undefined || (handlerName === undefined && !ownFunction)) return []

  const [first, ...others] = mappings.filter(({ sourceArn }) => sourceArn === queue.arn)
  if (first === undefined) {
    const finding = missingFinding(`mapping of consumer ${name}`, NOT_HANDLED, 'OutboxConsumer.handler')
    return [ownFunction ? { ...finding, command: `deploy its function, with the event source ${queue.arn}` } : finding]
  }

  const effectOf = (mapping: MappingFacts): string => {
    if (mapping !== first || handler === undefined || handler.environmentError !== undefined)
      return ownFunction ? MAY_DELETE : DELETES
    return trustsMapping(handler.environment) ? DELETES : THROWS
  }

  return [first, ...others.filter(isEnabled)].flatMap((mapping) => {
    const resource = `mapping of consumer ${name} (${mapping.id})`
    const settings = [
      enabledSetting(mapping, NOT_HANDLED, MAY_BE_MOVING),
      reportsFailuresSetting(mapping, effectOf(mapping)),
    ]
    return [
      ...findWrong(resource, mapping.id, settings),
      ...checkNoFilter(resource, mapping, ownFunction),
      ...noteEncryptedFilters(resource, mapping),
      ...(mapping === first ? [] : [secondReader(resource, mapping)]),
    ]
  })
}

/**
 * Reports a filter on a consumer's event source mapping, because Lambda deletes the messages that do not match it. By
 * default this is only advice, since an existing stack may drop unneeded events on purpose. `isError` makes it an
 * error.
 */
function checkNoFilter(resource: string, { id, filters }: MappingFacts, isError = false): readonly Finding[] {
  if (filters.length === 0) return []

  return [
    {
      ...(isError ? { severity: 'error' } : { severity: 'warning', advice: true }),
      resource,
      wrong: 'has a filter',
      effect: 'Lambda deletes each message that does not match it. No handler gets these events.',
      property: 'filters of the EventSourceMapping: leave them out, after the first step of the fix',
      ...shellFix(
        `aws lambda update-event-source-mapping --uuid ${id} --filter-criteria '{}'`,
        'first deploy `ignore` or `when` for the events that it drops, or they run or become dead letters. Then remove the filter where you deploy the function, or',
      ),
    },
  ]
}

/** Encrypting filters is not a mistake, so this is only a note, which passes `--strict`. */
function noteEncryptedFilters(resource: string, { id, encryptsFilters }: MappingFacts): readonly Finding[] {
  if (!encryptsFilters) return []

  const advice = 'read them with a role that has kms:Decrypt on that key'
  const finding = uncheckedFinding({
    resource: `filters of the ${resource}`,
    reason: 'encrypted with a KMS key',
    advice,
  })
  const effect = 'A wrong filter would keep events from the function.'
  return [{ ...finding, note: true, effect, ...shellFix(`aws lambda get-event-source-mapping --uuid ${id}`, advice) }]
}

function secondReader(resource: string, { functionName }: MappingFacts): Finding {
  return {
    severity: 'warning',
    advice: true,
    resource,
    wrong: `lets a second function read the queue (${functionName})`,
    effect: 'Each event reaches only one of the two. The settings of this function were not checked.',
    property: 'one OutboxConsumer for each function',
    command: 'remove one of the two mappings where you deploy it',
  }
}

function noStreamMapping(relay: string, stream: string, mappings: readonly MappingFacts[]): Finding {
  const other = mappings.find(({ sourceArn }) => sourceArn.includes('/stream/'))
  return {
    severity: 'error',
    resource: 'mapping of the relay',
    wrong:
      other === undefined
        ? 'does not exist'
        : `reads an old stream of the table (${other.sourceArn.split('/').at(-1)})`,
    effect: ONLY_SWEEPER,
    property: 'TransactionalOutbox.table',
    ...shellFix(
      `aws lambda create-event-source-mapping --function-name ${relay} --event-source-arn ${stream} --starting-position TRIM_HORIZON`,
      'deploy the stack with the current stream. If that changes nothing',
    ),
  }
}

function checkStart(resource: string, { id, startingPosition }: MappingFacts): readonly Finding[] {
  if (startingPosition === 'TRIM_HORIZON') return []

  return [
    {
      severity: 'warning',
      resource,
      wrong: `starts at ${startingPosition}`,
      effect: 'Events written while a mapping is created are delivered by the sweeper, up to 3 minutes late.',
      property: 'startingPosition',
      ...shellFix(
        `aws lambda delete-event-source-mapping --uuid ${id}`,
        'this cannot be changed in place. Delete the mapping, set its starting position to TRIM_HORIZON in your stack, and deploy that. Until then, only the sweeper delivers',
      ),
    },
  ]
}

function filterSetting(deployment: Deployment, filters: readonly string[]): Setting {
  const { fault, patterns } = checkFilters(deployment, filters)
  const Filters = patterns.map((pattern) => ({ Pattern: JSON.stringify(pattern) }))
  return {
    isRight: fault === undefined,
    wrong: '',
    effect: '',
    ...fault,
    property: 'filters',
    change: { FilterCriteria: { Filters } },
  }
}

/** Checks the event source mapping of an SQS queue that the relay uses to invoke itself. */
export function checkHintMapping(
  deployment: Deployment,
  resource: string,
  mapping: MappingFacts,
  batchSize: number,
  effect: string,
): readonly Finding[] {
  const batches: Setting = {
    isRight: (mapping.batchSize ?? batchSize) <= batchSize,
    wrong: `has a batch size above ${batchSize}`,
    effect: 'Events wait for the other messages of their batch.',
    property: 'batchSize',
    change: { BatchSize: batchSize },
  }
  const enabled = enabledSetting(mapping, effect, relayRisk(deployment))
  return findWrong(`${resource} (${mapping.id})`, mapping.id, [enabled, batches])
}

/** In a single Region, enabling the relay does no harm, because the sweeper sends the same events anyway. */
function relayRisk({ outboxTable }: Deployment): string | undefined {
  return outboxTable?.hasReplicas ? MAY_HAVE_FAILED_OVER : undefined
}

/** A setting of an event source mapping that `doctor` checks, and the change that fixes it if it is wrong. */
type Setting = Pick<Finding, 'wrong' | 'effect' | 'property'> & {
  readonly isRight: boolean
  readonly change: MappingChange
  /** When the change does harm. If set, `doctor` prints this before the command, and never makes the change itself. */
  readonly risk?: string | undefined
}

export function isEnabled({ state }: MappingFacts): boolean {
  return ['Enabled', 'Enabling', 'Creating', 'Updating'].includes(state)
}

function enabledSetting(mapping: MappingFacts, effect: string, risk: string | undefined): Setting {
  return {
    isRight: isEnabled(mapping),
    wrong: `is ${mapping.state.toLowerCase()}`,
    effect,
    property: 'enabled',
    change: { Enabled: true },
    risk,
  }
}

function reportsFailuresSetting(mapping: MappingFacts, effect: string): Setting {
  return {
    isRight: mapping.reportsFailures,
    wrong: 'does not report partial batch failures',
    effect,
    property: 'reportBatchItemFailures',
    change: { FunctionResponseTypes: ['ReportBatchItemFailures'] },
  }
}

function findWrong(resource: string, id: string, settings: readonly Setting[]): readonly Finding[] {
  return settings
    .filter(({ isRight }) => !isRight)
    .map(({ wrong, effect, property, change, risk }) => ({
      severity: 'error',
      resource,
      wrong,
      effect,
      property: `${property} of the EventSourceMapping`,
      ...shellFix(`aws lambda update-event-source-mapping --uuid ${id} ${flagOf(change)}`, risk),
      ...(risk === undefined && { fix: { kind: 'mapping', id, change } }),
    }))
}

/** Formats a change as an AWS CLI option. For example, `{ BatchSize: 10 }` becomes `--batch-size 10`. */
function flagOf(change: MappingChange): string {
  const [[name, value] = ['', '']] = Object.entries(change)
  const flag = name.replace(/[A-Z]/g, (letter, at) => (at === 0 ? '' : '-') + letter.toLowerCase())
  // A boolean flag of the AWS CLI takes no value.
  if (value === true) return `--${flag}`
  if (Array.isArray(value)) return `--${flag} ${value.join(' ')}`
  return `--${flag} ${typeof value === 'object' ? shellQuote(JSON.stringify(value)) : value}`
}
