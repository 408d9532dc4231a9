import { CfnParameter, Fn, Stack } from 'aws-cdk-lib'
import { Annotations, Match } from 'aws-cdk-lib/assertions'
import { EventBus } from 'aws-cdk-lib/aws-events'
import type { CfnFunction } from 'aws-cdk-lib/aws-lambda'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { StringParameter } from 'aws-cdk-lib/aws-ssm'
import flags from 'aws-cdk-lib/recommended-feature-flags.json' with { type: 'json' }
import { describe, expect, it } from 'vitest'
import { findStartErrors, warnOfSharedFifo } from '../../../cdk/destinations/check-destinations.ts'
import {
  EventBridgeDestination,
  EventBridgeV2Destination,
  type OutboxDestination,
  SnsDestination,
  SqsDestination,
  TransactionalOutbox,
} from '../../../cdk/index.ts'
import { brokenRules, ROUTES_RULES } from '../../../cdk/rules.ts'
import { connectRoutes } from '../../../functions/runtime/destinations.ts'
import { readRelaySettings, relayEnvironment } from '../../../src/deployment/settings.ts'
import { compileRoutes } from '../../../src/destination/destinations.ts'
import { createEventBridgeV2Publisher } from '../../../src/destination/publishers/event-bridge-v2-publisher.ts'
import { createSnsPublisher } from '../../../src/destination/publishers/sns-publisher.ts'
import { createApp, synthesise } from '../../support/cdk/cdk.ts'

const custom = (setting: object): OutboxDestination => ({ bind: () => setting as never })
const withRoute = (to: (stack: Stack) => OutboxDestination) => () =>
  synthesise((stack) => new TransactionalOutbox(stack, 'Outbox', { routes: [{ to: to(stack) }] }))

describe('synthesis', () => {
  it.each<[string, (stack: Stack) => OutboxDestination, RegExp]>([
    [
      'an unknown detail',
      (stack) =>
        new EventBridgeDestination(EventBus.fromEventBusName(stack, 'Bus', 'shop'), { detail: 'payload' as never }),
      /detail must be "event" or "data"/,
    ],
    [
      'a name that is a number',
      (stack) => new SqsDestination(new Queue(stack, 'Queue'), { name: 7 as never }),
      /could not start. Destination 7: name must be a non-empty string/,
    ],
    [
      "a subscription's ARN for a topic",
      (stack) => new SnsDestination(Topic.fromTopicArn(stack, 'News', 'arn:aws:sns:us-east-1:111111111111:news:5f1c')),
      /"News": topicArn must be the ARN of a topic/,
    ],
    ['a custom kind without an entry', () => custom({ kind: 'archive', name: 'a' }), /"archive" needs a publisher/],
  ])('rejects %s', (_, to, message) => {
    expect(withRoute(to)).toThrow(message)
  })

  it.each<[string, (resource: CfnFunction) => void]>([
    ['sets', (resource) => Object.assign(resource, { code: { s3Bucket: 'own', s3Key: 'relay.zip' } })],
    ['overrides', (resource) => resource.addPropertyOverride('Code.S3Key', 'relay.zip')],
  ])('accepts a custom kind if an escape hatch %s the code of the functions', (_, replace) => {
    const build = (stack: Stack): void => {
      const routes = [{ to: custom({ kind: 'archive', name: 'a' }) }]
      const { relay, sweeper } = new TransactionalOutbox(stack, 'Outbox', { routes })
      for (const { node } of [relay, sweeper]) replace(node.defaultChild as CfnFunction)
    }
    expect(() => synthesise(build)).not.toThrow()
  })

  it('accepts a detail that is known only at deployment', () => {
    const to = (stack: Stack) => {
      const detail = new CfnParameter(stack, 'Detail').valueAsString as never
      return new EventBridgeDestination(EventBus.fromEventBusName(stack, 'Bus', 'shop'), { detail })
    }
    expect(withRoute(to)).not.toThrow()
  })
})

describe('an address from a context lookup', () => {
  const env = { account: '111111111111', region: 'us-east-1' }
  const queueArn = 'arn:aws:sqs:us-east-1:111111111111:orders'
  const toQueue = (stack: Stack, queueUrl: string) =>
    new SqsDestination(Queue.fromQueueAttributes(stack, 'Orders', { queueArn, queueUrl }))
  const lookUp = (stack: Stack, fallback?: string) => StringParameter.valueFromLookup(stack, 'address', fallback)
  const warningsOf = (to: (stack: Stack) => OutboxDestination, found?: string) => {
    const key = `ssm:account=${env.account}:parameterName=address:region=${env.region}`
    const stack = new Stack(createApp({ context: { ...flags, ...(found && { [key]: found }) } }), 'Shop', { env })
    new TransactionalOutbox(stack, 'Outbox', { routes: [{ to: to(stack) }] })
    return Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('could not start'))
  }

  it.each<[string, (stack: Stack) => OutboxDestination]>([
    ["a queue's URL", (stack) => toQueue(stack, lookUp(stack))],
    ["a V2 bus's ARN", (stack) => new EventBridgeV2Destination(lookUp(stack))],
    ['a placeholder that a test has typed', (stack) => toQueue(stack, 'dummy-value-for-address')],
    ["a topic's ARN", (stack) => new SnsDestination(Topic.fromTopicArn(stack, 'T', lookUp(stack, 'arn:aws:s:r:1:t')))],
    ["another stack's lookup", (stack) => toQueue(stack, lookUp(new Stack(stack.node.root, 'B', { env }), 'later'))],
  ])('gives only a warning before the lookup has run, for %s', (_, to) => {
    expect(warningsOf(to)).toHaveLength(1)
  })

  it('is checked once the lookup has run', () => {
    const to = (stack: Stack) => toQueue(stack, lookUp(stack))
    expect(warningsOf(to, 'http://127.0.0.1/111111111111/orders')).toEqual([])
    expect(() => warningsOf(to, 'orders')).toThrow('could not start')
  })

  it('does not excuse a kind without a publisher', () => {
    const to = (stack: Stack) => custom({ kind: 'archive', name: 'a', url: lookUp(stack) })
    expect(() => warningsOf(to)).toThrow('needs a publisher')
  })
})

describe("the verdict on a destination's values", () => {
  const SOUND = [
    { kind: 'sqs', queueUrl: 'http://127.0.0.1/111111111111/orders' },
    { kind: 'event-bus', busName: 'shop' },
    { kind: 'sns-topic', topicArn: 'arn:aws:sns:us-east-1:111111111111:orders' },
    { kind: 'event-bus-v2', busArn: `arn:aws:events:us-east-1:111111111111:event-busv2/shop/${'a'.repeat(25)}` },
  ]
  const SETTINGS = 'kind name queueUrl busName topicArn busArn body detail subject attributes client other'.split(' ')
  const nine = JSON.stringify(Object.fromEntries([...'abcdefghi'].map((name) => [name, 'type'])))
  const VALUES = [undefined, null, '', 5, ['data'], 'data', 'payload', 'headers.title', '{"a":"type"}', nine]
  const routes = SOUND.flatMap((sound) =>
    VALUES.flatMap((value) => SETTINGS.map((setting) => ({ to: [{ ...sound, name: 'n', [setting]: value }] }))),
  )
  const OPTIONAL = { 'sns-topic': createSnsPublisher, 'event-bus-v2': createEventBridgeV2Publisher }

  it.each([
    ['default', {}],
    ['all-destinations', OPTIONAL],
  ] as const)('is that of the relay in the bundle %s', (bundle, kinds) => {
    const starts = (route: object): boolean => {
      try {
        const settings = readRelaySettings(relayEnvironment({ tableName: 'outbox', routes: [route as never] }))
        return compileRoutes(connectRoutes(settings.routes, kinds)).publishers.length === 1
      } catch {
        return false
      }
    }
    const passes = (route: object): boolean => {
      const routes = [route as never]
      return [...findStartErrors(routes, bundle), ...brokenRules({ routes }, ROUTES_RULES)].length === 0
    }
    expect(routes.filter(starts).length).toBeGreaterThan(20)
    expect(routes.filter((route) => starts(route) !== passes(route))).toEqual([])
  })

  it("leaves any text to the publishers of the user's entry", () => {
    const errorsOf = (setting: object) => findStartErrors([{ to: [{ kind: 'sqs', name: 'n', ...setting }] }], 'entry')
    expect([errorsOf({ body: 'xml' }), errorsOf({ kind: 'archive' })]).toEqual([[], []])
    expect(errorsOf({ retries: 3 })).toEqual([expect.stringContaining('retries must be a non-empty string')])
  })
})

it.each([
  [1, 'a custom and a built-in destination of a FIFO topic', true, ['own', 'sns-topic'], ['a', 'b']],
  [1, 'two custom destinations of a FIFO topic', true, ['own', 'own'], ['a', 'b']],
  [0, 'two built-in destinations of a FIFO topic', true, ['sns-topic', 'sns-topic'], ['a', 'b']],
  [0, 'one custom destination in two routes', true, ['own', 'own'], ['a', 'a']],
  [0, 'two custom destinations of a standard topic', false, ['own', 'own'], ['a', 'b']],
])('gives %i warnings of a lost order for %s', (warnings, _, fifo, kinds, names) => {
  const stack = new Stack(createApp(), 'Shop')
  const { topicArn } = new Topic(stack, 'Orders', { fifo })
  warnOfSharedFifo(
    stack,
    kinds.map((kind, n) => ({ to: [{ kind, name: names[n] ?? '', topicArn }] })),
  )
  expect(Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('out of order'))).toHaveLength(warnings)
})

const imported = (stack: Stack, name: string): object[] => {
  const { queueUrl, queueArn } = Queue.fromQueueArn(stack, 'Orders', `arn:aws:sqs:us-east-1:111111111111:${name}`)
  return [{ queueUrl }, { queueArn }]
}
const twice = (setting: () => object): object[] => [setting(), setting()]

it.each<[number, string, (stack: Stack) => object[]]>([
  [1, 'the URL and the ARN of an imported FIFO queue', (stack) => imported(stack, 'orders.fifo')],
  [0, 'the URL and the ARN of an imported standard queue', (stack) => imported(stack, 'orders')],
  [1, 'a topic that is known only at deployment', () => twice(() => ({ topicArn: Fn.importValue('Orders') }))],
  [0, 'two such topics', () => ['Orders', 'News'].map((name) => ({ topicArn: Fn.importValue(name) }))],
  [0, 'a bucket that is known only at deployment', () => twice(() => ({ bucketName: Fn.importValue('Archive') }))],
])('gives %i warnings of a lost order if custom destinations have %s', (warnings, _, settings) => {
  const stack = new Stack(createApp(), 'Shop')
  warnOfSharedFifo(stack, [{ to: settings(stack).map((setting, n) => ({ ...setting, kind: 'own', name: `n${n}` })) }])
  expect(Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('out of order'))).toHaveLength(warnings)
})

it('synthesizes overlapping routes to two names of a FIFO queue and topic without a warning', () => {
  const stack = new Stack(createApp(), 'Overlap')
  const outbox = new TransactionalOutbox(stack, 'Outbox')
  const queue = new Queue(stack, 'Queue', { fifo: true })
  const topic = new Topic(stack, 'Topic', { fifo: true })
  for (const n of [1, 2]) {
    const to = [new SqsDestination(queue, { name: `queue${n}` }), new SnsDestination(topic, { name: `topic${n}` })]
    outbox.addRoute({ type: 'a', to })
  }
  expect(Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('queue2|topic2'))).toEqual([])
})
