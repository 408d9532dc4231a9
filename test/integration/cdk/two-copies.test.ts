import { cpSync, mkdtempSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { Role } from 'aws-cdk-lib/aws-iam'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { expect, inject, it } from 'vitest'
import * as first from '../../../cdk/index.ts'
import { on } from '../../../src/consumer/index.ts'
import { createApp, permissionsOf, someFunction } from '../../support/cdk/cdk.ts'

const folder = mkdtempSync(join(inject('testFiles'), 'copy-'))
for (const name of ['cdk', 'src', 'package.json']) cpSync(name, join(folder, name), { recursive: true })
symlinkSync(resolve('node_modules'), join(folder, 'node_modules'))
const second: typeof first = await import(pathToFileURL(join(folder, 'cdk/index.ts')).href)

const env = { account: '111111111111', region: 'eu-central-1' }
const shipping = { name: 'shipping', handlers: [on(['order.placed', 'order.paid'], 'ship', () => {})] }

/** The outbox comes from the first copy, and everything else from `copy`. */
function synthesize(copy: typeof first) {
  const app = createApp()
  const [shop, team] = [new Stack(app, 'Shop', { env }), new Stack(app, 'Team', { env })]
  const topic = new Topic(shop, 'Pager')
  const outbox = new first.TransactionalOutbox(shop, 'Outbox', { alarms: { topic } })

  const near = new copy.OutboxConsumer(shop, 'Near', { handler: someFunction(shop), consumer: shipping })
  outbox.addRoute({ type: 'order.placed', to: new copy.SqsDestination(near.queue, { name: 'near' }) })
  const far = new copy.OutboxConsumer(team, 'Far', { handler: someFunction(team), outbox, queueName: 'far.fifo' })
  outbox.addRoute({ type: 'order.sent', to: new copy.SqsDestination(far.queue, { name: 'far' }) })
  outbox.addRoute({ type: 'order.sent', to: new copy.SnsDestination(new Topic(shop, 'News')) })
  const operator = Role.fromRoleName(shop, 'OnCall', 'on-call')
  for (const part of [outbox, near]) part.grantOperate(operator)

  const warnings = Annotations.fromStack(shop).findWarning('*', Match.anyValue())
  return {
    templates: [shop, team].map((stack) => Template.fromStack(stack).toJSON()),
    warnings: warnings.map(({ id, entry }) => `${id}: ${entry.data}`).join('\n'),
    verifierMay: permissionsOf(Template.fromStack(shop), 'OutboxVerifierRoleDefaultPolicy').join('\n'),
  }
}

it('constructs from two copies of the package give the templates and warnings of one copy', () => {
  expect(second.OutboxConsumer).not.toBe(first.OutboxConsumer)
  const withOne = synthesize(first)
  expect(withOne.verifierMay).toContain('NearLedger')
  expect(withOne.warnings).toMatch(/Near: .*order\.paid/)
  expect(withOne.warnings).toMatch(/Near: .*notify no one/)

  expect(synthesize(second)).toEqual(withOne)
})
