import { Annotations, Resource, Stack } from 'aws-cdk-lib'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { CfnQueue, IQueue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { invalidSetting } from '../../src/base/options.ts'
import {
  type ConsumerDeclaration,
  type ConsumerOutline,
  checkDeclaration,
  describeShortTimeout,
  handledTypes,
  longestTimeLimit,
  outlineOf,
  type Selection,
} from '../../src/deployment/declaration.ts'
import { describePattern, patternsInHandlers } from '../../src/deployment/patterns.ts'
import type { RouteSetting } from '../../src/deployment/settings.ts'
import { deployedStack, usesStackOf } from '../stacks.ts'
import { timeoutOf } from './consumer-function.ts'

/* What the constructs check if they know the options of `createConsumer`. */

type DeclaredProps = {
  readonly handler: IFunction
  readonly consumer?: ConsumerDeclaration
  readonly consumerName?: string
  readonly fifo?: boolean
  readonly queue?: IQueue
}

/** Returns the outline of `consumer`, if it is set. Throws `INVALID_SETTING` if the other settings do not fit it. */
export function readDeclaration(scope: Construct, props: DeclaredProps): ConsumerOutline | undefined {
  const { consumer, consumerName, queue, fifo = true } = props
  const { path } = scope.node
  if (consumer === undefined) {
    // A wrong import gives undefined. Without types, the consumer would get every event.
    if ('consumer' in props) warn(scope, 'consumer-undefined', '`consumer` is undefined. Check its import.')
    return undefined
  }
  checkDeclaration(`${path}: consumer`, consumer)
  if (consumerName !== undefined && consumerName !== consumer.name)
    throw invalidSetting(
      `${path}: consumerName`,
      `is "${consumerName}", but the consumer is "${consumer.name}". Leave it out`,
    )
  const holding = consumer.handlers.find(({ onDeadLetter }) => onDeadLetter === 'hold')
  if (holding !== undefined && !(queue?.fifo ?? fifo))
    throw invalidSetting(
      `${path}: the handler ${consumer.name}/${holding.name}`,
      "has onDeadLetter: 'hold', which needs a FIFO queue. Each of its events would become a dead letter. Use a FIFO queue, or remove that option",
    )
  warnOfPatterns(scope, patternsInHandlers(consumer))
  const timeoutSeconds = timeoutOf(props.handler)?.toSeconds() ?? Number.POSITIVE_INFINITY
  const tooShort = describeShortTimeout(longestTimeLimit(consumer), timeoutSeconds)
  if (tooShort !== undefined) warn(scope, 'short-timeout', tooShort)
  return outlineOf(consumer)
}

/** Throws `INVALID_SETTING` if `type` leaves out a handled type. Warns if it has one that the consumer would refuse. */
export function checkTypes(scope: Construct, outline: ConsumerOutline, type: Selection['type']): void {
  const handled = handledTypes(outline)
  if (type === undefined || handled === undefined) return
  const listed = [type].flat()
  const missing = handled.filter((one) => !listed.includes(one))
  if (missing.length > 0)
    throw invalidSetting(
      `${scope.node.path}: type`,
      `leaves out ${missing.join(', ')}, which ${outline.name} handles. Leave \`type\` out: the types come from \`consumer\``,
    )
  const unknown = listed.filter((one) => !handled.includes(one) && !outline.ignore.includes(one))
  if (unknown.length > 0)
    warn(
      scope,
      'unhandled-type',
      `${outline.name} neither handles nor ignores ${unknown.join(', ')}. Such events become dead letters.`,
    )
}

export function warnOfPatterns(scope: Construct, patterns: readonly string[]): void {
  for (const pattern of patterns) warn(scope, 'pattern', describePattern(pattern))
}

type RoutedConsumer = Construct & {
  readonly queue: IQueue
  readonly consumerName: string | undefined
  readonly outline: ConsumerOutline | undefined
}

/** Those routes of an outbox that send to the queue of this consumer. */
export function routesTo(
  consumer: RoutedConsumer,
  outbox: Construct,
  routes: readonly RouteSetting[],
): readonly RouteSetting[] {
  const { queue } = consumer
  const isNear = deployedStack(Stack.of(consumer)) === deployedStack(Stack.of(outbox)) || usesStackOf(consumer, outbox)
  // Another stage of the app may have a queue with the same fixed name or address.
  if (!isNear && !Resource.isOwnedResource(queue)) return []
  // An outbox knows a queue only by its name if the queue's stack uses the outbox.
  const name: unknown = isNear && Stack.of(queue).resolve((queue.node.defaultChild as CfnQueue | undefined)?.queueName)
  const isQueue = (url = ''): boolean =>
    url === queue.queueUrl || (typeof name === 'string' && url.endsWith(`/${name}`))
  return routes.filter(({ to }) => to.some(({ queueUrl }) => isQueue(queueUrl)))
}

/** Warns of handled types that these routes do not send. It is no error, because a bus or another outbox may send them. */
export function warnOfUnrouted(consumer: RoutedConsumer, routes: readonly RouteSetting[]): void {
  const isSent = (one: string): boolean => routes.some(({ type = one }) => [type].flat().includes(one))
  const missing = (consumer.outline && handledTypes(consumer.outline))?.filter((one) => !isSent(one)) ?? []
  if (missing.length > 0)
    warn(
      consumer,
      'unrouted-type',
      `No route sends ${missing.join(', ')} to ${consumer.consumerName}, which has a handler for it. Set the route's \`type\` to \`handledTypes()\` of this construct.`,
    )
}

/** Returns an error for two consumers of one outbox that have one name. If neither has `consumer`, it is only a warning. */
export function findSameNames(consumers: readonly RoutedConsumer[]): string[] {
  const byName = Map.groupBy(consumers, ({ consumerName, node }) => consumerName ?? node.id)
  return [...byName].flatMap(([name, same]) => {
    const [first, second] = same
    if (first === undefined || second === undefined) return []
    const paths = same.map(({ node }) => node.path).join(' and ')
    const message = `${paths} have the same name, "${name}". The commands could not tell them apart. Give each consumer its own name.`
    if (same.some(({ outline }) => outline !== undefined)) return [message]
    if (same.some(({ consumerName }) => consumerName !== undefined)) warn(second, 'same-name', message)
    return []
  })
}

function warn(scope: Construct, id: string, message: string): void {
  Annotations.of(scope).addWarningV2(`dynamodb-outbox:${id}`, message)
}
