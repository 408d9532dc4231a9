import type { Template } from 'aws-cdk-lib/assertions'
import { expect, it } from 'vitest'
import { resourcesOf, textOf } from '../../support/cdk.ts'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'docs/guides/deploy.md'
const STORES = ['AWS::DynamoDB::Table', 'AWS::DynamoDB::GlobalTable', 'AWS::SQS::Queue']
const UPDATED_IN_PLACE = ['DeletionProtectionEnabled', 'PointInTimeRecoverySpecification']

async function synthesizeShop(page: string): Promise<Template> {
  const cwd = process.cwd()
  const templateOf = await synthesizeApp(page, 'app.ts')
  process.chdir(cwd)
  return templateOf('Shop')
}

/** The properties of each table and queue by logical id, without those that are updated in place. */
function storesOf(template: Template): Record<string, unknown> {
  const stores = STORES.flatMap((type) => Object.entries(template.findResources(type)))
  const properties = Object.fromEntries(stores.map(([id, { Type, Properties }]) => [id, { Type, Properties }]))
  return JSON.parse(JSON.stringify(properties), (name, value) => (UPDATED_IN_PLACE.includes(name) ? undefined : value))
}

it("the production stack replaces no table or queue of the tutorial's", async () => {
  const tutorial = storesOf(await synthesizeShop('docs/start/get-started.md'))
  const production = storesOf(await synthesizeShop(PAGE))

  expect(Object.keys(tutorial)).toHaveLength(10)
  expect(production).toEqual(tutorial)
})

it('the production stack retains its data, verifies it, and alerts an on-call team that has access', async () => {
  const template = await synthesizeShop(PAGE)
  expectShop(template, 'OutboxMailQueue.Arn → SendMail')

  const { Resources } = template.toJSON()
  const withData = Object.keys(storesOf(template)).filter((id) => !id.startsWith('OutboxRelay'))
  expect(withData.map((id) => Resources[id].DeletionPolicy)).toEqual(Array(8).fill(expect.stringMatching(/^Retain/)))
  template.hasResourceProperties('AWS::DynamoDB::Table', {
    TableName: 'shop',
    PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true },
  })
  expect(resourcesOf(template, 'AWS::Lambda::Function')).toHaveProperty('OutboxVerifier')

  const alarms = Object.values(resourcesOf(template, 'AWS::CloudWatch::Alarm'))
  expect(new Set(alarms.map(({ Properties }) => textOf(Properties['AlarmActions'])))).toEqual(new Set(['Alarms']))
  template.hasResourceProperties('AWS::SNS::Subscription', { Protocol: 'email' })

  const policies = ['AWS::IAM::Policy', 'AWS::IAM::ManagedPolicy'].map((type) =>
    template.findResources(type, { Properties: { Roles: ['on-call'] } }),
  )
  for (const id of withData.filter((one) => one.startsWith('Outbox'))) expect(JSON.stringify(policies)).toContain(id)
})
