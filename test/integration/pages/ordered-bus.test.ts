import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { EventBus } from 'aws-cdk-lib/aws-events'
import { expect, it, onTestFinished, vi } from 'vitest'
import { EventBridgeV2Destination, TransactionalOutbox } from '../../../cdk/index.ts'
import { resourceOf, someFunction, synthesise } from '../../support/cdk.ts'
import { environmentOf, relayMay } from '../cdk/kit.ts'
import { writePage } from './open-page.ts'

const ARN = `arn:aws:events:eu-west-1:111111111111:event-busv2/shop/${'a'.repeat(25)}`

it('relay and sweeper get the permission, and code that starts with their settings', async () => {
  const { addBus } = await import(join(await writePage('docs/guides/ordered-bus.md'), 'bus.ts'))
  const template = synthesise((stack) => {
    stack.node.setContext('aws:cdk:enable-asset-metadata', true)
    addBus(stack, new TransactionalOutbox(stack, 'Outbox'), someFunction(stack))
    expect(() => new EventBridgeV2Destination(new EventBus(stack, 'Classic') as never)).toThrow(/For a classic bus/)
  })
  expect(relayMay(template)).toContain('Allow events:PutRawEvents on Bus.EventBusArn')
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('OUTBOX_TABLE', 'outbox')
  vi.stubEnv('OUTBOX_ROUTES', environmentOf(template, 'OutboxRelay')['OUTBOX_ROUTES']?.replace('Bus.EventBusArn', ARN))
  const code = await import('../../../functions/event-bus-v2.ts')
  for (const [id, name] of [
    ['OutboxRelay', 'relay'],
    ['OutboxSweeper', 'sweeper'],
  ] as const) {
    expect(resourceOf(template, 'AWS::Lambda::Function', id)).toMatchObject({
      Properties: { Handler: `index.${name}` },
      Metadata: { 'aws:asset:path': resolve('dist/functions/event-bus-v2') },
    })
    expect(code[name]).toBeTypeOf('function')
  }
  const hasClient = (name: string) => readFileSync(`dist/functions/${name}/index.mjs`, 'utf8').includes('PutRawEvents')
  expect(['relay', 'sweeper', 'event-bus-v2'].filter(hasClient)).toEqual(['event-bus-v2'])
})
