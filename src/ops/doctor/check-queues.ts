import { shellQuote } from '../../base/words.ts'
import { DEFAULT_LEDGER_DAYS, VARIABLES } from '../../deployment/settings.ts'
import { type ConsumerFacts, type Finding, missingFinding, type QueueFacts, shellFix } from './deployment.ts'

/** The highest values that SQS allows. */
const MAX_RETENTION_SECONDS = 1_209_600
const MAX_RECEIVES = 1000
/**
 * The lowest acceptable `maxReceiveCount`. SQS counts a receive even if Lambda is throttled and never runs the
 * consumer. With a lower value, a day of throttling could move healthy messages to the DLQ.
 */
const FEW_RECEIVES = 100
const DEFAULT_VISIBILITY_SECONDS = 1800
/** With `MAX_RECEIVES`, a message still waits over three days for a function that cannot start. */
const SHORTEST_VISIBILITY_SECONDS = 300
const DAY_SECONDS = 86_400

const NO_QUEUE =
  'New events stay in the outbox table. A deleted queue loses its messages: once it is back, follow "After a queue was purged" in docs/operate/lost-events.md.'
const NO_COPY = 'Dead letters are kept only in the ledger, and SQS cannot move failing messages out of the queue.'

/**
 * Checks the settings of a consumer's queue and DLQ against each other, the function's timeout, and the ledger's
 * retention.
 */
export function checkQueues(consumer: ConsumerFacts): readonly Finding[] {
  const { queue, deadLetterQueue, queueUrl, deadLetterQueueUrl } = consumer
  if (queue === undefined) return [missingFinding(`queue ${nameOf(queueUrl)}`, NO_QUEUE, 'OutboxConsumer.queue')]
  if (deadLetterQueue === undefined) {
    const resource = `dead-letter queue ${nameOf(deadLetterQueueUrl)}`
    return [missingFinding(resource, NO_COPY, 'OutboxConsumer.deadLetterQueue')]
  }

  return [
    ...checkKind(consumer.name, queue, deadLetterQueue),
    ...[queue, deadLetterQueue].flatMap(checkThroughput),
    ...checkVisibility(consumer, queue),
    ...checkRetention(queue, deadLetterQueue),
    ...checkAssumedRetention(consumer, queue),
    ...checkRedrivePolicy(queue, deadLetterQueue),
    ...checkLedgerRetention(consumer, queue, deadLetterQueue),
  ]
}

function checkKind(consumer: string, queue: QueueFacts, dead: QueueFacts): readonly Finding[] {
  if (queue.fifo === dead.fifo) return []
  return [
    {
      severity: 'error',
      resource: `dead-letter queue ${nameOf(dead.url)}`,
      wrong: `is a ${kindOf(dead)} queue, and the queue of ${consumer} is a ${kindOf(queue)} queue`,
      effect: NO_COPY,
      property: 'OutboxConsumer.deadLetterQueue',
      command: 'the type of a queue cannot be changed: leave out `deadLetterQueue`, and the construct creates one',
    },
  ]
}

function checkThroughput(queue: QueueFacts): readonly Finding[] {
  const { fifo, deduplicationScope, throughputLimit, url } = queue
  if (!fifo || (deduplicationScope === 'messageGroup' && throughputLimit === 'perMessageGroupId')) return []

  const attributes = { DeduplicationScope: 'messageGroup', FifoThroughputLimit: 'perMessageGroupId' }
  return [
    queueFinding(url, {
      severity: 'warning',
      wrong: 'does not have high throughput enabled',
      effect: 'It takes 300 requests per second instead of thousands, so a backlog takes longer.',
      property: 'deduplicationScope and fifoThroughputLimit of the queue',
      attributes,
    }),
  ]
}

function checkVisibility({ handler }: ConsumerFacts, queue: QueueFacts): readonly Finding[] {
  const { url, visibilitySeconds, redrive } = queue
  const sixTimeouts = 6 * (handler?.timeoutSeconds ?? 0)
  const needed = Math.max(sixTimeouts, DEFAULT_VISIBILITY_SECONDS)
  const isLongEnough = visibilitySeconds >= Math.max(sixTimeouts, SHORTEST_VISIBILITY_SECONDS)
  if (visibilitySeconds >= needed || (isLongEnough && (redrive?.maxReceiveCount ?? 0) >= MAX_RECEIVES)) return []

  const tooShort = visibilitySeconds < (handler?.timeoutSeconds ?? 0)
  const comparison =
    handler === undefined
      ? `, which is less than the recommended ${needed} s`
      : `, and the function may run for ${handler.timeoutSeconds} s`
  const but = isLongEnough ? `, which needs a maxReceiveCount of ${MAX_RECEIVES}` : comparison
  return [
    queueFinding(url, {
      severity: tooShort ? 'error' : 'warning',
      wrong: `has a visibility timeout of ${visibilitySeconds} s${but}`,
      effect: tooShort
        ? 'Messages are delivered again while they are being handled.'
        : 'While the function cannot start, SQS moves its messages to the dead-letter queue too soon.',
      property: 'OutboxConsumer.visibilityTimeout',
      attributes: { VisibilityTimeout: String(needed) },
    }),
  ]
}

function checkRetention(queue: QueueFacts, dead: QueueFacts): readonly Finding[] {
  if (dead.retentionSeconds >= queue.retentionSeconds) return []
  return [
    queueFinding(dead.url, {
      severity: 'error',
      wrong: `keeps messages for ${days(dead)} days, less than the ${days(queue)} days of its queue`,
      effect: 'A dead letter that exists only in this queue can expire before you redrive it.',
      property: 'retentionPeriod of the dead-letter queue',
      attributes: { MessageRetentionPeriod: String(MAX_RETENTION_SECONDS) },
    }),
  ]
}

/**
 * Checks that the consumer does not overestimate its queue's retention period. Shortly before SQS would delete a
 * waiting message, the consumer saves it as a dead letter. If the assumed period is too long, SQS deletes the message
 * first.
 */
function checkAssumedRetention({ handler }: ConsumerFacts, queue: QueueFacts): readonly Finding[] {
  const variable = VARIABLES.queueRetentionSeconds
  if (handler === undefined || handler.environmentError !== undefined) return []
  if (Number(handler.environment[variable] ?? MAX_RETENTION_SECONDS) <= queue.retentionSeconds) return []

  return [
    {
      severity: 'warning',
      resource: `queue ${nameOf(queue.url)}`,
      wrong: `keeps messages for ${days(queue)} days, less than its function assumes`,
      effect: 'SQS can delete an event that waits for a pause or a retry, before it becomes a dead letter.',
      property: 'OutboxConsumer.retentionPeriod',
      command: `keep messages for 14 days, or set ${variable}=${queue.retentionSeconds} for ${handler.name}`,
    },
  ]
}

function checkRedrivePolicy({ url, redrive }: QueueFacts, dead: QueueFacts): readonly Finding[] {
  if (redrive?.targetArn === dead.arn && redrive.maxReceiveCount >= FEW_RECEIVES) return []

  const policy = { deadLetterTargetArn: dead.arn, maxReceiveCount: MAX_RECEIVES }
  const wrong = describeWrongPolicy(redrive, dead)
  return [
    queueFinding(url, {
      severity: redrive === undefined ? 'warning' : 'error',
      wrong,
      effect:
        redrive === undefined
          ? 'If no function handles a message, SQS deletes it when it expires.'
          : 'Events become dead letters before a handler has run, or in a queue without alarms.',
      property: 'deadLetterQueue.maxReceiveCount of the queue',
      attributes: { RedrivePolicy: JSON.stringify(policy) },
    }),
  ]
}

function describeWrongPolicy(redrive: QueueFacts['redrive'], dead: QueueFacts): string {
  if (redrive === undefined) return 'has no redrive policy'
  if (redrive.targetArn !== dead.arn) return 'moves failed messages to another dead-letter queue'
  return `moves a message to the dead-letter queue after only ${redrive.maxReceiveCount} receives`
}

/**
 * Checks that ledger rows are kept longer than a message can stay in the queue and then the DLQ. Once its ledger row
 * has expired, a late duplicate would be handled again.
 */
function checkLedgerRetention(consumer: ConsumerFacts, queue: QueueFacts, dead: QueueFacts): readonly Finding[] {
  const kept = Number(consumer.handler?.environment['LEDGER_KEEP_DAYS'] ?? DEFAULT_LEDGER_DAYS)
  const longest = (queue.retentionSeconds + dead.retentionSeconds) / DAY_SECONDS
  if (kept >= longest) return []

  return [
    {
      severity: 'error',
      resource: `ledger table ${consumer.ledgerName}`,
      wrong: `keeps events for ${kept} days, but a message can live for ${Math.round(longest)} days`,
      effect: 'An event that is redriven late can be handled twice.',
      property: 'OutboxConsumer.ledgerRetention',
      command: `set LEDGER_KEEP_DAYS=${Math.ceil(longest)} for ${consumer.handlerName}`,
    },
  ]
}

type QueueFix = Pick<Finding, 'severity' | 'wrong' | 'effect' | 'property'> & {
  readonly attributes: Readonly<Record<string, string>>
}

function queueFinding(url: string, { attributes, ...rest }: QueueFix): Finding {
  return {
    ...rest,
    resource: `queue ${nameOf(url)}`,
    ...shellFix(
      `aws sqs set-queue-attributes --queue-url ${shellQuote(url)} --attributes ${shellQuote(JSON.stringify(attributes))}`,
    ),
    fix: { kind: 'queue', url, attributes },
  }
}

function nameOf(url: string): string {
  return url.split('/').at(-1) ?? url
}

function kindOf({ fifo }: QueueFacts): string {
  return fifo ? 'FIFO' : 'standard'
}

function days({ retentionSeconds }: QueueFacts): number {
  return Math.round((retentionSeconds / DAY_SECONDS) * 10) / 10
}
