import { Annotations, Resource, Stack } from 'aws-cdk-lib'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { CfnQueue, IQueue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { checkMatchedNames } from '../../src/base/matched-name.ts'
import { checkOptions, invalidSetting } from '../../src/base/options.ts'
import { CONSUMER_OPTIONS } from '../../src/deployment/consumer-options.ts'
import {
  type ConsumerDeclaration,
  type ConsumerOutline,
  checkDeclaration,
  describeShortTimeout,
  handledTypes,
  longestTimeLimit,
  outlineOf,
  type RouteFilter,
} from '../../src/deployment/declaration.ts'
import { describePattern, patternsInHandlers } from '../../src/deployment/patterns.ts'
import type { RouteSetting } from '../../src/deployment/settings.ts'
import { topLevelStack, usesStackOf } from '../stacks.ts'
import { timeoutOf } from './consumer-function.ts'

/*
 * Checks a construct's props and routes against the consumer's handlers at synthesis. The handlers are known only if
 * the user passes the options of `createConsumer` in the `consumer` prop.
 */

type DeclaredProps = {
  readonly handler: IFunction
  readonly consumer?: ConsumerDeclaration
  readonly consumerName?: string
  readonly fifo?: boolean
  readonly queue?: IQueue
}

/**
 * Returns the handler names and event types from the `consumer` prop, or undefined if that prop is not set. Throws
 * `INVALID_SETTING` if other props conflict with `consumer`.
 */
export function readDeclaration(scope: Construct, props: DeclaredProps): ConsumerOutline | undefined {
  const { consumer, consumerName, queue, fifo = true } = props
  const { path } = scope.node
  if (consumer === undefined) {
    // An explicit `consumer: undefined` usually comes from a wrong import. Warn about it, because without the handlers'
    // event types to filter by, the queue would receive every event.
    if ('consumer' in props) warn(scope, 'consumer-undefined', '`consumer` is undefined. Check its import.')
    return undefined
  }

  checkDeclaration(`${path}: consumer`, consumer)
  checkOptions(`${path}: consumer`, consumer, CONSUMER_OPTIONS)
  if (consumerName !== undefined && consumerName !== consumer.name)
    throw invalidSetting(
      `${path}: consumerName`,
      `is "${consumerName}", but the consumer is "${consumer.name}". Leave it out`,
    )

  const holding = consumer.handlers.find(({ onDeadLetter }) => onDeadLetter === 'hold')
  if (holding !== undefined && !(queue?.fifo ?? fifo))
    throw invalidSetting(
      `${path}: the handler ${consumer.name}/${holding.name}`,
      `has onDeadLetter: 'hold', which needs a FIFO queue. Each of its events would become a dead letter. Remove that option. Changing \`fifo\` replaces a deployed queue, so to switch, follow "Replace a consumer or its queue" in docs/reference/deployment.md`,
    )

  warnOfPatterns(scope, patternsInHandlers(consumer))
  // A `SingletonFunction` has no `timeout`. It stores its function in `lambdaFunction`.
  const handler: IFunction = Reflect.get(props.handler, 'lambdaFunction') ?? props.handler
  const timeoutSeconds = timeoutOf(handler)?.toSeconds() ?? Number.POSITIVE_INFINITY
  const tooShort = describeShortTimeout(longestTimeLimit(consumer), timeoutSeconds)
  if (tooShort !== undefined) warn(scope, 'short-timeout', tooShort)

  return outlineOf(consumer)
}

/**
 * Checks the route's `type` filter against the consumer's handlers. Throws `INVALID_SETTING` if the filter omits an
 * event type that has a handler. Warns if it includes a type that the consumer neither handles nor ignores.
 */
export function checkTypes(scope: Construct, outline: ConsumerOutline, type: RouteFilter['type']): void {
  checkMatchedNames(`${scope.node.path}: type`, type)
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

/** Returns the outbox's routes that send to this consumer's queue. */
export function routesTo(
  consumer: RoutedConsumer,
  outbox: Construct,
  routes: readonly RouteSetting[],
): readonly RouteSetting[] {
  const { queue } = consumer
  const isNear = topLevelStack(Stack.of(consumer)) === topLevelStack(Stack.of(outbox)) || usesStackOf(consumer, outbox)
  // Match no route if the queue is imported and the consumer's stack is unrelated to the outbox's stack. A route with
  // the same queue name or URL may mean the queue of another CDK stage.
  if (!isNear && !Resource.isOwnedResource(queue)) return []

  // Compare the queue's name as well as its URL. If the queue's stack depends on the outbox's stack, using
  // `queue.queueUrl` in the route would be a circular reference. The route then has a URL built from the queue's name.
  const name: unknown = isNear && Stack.of(queue).resolve((queue.node.defaultChild as CfnQueue | undefined)?.queueName)
  const isQueue = (url = ''): boolean =>
    url === queue.queueUrl || (typeof name === 'string' && url.endsWith(`/${name}`))
  return routes.filter(({ to }) => to.some(({ queueUrl }) => isQueue(queueUrl)))
}

/** Returns a validation error for each consumer whose queue would get only the data of events, which it cannot read. */
export function findDataBodies(
  consumers: readonly RoutedConsumer[],
  outbox: Construct,
  routes: readonly RouteSetting[],
): string[] {
  const to = routes.flatMap((route) => route.to).filter(({ kind, body }) => kind === 'sqs' && body === 'data')
  return consumers
    .filter((consumer) => routesTo(consumer, outbox, [{ to }]).length > 0)
    .map(
      ({ node }) =>
        `A route with body: 'data' leads to the queue of ${node.path}, which needs whole events. Remove that option. It is for queues that other code reads.`,
    )
}

/**
 * Warns if the consumer has a handler for an event type that none of `routes` sends. This is not an error, because an
 * event bus or another outbox may deliver that type.
 */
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

export function warn(scope: Construct, id: string, message: string): void {
  Annotations.of(scope).addWarningV2(`dynamodb-outbox:${id}`, message)
}
