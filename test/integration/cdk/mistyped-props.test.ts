import { Duration, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { expect, it, onTestFinished, vi } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'

type Props = { readonly outbox?: object; readonly consumer?: object; readonly route?: object }

/**
 * Creates the constructs with the given props, and returns the prop names that their "Did you mean" warnings suggest.
 */
function suggestions(propsIn: (stack: Stack) => Props): readonly string[] {
  const warn = vi.spyOn(console, 'warn').mockReturnValue()
  onTestFinished(() => warn.mockRestore())
  const stack = new Stack(createApp(), 'Stack')
  const props = propsIn(stack)
  const outbox = new TransactionalOutbox(stack, 'Outbox', { ...props.outbox })
  outbox.addConsumer('Ship', { handler: someFunction(stack), ...props.consumer })
  outbox.addRoute({ to: [], ...props.route })
  const warnings = stack.node
    .findAll()
    .flatMap(({ node }) => node.metadata.filter(({ type }) => type === 'aws:cdk:warning'))
  return [...new Set(warnings.flatMap(({ data }) => /Did you mean "(\w+)"/.exec(data)?.[1] ?? []))]
}

it.each<[string, (stack: Stack) => Props]>([
  ['encryptionKey', (stack) => ({ outbox: { encryptionkey: new Key(stack, 'Key') } })],
  ['keepRelayed', () => ({ outbox: { keepRelayd: Duration.days(30) } })],
  ['removalPolicy', () => ({ consumer: { removalPolciy: RemovalPolicy.RETAIN } })],
  ['ledgerRetention', () => ({ consumer: { ledgerRetension: Duration.days(90) } })],
  ['type', () => ({ consumer: { types: ['order.placed'] } })],
  ['source', () => ({ route: { sources: ['shop'] } })],
  ['topic', (stack) => ({ outbox: { alarms: { topics: [new Topic(stack, 'Topic')] } } })],
  ['oldestMessage', () => ({ consumer: { alarms: { oldestMessages: Duration.minutes(5) } } })],
])('a misspelled `%s` prop causes a CDK warning that suggests the correct name', (meant, props) => {
  expect(suggestions(props)).toEqual([meant])
})

it('extra props that are not typos cause no "Did you mean" warning', () => {
  const config = { stage: 'blue', region: 'eu-west-1' }
  const consumer = { ...config, handlers: [], type: 'a', types: ['a'] }
  expect(suggestions(() => ({ outbox: config, consumer, route: config }))).toEqual([])
})
