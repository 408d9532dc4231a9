import { type App, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { EventBus, type IEventBus } from 'aws-cdk-lib/aws-events'
import { User } from 'aws-cdk-lib/aws-iam'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { EventBridgeDestination, SnsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { resourceOf, resourcesOf, someFunction, statementsIn, textOf } from './cdk.ts'

/*
 * A permission is a text such as `dynamodb:Query on OutboxTable/index/pending`, with the logical id of its resource. The
 * grants have no conditions, denials or wildcards in actions, so a request is allowed if its texts are among the granted.
 */

/** An outbox with a consumer, a bus and a topic, and the users Writer, Reader and Operator. */
export function synthesizeRoles(app: App): Template {
  const stack = new Stack(app, 'Stack')
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: { causes: true } })
  const consumer = outbox.addConsumer('Shop', { handler: someFunction(stack), consumerName: 'shop' })
  outbox.addRoute({ to: new EventBridgeDestination(new EventBus(stack, 'Bus') as IEventBus) })
  outbox.addRoute({ to: new SnsDestination(new Topic(stack, 'News')) })
  outbox.grantEnqueue(new User(stack, 'Writer'))
  outbox.grantRead(new User(stack, 'Reader'))
  const operator = new User(stack, 'Operator')
  outbox.grantOperate(operator)
  consumer.grantOperate(operator)
  return Template.fromStack(stack)
}

export const resourceName = (arn: unknown): string =>
  textOf(arn)
    .replace(/^arn:.*AWS::AccountId:([a-z-]+:)?/, '')
    .replace(/\.(Arn|EventSourceMappingArn)|:\*$/, '')

export function grantedTo(template: Template, role: string): readonly string[] {
  const managed = Object.entries(resourcesOf(template, 'AWS::IAM::ManagedPolicy'))
  const statements = [
    resourceOf(template, 'AWS::IAM::Policy', `${role}DefaultPolicy`),
    ...managed.flatMap(([id, policy]) => (id.startsWith(`${role}OperateOutbox`) ? [policy] : [])),
  ].flatMap(statementsIn)
  const all = statements.flatMap(({ Effect, Action, Resource, Condition }) => {
    if (Effect !== 'Allow' || Condition) throw new Error(`A statement of ${role} cannot be compared as text`)
    return [Action].flat().flatMap((action) => [Resource].flat().map((arn) => `${action} on ${resourceName(arn)}`))
  })
  return [...new Set(all)].sort()
}

/** The permissions that IAM asks for a request, such as `sqs:SendMessageBatch`. `idOf` gives the logical id of a name. */
export function neededFor(request: string, given: object, idOf: (name: string) => string): readonly string[] {
  const input = Object(given)
  const on = (action: string, name: string) => `${action} on ${idOf(name)}`
  // Transactions and PartiQL batches need the actions of their parts.
  if (input.TransactItems)
    return (input.TransactItems as Record<string, { TableName: string }>[])
      .flatMap((item) => Object.entries(item))
      .map(([kind, { TableName }]) => on(`dynamodb:${kind}Item`, TableName))
  if (input.Statements)
    return (input.Statements as { Statement: string }[]).map(({ Statement }) => {
      const [, first, rest = '', table = ''] = /^(\w)(\w+)[^"]*"([^"]+)"/.exec(Statement) ?? []
      return on(`dynamodb:PartiQL${first}${rest.toLowerCase()}`, table)
    })
  if (input.RequestItems) return Object.keys(input.RequestItems).map((table) => on(request, table))
  if (input.IndexName) return [`${on(request, input.TableName)}/index/${input.IndexName}`]
  if (request.startsWith('sqs:')) return [on(request.replace(/Batch$/, ''), input.QueueUrl ?? input.QueueName)]
  if (request === 'sns:PublishBatch') return [on('sns:Publish', input.TopicArn.split(':').at(-1))]
  if (request === 'events:PutEvents')
    return (input.Entries as { EventBusName: string }[]).map(({ EventBusName }) => on(request, EventBusName))
  // AWS does not document whether the last slash counts, so both forms must be allowed.
  if (request === 'ssm:GetParametersByPath')
    return [input.Path, input.Path.replace(/\/$/, '')].map((path) => `${request} on parameter${path}`)
  if (/^(cloudwatch:|sns:|lambda:List|lambda:GetFunctionConcurrency)/.test(request)) return [`${request} on *`]
  return [on(request, input.TableName ?? input.UUID ?? input.FunctionName ?? input.Name)]
}
