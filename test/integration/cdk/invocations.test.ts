import { Aspects, CfnCondition, CfnParameter, Duration, Fn, Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import {
  Alias,
  CfnAlias,
  type CfnEventSourceMapping,
  CfnFunction,
  Code,
  type EventSourceMappingOptions,
  type IFunction,
  type IVersion,
  Function as LambdaFunction,
  Runtime,
  SingletonFunction,
  StartingPosition,
  type Version,
} from 'aws-cdk-lib/aws-lambda'
import { expect, it } from 'vitest'
import { OutboxConsumer, TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'

const timeout = Duration.seconds(30)
const reserving = (stack: Stack, reserved?: number) =>
  someFunction(stack, 'Handler', { timeout, ...(reserved !== undefined && { reservedConcurrentExecutions: reserved }) })
// With `exactOptionalPropertyTypes`, the CDK's own classes do not fit its interfaces.
const consume = (handler: IFunction | Alias | Version, maxConcurrency?: number) =>
  new OutboxConsumer(Stack.of(handler), 'Consumer', {
    handler: handler as IFunction,
    ...(maxConcurrency !== undefined && { maxConcurrency }),
  })
const mappingOf = ({ mapping }: OutboxConsumer) => mapping.node.defaultChild as CfnEventSourceMapping
const numberIn = (stack: Stack) => new CfnParameter(stack, 'Limit', { type: 'Number' }).valueAsNumber

function alsoReads<Target extends IFunction | Alias>(
  handler: Target,
  options: Partial<EventSourceMappingOptions>,
): Target {
  handler.addEventSourceMapping('Jobs', { eventSourceArn: 'arn:aws:sqs:us-east-1:111111111111:jobs', ...options })
  return handler
}

function withAlias(handler: LambdaFunction): LambdaFunction {
  handler.addAlias('live')
  return handler
}

/** Returns the consumer's info messages. Fails if it has a warning or an error about this subject. */
function infoOf(build: (stack: Stack) => OutboxConsumer): readonly unknown[] {
  const consumer = build(new Stack(createApp(), 'Stack'))
  const annotations = Annotations.fromStack(Stack.of(consumer))
  const subject = Match.stringLikeRegexp('concurrency|LATEST')
  expect([...annotations.findWarning('*', subject), ...annotations.findError('*', subject)]).toEqual([])
  return annotations.findInfo(`/${consumer.node.path}`, subject).map(({ entry }) => entry.data)
}

type Build = (stack: Stack) => OutboxConsumer

it.each<[string, Build, RegExp]>([
  ['no maximum', (stack) => consume(reserving(stack, 5)), /of 5, but its mapping has no maximum.*at most 5,/],
  ['a higher maximum', (stack) => consume(reserving(stack, 5), 6), /of 5, but .* maximum concurrency of 6\./],
  ['no maximum and 999 reserved', (stack) => consume(reserving(stack, 999)), /of 999/],
  ['a reservation of 1', (stack) => consume(reserving(stack, 1), 2), /reserve 2, .* concurrency of 2,.*one group/],
  ['an alias', (stack) => consume(reserving(stack, 5).addAlias('live')), /of 5/],
  ['a version', (stack) => consume(reserving(stack, 5).currentVersion), /of 5/],
  ['latestVersion', (stack) => consume(reserving(stack, 5).latestVersion), /of 5/],
  [
    'a second mapping',
    (stack) => consume(alsoReads(reserving(stack, 5), { maxConcurrency: 3 }), 3),
    /add up to .* 6\./,
  ],
  ['a second mapping without a maximum', (stack) => consume(alsoReads(reserving(stack, 5), {}), 3), /one of its 2/],
  [
    'too little for two mappings',
    (stack) => consume(alsoReads(reserving(stack, 3), {}), 2),
    /reserve 4, and give each/,
  ],
  [
    'a second mapping on another alias',
    (stack) => {
      const handler = reserving(stack, 5)
      alsoReads(handler.addAlias('beta'), { maxConcurrency: 3 })
      return consume(handler.addAlias('live'), 3)
    },
    /sum of at most 5/,
  ],
  [
    'a reservation from an aspect',
    (stack) => {
      Aspects.of(stack).add({
        visit: (one) => one instanceof CfnFunction && one.addPropertyOverride('ReservedConcurrentExecutions', 7),
      })
      return consume(reserving(stack))
    },
    /of 7/,
  ],
  [
    'a singleton function',
    (stack) => {
      const code = { runtime: Runtime.NODEJS_26_X, handler: 'index.handler', code: Code.fromInline('//') }
      return consume(new SingletonFunction(stack, 'One', { uuid: 'one', reservedConcurrentExecutions: 5, ...code }))
    },
    /of 5/,
  ],
  [
    'addConsumer in another stack',
    (stack) =>
      new TransactionalOutbox(stack, 'Outbox').addConsumer('Mail', {
        handler: reserving(new Stack(stack.node.root, 'Mail'), 5),
      }),
    /of 5/,
  ],
])('informs that Lambda can throttle a consumer with %s', (_, build, text) => {
  expect(infoOf(build)).toEqual([expect.stringMatching(text)])
})

it.each<[string, Build]>([
  ['no reservation', (stack) => consume(reserving(stack))],
  ['a reservation of 0', (stack) => consume(reserving(stack, 0))],
  ['a reservation of 1,000', (stack) => consume(reserving(stack, 1000))],
  ['an equal maximum', (stack) => consume(reserving(stack, 2), 2)],
  ['two mappings that fit', (stack) => consume(alsoReads(reserving(stack, 5), { maxConcurrency: 2 }), 3)],
  ['a disabled second mapping', (stack) => consume(alsoReads(reserving(stack, 5), { enabled: false }), 5)],
  [
    'a second mapping on a stream, which has no maximum',
    (stack) => consume(alsoReads(reserving(stack, 5), { startingPosition: StartingPosition.LATEST }), 5),
  ],
  ['a token as the reservation', (stack) => consume(reserving(stack, numberIn(stack)))],
  ['a token as the maximum', (stack) => consume(reserving(stack, 5), numberIn(stack))],
  ['an imported function', (stack) => consume(LambdaFunction.fromFunctionName(stack, 'Imported', 'mail'))],
  [
    'a function of the same id in another stack',
    (stack) => {
      consume(withAlias(reserving(new Stack(stack.node.root, 'Other'), 5)))
      return consume(reserving(stack, 5), 5)
    },
  ],
])('says nothing about a consumer with %s', (_, build) => {
  expect(infoOf(build)).toEqual([])
})

it.each<[string, (mapping: CfnEventSourceMapping) => void]>([
  ['sets the maximum', (mapping) => mapping.addPropertyOverride('ScalingConfig.MaximumConcurrency', 5)],
  ['disables it', (mapping) => mapping.addPropertyOverride('Enabled', false)],
  ['may disable it', (mapping) => mapping.addPropertyOverride('Enabled', new CfnParameter(mapping.stack, 'On').value)],
  [
    'may leave it out',
    (mapping) => {
      const expression = Fn.conditionEquals(mapping.stack.region, 'eu-west-2')
      mapping.cfnOptions.condition = new CfnCondition(mapping.stack, 'IsActive', { expression })
    },
  ],
  [
    'may set the maximum',
    (mapping) => {
      const expression = Fn.conditionEquals(mapping.stack.region, 'eu-west-2')
      const { logicalId } = new CfnCondition(mapping.stack, 'IsSmall', { expression })
      mapping.scalingConfig = Fn.conditionIf(logicalId, { MaximumConcurrency: 5 }, { Ref: 'AWS::NoValue' })
    },
  ],
])('says nothing if an override of the mapping %s', (_, change) => {
  const build: Build = (stack) => {
    const consumer = consume(reserving(stack, 5))
    change(mappingOf(consumer))
    return consumer
  }
  expect(infoOf(build)).toEqual([])
})

it('passes a token in maxConcurrency to the mapping, and adds no maximum of its own', () => {
  const scalingOf = (maximumIn: (stack: Stack) => number | undefined): unknown => {
    const stack = new Stack(createApp(), 'Stack')
    consume(reserving(stack, 5), maximumIn(stack))
    const [mapping] = Object.values(Template.fromStack(stack).findResources('AWS::Lambda::EventSourceMapping'))
    return mapping?.['Properties'].ScalingConfig
  }
  expect(scalingOf(numberIn)).toEqual({ MaximumConcurrency: { Ref: 'Limit' } })
  expect(scalingOf(() => undefined)).toBeUndefined()
})

it.each<[string, (handler: LambdaFunction) => OutboxConsumer]>([
  ['addAlias', (handler) => consume(withAlias(handler))],
  ['latestVersion as the handler', (handler) => consume(withAlias(handler).latestVersion)],
  [
    'an Alias that is created later, in another stack',
    (handler) => {
      const consumer = consume(handler)
      new Alias(new Stack(handler.node.root, 'Release'), 'Live', {
        aliasName: 'live',
        version: handler.currentVersion as IVersion,
      })
      return consumer
    },
  ],
  [
    'a CfnAlias',
    (handler) => {
      new CfnAlias(handler.stack, 'Live', { name: 'live', functionName: handler.functionArn, functionVersion: '1' })
      return consume(handler)
    },
  ],
])('informs that the mapping bypasses the alias, with %s', (_, build) => {
  expect(infoOf((stack) => build(reserving(stack)))).toEqual([expect.stringContaining('the mapping invokes $LATEST')])
})

it.each<[string, (handler: LambdaFunction) => OutboxConsumer]>([
  ['invokes the alias', (handler) => consume(handler.addAlias('live'))],
  ['invokes a version', (handler) => consume(withAlias(handler).currentVersion)],
  ['invokes a function that has only a version', (handler) => consume(handler.currentVersion.lambda)],
  [
    'gets the alias from an override',
    (handler) => {
      const consumer = consume(handler)
      mappingOf(consumer).addPropertyOverride('FunctionName', handler.addAlias('live').functionArn)
      return consumer
    },
  ],
])('says nothing about an alias if the mapping %s', (_, build) => {
  expect(infoOf((stack) => build(reserving(stack)))).toEqual([])
})
