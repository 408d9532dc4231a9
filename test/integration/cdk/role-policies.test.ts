import { Fn, Stack } from 'aws-cdk-lib'
import { PolicyStatement, Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Construct } from 'constructs'
import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { policyUse } from '../../../cdk/role-policies.ts'
import { sampleOf } from '../../model/runs.ts'
import { createApp, type Resource, someFunction } from '../../support/cdk/cdk.ts'

const env = { account: '111111111111', region: 'ap-southeast-2' }
const PSEUDO: Record<string, string> = { 'AWS::Partition': 'aws', 'AWS::URLSuffix': 'amazonaws.com' }

/**
 * Returns a policy document as IAM would receive it, with references replaced by names like those that CloudFormation
 * generates.
 */
function deployed(stackName: string, document: unknown): string {
  return JSON.stringify(document, function text(_: string, value: unknown): unknown {
    const { Ref, 'Fn::GetAtt': attribute, 'Fn::Join': join, ...others } = Object(value)
    if (join) return join[1].map((part: unknown) => text('', part)).join('')
    if (Ref) return PSEUDO[Ref] ?? `${stackName}-${Ref}-ABCDEFGHIJKLM`
    const [id] = attribute ?? (Object.keys(others)[0]?.startsWith('Fn::') ? ['Key of another stack'] : [])
    if (id === undefined) return value
    if (id.startsWith('Key')) return `arn:aws:kms:${env.region}:${env.account}:key/${'0'.repeat(36)}`
    return `arn:aws:dynamodb:${env.region}:${env.account}:table/${stackName}-${id}-ABCDEFGHIJKLM`
  })
}

type Plan = {
  /** The number of consumers that have their own stack. `near` is the number of consumers in the outbox's stack. */
  readonly apart?: number
  readonly near?: number
  readonly keys?: 'own' | 'shared'
  readonly role?: 'created' | 'imported' | 'immutable'
}

function synthesize({ apart = 0, near = 0, keys, role: kind }: Plan) {
  const app = createApp()
  const shop = new Stack(app, 'shop-production', { env })
  const role =
    kind === 'created'
      ? new Role(shop, 'SharedRole', { assumedBy: new ServicePrincipal('lambda.amazonaws.com') })
      : kind && Role.fromRoleName(shop, 'Shared', 'SharedRole', { mutable: kind === 'imported' })
  const outbox = new TransactionalOutbox(shop, 'Outbox', {
    verify: true,
    alarms: false,
    dashboard: false,
    ...(role && { role }),
    ...(keys === 'shared' && { encryptionKey: new Key(shop, 'Key') }),
  })
  const names = Array.from({ length: apart + near }, (_, n) => `Team${n}`)
  for (const [n, name] of names.entries()) {
    const stack = n < near ? shop : new Stack(app, `${name}-production`, { env })
    const handler = someFunction(stack, `Handler${n}`)
    outbox.addConsumer(name, { handler, ...(keys === 'own' && { encryptionKey: new Key(stack, `Key${n}`) }) })
  }
  const { stacks } = app.synth()
  const documents = (type: string): string[] =>
    stacks.flatMap(({ stackName, template }) =>
      Object.values<Resource>(template.Resources)
        .filter(
          ({ Type, Properties }) =>
            Type === type && /VerifierRole|SharedRole/.test(`${JSON.stringify(Properties['Roles'])}`),
        )
        .map(({ Properties }) => deployed(stackName, Properties['PolicyDocument'])),
    )
  const warnings = stacks.flatMap(({ messages }) => messages.map(({ entry }) => String(entry.data)))
  return {
    names,
    estimated: outbox.verifier?.role && policyUse(outbox.verifier.role).inline,
    inline: documents('AWS::IAM::Policy').join(''),
    managed: documents('AWS::IAM::ManagedPolicy'),
    warnings: warnings.filter((text) => text.includes('role-policies')),
  }
}

it.each(
  sampleOf<[string, Plan]>([
    ['that each have their own stack and KMS key', { apart: 25, keys: 'own' }],
    ['in several stacks that share a KMS key', { apart: 13, near: 12, keys: 'shared' }],
    ['in one stack, using a custom role', { near: 25, role: 'created' }],
    ['in separate stacks, using a custom role', { apart: 25, role: 'created' }],
    ['that share a KMS key, using an imported role', { near: 25, role: 'imported', keys: 'shared' }],
  ]),
)("the scheduled `verify` function stays within IAM's policy limits for 25 consumers %s", (_, plan) => {
  const { names, inline, managed, warnings } = synthesize(plan)
  expect(warnings).toEqual([])
  expect(inline.length).toBeLessThanOrEqual(10_240)
  expect(managed.length).toBeLessThanOrEqual(10)
  expect(managed.filter(({ length }) => length > 6144)).toEqual([])
  for (const name of names) expect(inline + managed).toMatch(new RegExp(`${name}Ledger[\\w-]+/index/open`))
  if (plan.keys === 'own') expect(`${inline}${managed}`.match(/:key\//g)).toHaveLength(names.length)
})

it("the scheduled `verify` function's inline policies leave room for one more consumer", () => {
  const { estimated, managed } = synthesize({ apart: 23 })
  expect(managed).not.toEqual([])
  expect(estimated).toBeLessThanOrEqual(10_240 - 600)
})

it('synthesis warns when a role needs more than 10 managed policies', () => {
  const crowded = synthesize({ apart: 22, keys: 'own', role: 'imported' })
  expect(crowded.managed.length).toBeGreaterThan(10)
  expect(crowded.warnings).toEqual([
    expect.stringMatching(/needs \d+ managed policies.*Raise that quota, or create a second outbox/),
  ])
  expect(synthesize({ apart: 1, near: 1, role: 'immutable' })).toMatchObject({ inline: '', managed: [], warnings: [] })
})

it("synthesis warns if user-added statements push the relay's role over the inline policy size limit", () => {
  const app = createApp()
  const stack = new Stack(app, 'shop', { env })
  Object.assign(new Construct(stack, 'Other'), { document: 'terms.pdf', roles: { admin: 'root' } })
  const role = Role.fromRoleName(stack, 'Shared', 'SharedRole')
  const joined = Fn.join(':', Fn.split(',', Fn.importValue('parts')))
  const buckets = Array.from({ length: 150 }, (_, n) => `arn:aws:s3:::${'b'.repeat(55)}${n}/*`)
  role.addToPrincipalPolicy(new PolicyStatement({ actions: ['s3:GetObject'], resources: [joined, ...buckets] }))
  new TransactionalOutbox(stack, 'Outbox', { role, alarms: false, dashboard: false }).addConsumer('Mail', {
    handler: someFunction(stack, 'Handler'),
  })
  const messages = app.synth().stacks.flatMap((one) => one.messages.map(({ entry }) => String(entry.data)))
  expect(messages).toContainEqual(expect.stringMatching(/needs about \d+ characters of inline policies/))
})
