import { runInNewContext } from 'node:vm'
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
import { describe, expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp } from '../../support/cdk/cdk.ts'
import { readSection } from '../../support/project/pages.ts'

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
      if (node instanceof CfnFunction) node.runtime = 'nodejs26.x'
    },
  })

  const warnings = Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('needs Node.js 22 or newer'))
  expect(warnings.map(({ id }) => id).sort()).toEqual(
    ['Aliased', 'Consumer', 'Granted', 'Producer'].map((id) => `/Stack/${id}`),
  )
  expect(warnings[0]?.entry.data).toContain('Set its `runtime` to Runtime.NODEJS_26_X')
})

/** Synthesizes a consumer with inline code, and returns its warning about the runtime, if any. */
function warningFor(runtime: Runtime): string | undefined {
  const stack = new Stack(createApp(), 'Stack')
  const code = Code.fromInline(' ')
  const handler = new LambdaFunction(stack, 'Consumer', { runtime, handler: 'index.handler', code })
  new TransactionalOutbox(stack, 'Outbox').addConsumer('Ship', { handler })
  const [warning] = Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('needs Node.js'))
  return warning && String(warning.entry.data)
}

describe.each([
  ['the warning', async () => warningFor(Runtime.NODEJS_20_X) ?? ''],
  ['install.md', () => readSection('docs/start/install.md')],
])('%s', (_, read) => {
  it('advises a `new Runtime(…)` that accepts inline code', async () => {
    const [advised = ''] = /new Runtime\(.*?\)/.exec(await read()) ?? []
    const runtime: Runtime = runInNewContext(advised, { Runtime, RuntimeFamily })
    expect(runtime.name).toBe('nodejs26.x')
    expect(warningFor(runtime)).toBeUndefined()
  })

  it('names all that keeps a function on Node.js 22', async () => {
    expect(await read()).toMatch(/callback.*context\.succeed.*context\.fail.*context\.done/)
  })
})
