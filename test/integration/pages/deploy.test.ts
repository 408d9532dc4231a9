import type { Template } from 'aws-cdk-lib/assertions'
import { expect, it, vi } from 'vitest'
import { INLINE_LIMITS } from '../../../cdk/operator-policies.ts'
import { type Resource, resourcesOf, textOf } from '../../support/cdk/cdk.ts'
import { readProject } from '../../support/project/pages.ts'
import { withLocalImports } from './open-page.ts'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'docs/guides/deploy.md'
const STORES = ['AWS::DynamoDB::Table', 'AWS::DynamoDB::GlobalTable', 'AWS::SQS::Queue']
const UPDATED_IN_PLACE = ['DeletionProtectionEnabled', 'PointInTimeRecoverySpecification']

async function synthesizeShop(page: string, more: Record<string, string> = {}, name = 'Shop'): Promise<Template> {
  const cwd = process.cwd()
  const templateOf = await synthesizeApp(page, 'app.ts', more)
  process.chdir(cwd)
  return templateOf(name)
}

/** Synthesizes the production stack with one change to its code. */
async function synthesizeEdited(from: string | RegExp, to: string, name?: string): Promise<Template> {
  const app = (await readProject(PAGE)).findLast((block) => block.kind === 'file' && block.name === 'app.ts')
  const code = withLocalImports(app?.kind === 'file' ? app.text : '')
  expect(code).toMatch(from)
  return synthesizeShop(PAGE, { 'app.ts': code.replace(from, to) }, name)
}

function onCallPolicyOf(template: Template): Resource['Properties'] {
  const [policy, ...others] = Object.values(
    template.findResources('AWS::IAM::Policy', { Properties: { Roles: ['on-call'] } }),
  )
  expect(others).toEqual([])
  return policy?.['Properties']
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

it.each([PAGE, 'README.md'])('the logs of each function in the stack of %s expire', async (page) => {
  const template = await synthesizeShop(page)
  const logGroups = template.findResources('AWS::Logs::LogGroup')
  const retentions = Object.values(template.findResources('AWS::Lambda::Function')).map(
    ({ Properties }) => logGroups[Properties.LoggingConfig?.LogGroup?.Ref]?.['Properties'].RetentionInDays,
  )

  expect(new Set(retentions)).toEqual(new Set([30, 90]))
})

it("the production stack notifies its topic of errors in each consumer's function", async () => {
  const alarms = resourcesOf(await synthesizeShop(PAGE), 'AWS::CloudWatch::Alarm')

  for (const [consumer, handler] of Object.entries({ Shipping: 'ShipOrder', Mail: 'SendMail' })) {
    const alarm = alarms[`Outbox${consumer}AlarmsHandlerErrors`]
    expect(alarm, `HandlerErrors of ${consumer}`).toBeDefined()
    expect(JSON.stringify(alarm?.Properties['Metrics'])).toContain(handler)
    expect(textOf(alarm?.Properties['AlarmActions'])).toBe('Alarms')
  }
})

it('production stacks with different names or Regions put policies of different names on the on-call role', async () => {
  vi.stubEnv('CDK_DEFAULT_REGION', 'eu-west-1')
  const templates = [
    await synthesizeShop(PAGE),
    await synthesizeEdited("'Shop')", "'Staging')", 'Staging'),
    await synthesizeEdited("'Shop')", "'Shop', { env: { region: 'eu-west-2' } })"),
  ]
  vi.stubEnv('CDK_DEFAULT_REGION', 'eu-west-3')
  templates.push(await synthesizeShop(PAGE))

  expect(new Set(templates.map((template) => onCallPolicyOf(template)['PolicyName'])).size).toBe(4)
})

it('the inline policies of two production stacks fit on one role, but not those of three', async () => {
  const { PolicyDocument } = onCallPolicyOf(await synthesizeShop(PAGE))
  const length = JSON.stringify(PolicyDocument, (_, value) => asDeployed(value)).length

  expect(Math.floor(INLINE_LIMITS.role / length)).toBe(2)
})

/** Replaces a reference with a text that is as long as the value that CloudFormation typically gives it. */
function asDeployed(value: unknown): unknown {
  const { Ref, 'Fn::GetAtt': attribute, 'Fn::Join': join } = Object(value)
  if (join) return join[1].map(asDeployed).join(join[0])
  if (attribute) return `arn:aws:lambda:eu-central-1:111111111111:function:Shop-${attribute[0]}-1A2B3C4D5E6F`
  const pseudo: Record<string, string> = {
    'AWS::Partition': 'aws',
    'AWS::Region': 'eu-central-1',
    'AWS::AccountId': '111111111111',
  }
  return Ref ? (pseudo[Ref] ?? `Shop-${Ref}-1A2B3C4D5E6F`) : value
}

it("naming the on-call role's policy changes no other resource, and no permission", async () => {
  const before = await synthesizeEdited(/ *defaultPolicyName: .*\n/, '')
  const after = await synthesizeShop(PAGE)
  const othersOf = (template: Template) =>
    Object.entries(template.toJSON()['Resources']).filter(([id]) => !/^OnCall(Policy|Shop)/.test(id))

  expect(onCallPolicyOf(after)).toEqual({ ...onCallPolicyOf(before), PolicyName: expect.stringContaining('Shop') })
  expect(othersOf(after)).toEqual(othersOf(before))
  expect(Object.keys(storesOf(after))).toHaveLength(10)
})
