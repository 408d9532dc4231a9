import { Aspects, Stack } from 'aws-cdk-lib'
import { Annotations, Match } from 'aws-cdk-lib/assertions'
import {
  CfnFunction,
  Code,
  type IFunction,
  Function as LambdaFunction,
  Runtime,
  RuntimeFamily,
} from 'aws-cdk-lib/aws-lambda'
import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp } from '../../support/cdk/cdk.ts'

it('synthesis warns once of each producer and consumer whose Node.js runtime is below 22', () => {
  const stack = new Stack(createApp(), 'Stack')
  const outbox = new TransactionalOutbox(stack, 'Outbox')
  const create = (id: string, name: string): LambdaFunction => {
    const runtime = new Runtime(name, RuntimeFamily.NODEJS, { supportsInlineCode: true })
    return new LambdaFunction(stack, id, { runtime, handler: 'index.handler', code: Code.fromInline(' ') })
  }
  const consume = (id: string, handler: IFunction): unknown => outbox.addConsumer(id, { handler })

  outbox.addProducer(create('Producer', 'nodejs20.x'))
  outbox.grantEnqueue(create('Granted', 'nodejs18.x'))
  outbox.addProducer(create('Aliased', 'nodejs20.x').addAlias('live') as IFunction)
  consume('Ship', create('Consumer', 'nodejs20.x'))
  outbox.addProducer(create('Current', 'nodejs22.x'))
  outbox.addProducer(create('Python', 'python3.13'))
  outbox.addProducer(LambdaFunction.fromFunctionName(stack, 'Imported', 'imported'))
  create('Unrelated', 'nodejs20.x')
  const upgraded = create('Upgraded', 'nodejs20.x')
  outbox.addProducer(upgraded)
  Aspects.of(upgraded).add({
    visit: (node) => {
      if (node instanceof CfnFunction) node.runtime = 'nodejs24.x'
    },
  })

  const warnings = Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('needs Node.js 22 or newer'))
  expect(warnings.map(({ id }) => id).sort()).toEqual(
    ['Aliased', 'Consumer', 'Granted', 'Producer'].map((id) => `/Stack/${id}`),
  )
  expect(warnings[0]?.entry.data).toContain('Set its `runtime` to Runtime.NODEJS_24_X')
})
