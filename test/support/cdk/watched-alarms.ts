import { Annotations, NestedStack, Stack } from 'aws-cdk-lib'
import type { Alarm } from 'aws-cdk-lib/aws-cloudwatch'
import { LambdaDeploymentGroup } from 'aws-cdk-lib/aws-codedeploy'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import type { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, someFunction } from './cdk.ts'

const alarmOf = (scope: Construct, id: string) => scope.node.findChild('Alarms').node.findChild(id) as Alarm

/** Apps that have a cycle, or do not synthesize, if an alarm refers to the SSM parameter. */
const PROGRAMS: Record<string, (stack: Stack, outbox: TransactionalOutbox) => void> = {
  'a deployment group that watches an alarm of its consumer': (stack, outbox) => {
    Annotations.of(stack).acknowledgeWarning('dynamodb-outbox:consumer-environment')
    const alias = someFunction(stack).addAlias('live')
    const alarms = [alarmOf(outbox.addConsumer('Orders', { handler: alias as IFunction }), 'NewDeadLetters')]
    new LambdaDeploymentGroup(stack, 'Canary', { alias, alarms })
  },
  'a function in a nested stack that gets the name of an alarm': (stack, outbox) => {
    const handler = someFunction(new NestedStack(stack, 'Inner'))
    handler.addEnvironment('ALARM', alarmOf(outbox.addConsumer('Orders', { handler }), 'DeadLetters').alarmName)
  },
  'a relay that gets the name of an alarm': (stack, outbox) => {
    outbox.addConsumer('Orders', { handler: someFunction(stack) })
    outbox.relay.addEnvironment('ALARM', alarmOf(outbox, 'NewDeadRows').alarmName)
  },
  'constructs whose parameters are removed': (stack, outbox) => {
    for (const { node } of [outbox, outbox.addConsumer('Orders', { handler: someFunction(stack) })])
      if (!node.tryRemoveChild('Parameter')) throw new Error(`${node.path} has no parameter`)
  },
}

/** For each program: its name, and a function that synthesizes it with this class, and checks it for cycles. */
export const WATCHED_ALARMS = Object.entries(PROGRAMS).map(([name, build]) => {
  const synthesize = (Outbox: typeof TransactionalOutbox): void => {
    const app = createApp()
    const stack = new Stack(app, 'Stack')
    build(stack, new Outbox(stack, 'Outbox'))
    app.synth()
  }
  return [name, synthesize] as const
})
