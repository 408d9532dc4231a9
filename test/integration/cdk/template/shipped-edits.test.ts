import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { App, Duration, type Stack } from 'aws-cdk-lib'
import { SecurityGroup, Vpc } from 'aws-cdk-lib/aws-ec2'
import { Key } from 'aws-cdk-lib/aws-kms'
import { beforeAll, describe, expect, inject, it } from 'vitest'
import type { TransactionalOutboxProps } from '../../../../cdk/outbox/outbox-props.ts'
import { TemplateStack } from '../../../../cdk/template/template-stack.ts'
import { withoutFunction } from '../../../../src/cli/template/own-functions.ts'
import type { Template } from '../../../../src/template/cloudformation.ts'
import { ensureTemplates } from '../../../support/cdk/cdk.ts'
import { upTo } from '../../../support/up-to.ts'
import { flagsIn, openProject } from './edit-kit.ts'

beforeAll(() => ensureTemplates())

const REGION = 'eu-west-2'
const KEY = `arn:aws:kms:${REGION}:111111111111:key/1234abcd-12ab-34cd-56ef-1234567890ab`
const TABLES = `arn:aws:dynamodb:${REGION}:111111111111:table`
const TOPIC = `arn:aws:sns:${REGION}:111111111111:on-call`
const TO_TOPIC = `edits.alarmTopic(template, '${TOPIC}')`
const WITH_KEY = `edits.encryptionKey(template, '${KEY}')`
const IN_VPC = `edits.vpc(template, { subnetIds: ['subnet-1'], securityGroupIds: ['sg-1'] })`
const RESTORE_TABLE = `edits.restore(template, 'OutboxTableF17138FA', { tableArn: '${TABLES}/events', streamArn: '${TABLES}/events/stream/1' })`
const restoreLedger = (name: string): string =>
  `edits.restore(template, 'OutboxConsumerLedger5EE5C903', { tableArn: '${TABLES}/${name}' })`

type PropsIn = (stack: Stack) => TransactionalOutboxProps

function synthesize(propsIn: PropsIn, verify: boolean): Template {
  const outdir = mkdtempSync(join(inject('testFiles'), 'synth-'))
  const app = new App({ outdir, analyticsReporting: false, builtinCloudFormationValidation: false })
  // An edit keeps the verifier even in a VPC, where the constructs must be asked for it.
  const withVerify: PropsIn = (stack) => ({ ...propsIn(stack), verify })
  const { stackName } = new TemplateStack(app, 'Outbox', { propsIn: withVerify, env: { region: REGION } })
  return app.synth().getStackByName(stackName).template
}

/** With a key, the default template is too large to deploy without S3. */
const besidesSize = (err: string): string => err.replace(/^warning: .* only from S3.*\n/m, '')

/** Turns references into text, and policies into sorted lists of single permissions. Leaves out `DependsOn`. */
function normalize({ Resources, Outputs }: Template): Record<string, unknown> {
  const split = ({ Action, Resource, ...rest }: Record<string, unknown>) =>
    [Action].flat().flatMap((action) => [Resource].flat().map((arn) => JSON.stringify([action, arn, rest])))
  return JSON.parse(JSON.stringify({ ...Resources, Outputs }), (key, value) => {
    // The props do not reach a consumer's own function and logs. Another test covers them.
    if (key === 'DependsOn' || /^Consumer(Function|Logs|RoleDefaultPolicy)/.test(key)) return undefined
    if (key === 'Statement') return [...new Set(value.flatMap(split))].sort()
    if (value.Ref) return value.Ref === 'AWS::Region' ? REGION : `<${value.Ref}>`
    return value['Fn::GetAtt']?.join('.') ?? value['Fn::Join']?.[1].join(value['Fn::Join'][0]) ?? value
  })
}

describe.each<[string, PropsIn]>([
  [WITH_KEY, (stack) => ({ encryptionKey: Key.fromKeyArn(stack, 'Key', KEY) })],
  [
    IN_VPC,
    (stack) => ({
      vpc: Vpc.fromVpcAttributes(stack, 'Vpc', {
        vpcId: 'vpc-1',
        availabilityZones: ['a'],
        privateSubnetIds: ['subnet-1'],
      }),
      securityGroups: [SecurityGroup.fromSecurityGroupId(stack, 'Group', 'sg-1')],
      hints: true,
    }),
  ],
  ['edits.reservedConcurrency(template, 10)', () => ({ reservedConcurrency: 10 })],
  ['edits.reservedConcurrency(template, 5000)', () => ({ reservedConcurrency: 5000 })],
  ['edits.keepRelayed(template, { days: 30 })', () => ({ keepRelayed: Duration.days(30) })],
])('%s', (edit, propsIn) => {
  it.each([false, true])('equals the constructs, also with --own-functions (verifier: %s)', async (verify) => {
    const { generate } = await openProject()
    const flags = verify ? [] : ['--no-verify']
    const synthesized = synthesize(propsIn, verify)
    expect(normalize((await generate(edit, ...flags)).template)).toEqual(normalize(synthesized))
    const own = await generate(edit, ...flags, '--own-functions')
    expect(normalize(own.template)).toEqual(normalize(withoutFunction(synthesized)))
  })
})

it('keepRelayed above 30 days keeps the ledger as long, as the constructs do', async () => {
  const { template } = await (await openProject()).generate('edits.keepRelayed(template, { days: 90 })')
  expect(JSON.stringify(template)).toContain('"LEDGER_KEEP_DAYS":"90"')
  expect(normalize(template)).toEqual(normalize(synthesize(() => ({ keepRelayed: Duration.days(90) }), true)))
})

it('the key and the VPC cover the function of each consumer', async () => {
  const { generate, consumers } = await openProject()
  const { Resources } = (await generate(`${WITH_KEY}; ${IN_VPC}`, await consumers(['mail', 'shipping']))).template
  for (const id of ['Mail', 'Shipping']) {
    expect(Resources[`${id}LogsE1B78D1C`]?.Properties).toEqual({ RetentionInDays: 90, KmsKeyId: KEY })
    expect(Resources[`${id}Function40CB859D`]?.Properties['VpcConfig']).toEqual({
      SubnetIds: ['subnet-1'],
      SecurityGroupIds: ['sg-1'],
    })
    expect(JSON.stringify(Resources[`${id}RoleDefaultPolicy2C8B36A4`])).toMatch(
      /kms:Decrypt.*ec2:CreateNetworkInterface/,
    )
  }
})

it.each(['--verify', '--own-functions'])(
  "with the key and %s, the operators' policies fit IAM's limit",
  async (flag) => {
    const { generate, consumers } = await openProject()
    const { template } = await generate(WITH_KEY, await consumers(upTo(20).map((n) => `service-${n}`)), flag)
    const deployed = (name: string, value: unknown) =>
      name === 'Resource' ? [value].flat().map((arn) => (typeof arn === 'string' ? arn : 'x'.repeat(130))) : value
    const policies = Object.entries(template.Resources)
      .filter(([id]) => id.startsWith('OperatorPolicy'))
      .map(([, { Properties }]) => JSON.stringify(Properties['PolicyDocument'], deployed))
    expect(policies[0]).toContain(KEY)
    expect(Math.max(...policies.map(({ length }) => length))).toBeLessThanOrEqual(6144)
  },
)

describe('after an edit of your own', () => {
  const eachFunction = (change: string): string =>
    `for (const fn of Object.values(Resources)) if (fn.Type === 'AWS::Lambda::Function') ${change}`
  const functionsIn = ({ Resources }: Template) =>
    Object.entries(Resources).filter(([, { Type }]) => Type === 'AWS::Lambda::Function')
  const ROLE = 'Resources.OutboxRelayRole97A1E0CF.Properties'
  const POLICY = 'Resources.OutboxRelayRoleDefaultPolicyD93D9D55'
  const REMOVE_POLICY = `delete ${POLICY}; for (const one of Object.values(Resources)) delete one.DependsOn`

  it.each([
    [`fn.DependsOn = ['Alarms04B5A0BF']`, ['Alarms04B5A0BF']],
    [`fn.DependsOn = 'Alarms04B5A0BF'`, ['Alarms04B5A0BF']],
    ['delete fn.DependsOn', []],
  ])('with %s, each function joins the VPC once its policy allows that', async (change, kept) => {
    const { generate, consumers } = await openProject()
    const files = await consumers(['mail', 'mail-function'])
    const { template } = await generate(`${eachFunction(change)}; ${IN_VPC}`, files, '--verify')
    expect(functionsIn(template)).toHaveLength(5)
    for (const [, { Properties, DependsOn = [] }] of functionsIn(template)) {
      expect(Properties['VpcConfig']).toEqual({ SubnetIds: ['subnet-1'], SecurityGroupIds: ['sg-1'] })
      expect(DependsOn.slice(0, -1)).toEqual(kept)
      const policy = template.Resources[DependsOn.at(-1) ?? '']?.Properties
      expect(policy?.['Roles']).toEqual([{ Ref: Object(Properties['Role'])['Fn::GetAtt'][0] }])
      expect(JSON.stringify(policy).match(/ec2:CreateNetworkInterface/g)).toHaveLength(1)
    }
  })

  it('a function with a role of your own joins the VPC, with a warning about its permissions', async () => {
    const ownRole = `relay.Role = 'arn:aws:iam::111111111111:role/own'; ${REMOVE_POLICY}`
    const { template, err } = await (await openProject()).generate(`${ownRole}; ${IN_VPC}`)
    expect(template.Resources['OutboxRelay5EB66629']?.Properties).toHaveProperty('VpcConfig')
    expect(err).toMatch(/^warning: OutboxRelay5EB66629 has lost its generated policy.*ec2:CreateNetworkInterface.*\n$/)
  })

  it('a copy of a generated function joins the VPC, and a function of your own does not', async () => {
    const own = `Resources.Own = { Type: 'AWS::Lambda::Function', Properties: { Role: relay.Role } }`
    const copy = 'Resources.Copy = structuredClone(Resources.ConsumerFunction40CB859D)'
    const { template } = await (await openProject()).generate(`${own}; ${copy}; ${IN_VPC}`)
    const outside = functionsIn(template).filter(([, { Properties }]) => !Properties['VpcConfig'])
    expect(outside.map(([id]) => id)).toEqual(['Own'])
  })

  it('a throwaway stage still has no metrics, and no protected replica', async () => {
    const replica = `table.Replicas.push({ ...table.Replicas[0], Region: 'eu-west-1' })`
    const edit = `${eachFunction('delete fn.DependsOn')}; ${replica}; edits.throwawayStage(template)`
    const { text } = await (await openProject()).generate(edit, '--verify')
    expect(text.match(/"POWERTOOLS_METRICS_DISABLED":"true"/g)).toHaveLength(4)
    expect(text).not.toContain('"DeletionProtectionEnabled":true')
  })

  it.each([
    ['OutboxRelayRole97A1E0CF', `${ROLE}.Policies = [{ PolicyName: 'relay', PolicyDocument }]`],
    ['Inline', `Resources.Inline = { Type: 'AWS::IAM::RolePolicy', Properties: { PolicyDocument } }`],
  ])('a policy that has moved into %s gets the key', async (id, move) => {
    const edit = `const { PolicyDocument } = ${POLICY}.Properties; ${move}; ${REMOVE_POLICY}; ${WITH_KEY}`
    const { template } = await (await openProject()).generate(edit)
    expect(JSON.stringify(template.Resources[id])).toContain(KEY)
  })

  it.each([
    [WITH_KEY, 'OutboxTableF17138FA'],
    ['edits.throwawayStage(template)', 'OutboxConsumerLedger5EE5C903'],
  ])('%s warns if %s has another type', async (edit, id) => {
    const { err } = await (await openProject()).generate(`Resources.${id}.Type = 'AWS::DynamoDB::Table'; ${edit}`)
    expect(besidesSize(err)).toMatch(new RegExp(`^warning: ${id} is no longer of type.*\\n$`))
  })

  it('a new key does not join a statement that denies the old one', async () => {
    const old = KEY.replace('1234abcd', '0000abcd')
    const deny = `${POLICY}.Properties.PolicyDocument.Statement.at(-1).Effect = 'Deny'`
    const { template } = await (await openProject()).generate(`${WITH_KEY.replace(KEY, old)}; ${deny}; ${WITH_KEY}`)
    const { Statement } = Object(
      template.Resources['OutboxRelayRoleDefaultPolicyD93D9D55']?.Properties['PolicyDocument'],
    )
    expect(Statement.slice(-2)).toMatchObject([
      { Effect: 'Deny', Resource: old },
      { Effect: 'Allow', Resource: KEY },
    ])
  })

  it('a copy with a policy under a name of your own joins the VPC', async () => {
    const copy = `Resources.CopyRoleDefaultPolicy = structuredClone(Resources.ConsumerRoleDefaultPolicy2C8B36A4)
      Resources.CopyRoleDefaultPolicy.Properties.Roles = ['own']
      Resources.Copy = { ...structuredClone(Resources.ConsumerFunction40CB859D), DependsOn: 'CopyRoleDefaultPolicy' }
      Resources.Copy.Properties.Role = 'arn:aws:iam::111111111111:role/own'`
    const { Resources } = (await (await openProject()).generate(`${copy}; ${IN_VPC}`)).template
    expect(Resources['Copy']?.Properties).toHaveProperty('VpcConfig')
    expect(JSON.stringify(Resources['CopyRoleDefaultPolicy'])).toContain('ec2:CreateNetworkInterface')
  })

  it("a function that shares another's role gets the permissions for the VPC in that role", async () => {
    const share = `Resources.OutboxSweeperD9EF836C.Properties.Role = relay.Role`
    const { Resources } = (await (await openProject()).generate(`${share}; ${IN_VPC}`)).template
    expect(Resources['OutboxSweeperD9EF836C']?.DependsOn).toContain('OutboxRelayRoleDefaultPolicyD93D9D55')
  })

  const STATEMENT = `{ Effect: 'Allow', Action: 'sqs:SendMessage', Resource: '*' }`
  const INLINE = `{ PolicyName: 'own', PolicyDocument: { Statement: [${STATEMENT}] } }`
  const ifOn = (value: string): string => `{ 'Fn::If': ['IsOn', ${value}, { Ref: 'AWS::NoValue' }] }`
  const CONDITION = `template.Conditions = { ...template.Conditions, IsOn: { 'Fn::Equals': ['a', 'a'] } }`

  it.each([
    ['a condition around the list', ifOn(`[${INLINE}]`)],
    ['a condition around one policy', `[${ifOn(INLINE)}]`],
    ['a statement outside a list', `[{ PolicyName: 'own', PolicyDocument: { Statement: ${STATEMENT} } }]`],
  ])('the key warns of inline policies with %s, and leaves them alone', async (_, policies) => {
    const edit = `${CONDITION}; ${ROLE}.Policies = ${policies}; ${WITH_KEY}`
    const { template, err } = await (await openProject()).generate(edit)
    expect(JSON.stringify(template.Resources['OutboxRelayRole97A1E0CF'])).not.toContain(KEY)
    expect(besidesSize(err)).toMatch(/^warning: .*OutboxRelayRole97A1E0CF.*kms:Decrypt.*\n$/)
  })

  it.each([IN_VPC, 'edits.throwawayStage(template)'])('%s skips a function that was replaced', async (edit) => {
    const replace = `Resources.ConsumerFunction40CB859D = { Type: 'AWS::CloudFormation::WaitConditionHandle' }`
    const project = await openProject()
    const alone = await project.run(replace)
    expect(await project.run(`${replace}; ${edit}`)).toMatchObject({ code: alone.code })
    expect(alone.code).toBe(0)
  })

  it('a throwaway stage warns of a conditional environment', async () => {
    const edit = `${CONDITION}; relay.Environment = ${ifOn('relay.Environment')}; edits.throwawayStage(template)`
    const { err } = await (await openProject()).generate(edit)
    expect(err).toMatch(/^warning: OutboxRelay.* set POWERTOOLS_METRICS_DISABLED yourself/)
  })

  it('a throwaway stage leaves a conditional replica valid', async () => {
    const replica = `table.Replicas.push(${ifOn(`{ Region: 'eu-west-1' }`)})`
    const { template } = await (await openProject()).generate(
      `${CONDITION}; ${replica}; edits.throwawayStage(template)`,
    )
    const [, added] = Object(template.Resources['OutboxTableF17138FA']?.Properties['Replicas'])
    expect(Object.keys(added)).toEqual(['Fn::If'])
  })
})

it('with one call for each key, the policies allow all keys, and the resources have the last one', async () => {
  const old = KEY.replace('1234abcd', '0000abcd')
  const { template } = await (await openProject()).generate(`${WITH_KEY.replace(KEY, old)}; ${WITH_KEY}`)
  const using = (key: string) => Object.values(template.Resources).filter((one) => JSON.stringify(one).includes(key))
  const policies = using(KEY).filter(({ Type }) => Type.startsWith('AWS::IAM::'))
  expect(policies).toHaveLength(6)
  expect(using(old)).toEqual(policies)
  for (const policy of policies) expect(JSON.stringify(policy)).toContain(JSON.stringify([old, KEY]))
})

it('a throwaway stage retains nothing, and has no monitoring', async () => {
  const { text } = await (await openProject()).generate('edits.throwawayStage(template)', '--verify')
  expect(text).not.toMatch(/"Retain|AWS::CloudWatch|"DeletionProtectionEnabled":true/)
  expect(text.match(/"POWERTOOLS_METRICS_DISABLED":"true"/g)).toHaveLength(4)
})

it('restored tables replace every use of the damaged ones, and dropping such an edit is refused', async () => {
  const { generate, run } = await openProject()
  const flags = ['--verify', '--own-functions']
  const plain = await generate('relay.MemorySize = 1024', ...flags)
  const { template, err } = await generate(
    `${RESTORE_TABLE}; ${restoreLedger('ledger')}; relay.MemorySize = 1024`,
    ...flags,
  )
  const expected = plain.text
    .replaceAll('{"Ref":"OutboxTableF17138FA"}', '"events"')
    .replace(/\{\s+"Ref": "OutboxTableF17138FA"\s+\}/, '"events"')
    .replaceAll('{"Fn::GetAtt":["OutboxTableF17138FA","Arn"]}', `"${TABLES}/events"`)
    .replaceAll('{"Fn::GetAtt":["OutboxTableF17138FA","StreamArn"]}', `"${TABLES}/events/stream/1"`)
    .replaceAll('{"Ref":"OutboxConsumerLedger5EE5C903"}', '"ledger"')
    .replaceAll('{"Fn::GetAtt":["OutboxConsumerLedger5EE5C903","Arn"]}', `"${TABLES}/ledger"`)
  expect(template).toEqual(JSON.parse(expected))
  expect(JSON.stringify(template).match(/F17138FA|5EE5C903/g)).toHaveLength(2)
  expect(err).not.toContain('The new template')
  const dropped = await run(RESTORE_TABLE, ...flags)
  expect(dropped).toMatchObject({ code: 2, err: expect.stringContaining('uses OutboxConsumerLedger5EE5C903 again') })
  await generate(RESTORE_TABLE, ...flags, ...flagsIn(dropped.err))
})

it.each([
  ['an edit', undefined, 'edit.mjs'],
  ['a table under its name', `table.TableName = 'events'`, 'OutboxTableF17138FA'],
])('the loss of %s is accepted by the name that the refusal prints', async (_, edit, name) => {
  const { generate, run } = await openProject()
  await generate('relay.MemorySize = 1024')
  const flags = flagsIn((await run(edit)).err)
  expect(flags).toEqual(['--accept-loss', name])
  await generate(edit, ...flags)
})

describe('alarmTopic', () => {
  it.each([
    [TO_TOPIC, TOPIC],
    [`template.Parameters.Pager = { Type: 'String' }; edits.alarmTopic(template, { Ref: 'Pager' })`, { Ref: 'Pager' }],
  ])('replaces the generated topic in each action and in the output: %s', async (edit, arn) => {
    const { generate, consumers } = await openProject()
    const files = await consumers(['mail', 'shipping'])
    const plain = (await generate(undefined, files)).template
    const { Alarms04B5A0BF: generated, ...others } = plain.Resources
    expect(generated?.Type).toBe('AWS::SNS::Topic')
    expect(JSON.stringify(others)).toContain('"OKActions":[{"Ref":"Alarms04B5A0BF"}]')

    const { Resources, Outputs } = (await generate(edit, files)).template
    expect(JSON.stringify([Resources, Outputs])).toBe(
      JSON.stringify([others, plain.Outputs]).replaceAll('{"Ref":"Alarms04B5A0BF"}', JSON.stringify(arn)),
    )
  })

  it('leaves a topic policy of your own with the generated topic', async () => {
    const Policy = { Type: 'AWS::SNS::TopicPolicy', Properties: { Topics: [{ Ref: 'Alarms04B5A0BF' }] } }
    const { template } = await (await openProject()).generate(
      `Resources.Policy = ${JSON.stringify(Policy)}; ${TO_TOPIC}`,
    )
    expect(template.Resources).toMatchObject({ Policy, Alarms04B5A0BF: { Type: 'AWS::SNS::Topic' } })
    expect(JSON.stringify(template).match(/Alarms04B5A0BF/g)).toHaveLength(2)
  })
})

it("a restore also redirects the references in the user's own resources", async () => {
  const Resources = [
    { 'Fn::GetAtt': 'OutboxTableF17138FA.Arn' },
    { 'Fn::Sub': `\${OutboxTableF17138FA.Arn}/index/*` },
    { 'Fn::Sub': [`\${Tables}/\${OutboxTableF17138FA}`, { Tables: TABLES }] },
  ]
  const backup = JSON.stringify({ Type: 'Custom::Backup', Properties: { Resources } })
  const { template } = await (await openProject()).generate(`Resources.Backup = ${backup}; ${RESTORE_TABLE}`)
  expect(template.Resources['Backup']?.Properties['Resources']).toEqual([
    `${TABLES}/events`,
    { 'Fn::Sub': `${TABLES}/events/index/*` },
    { 'Fn::Sub': [`\${Tables}/events`, { Tables: TABLES }] },
  ])
})

it.each([
  [`edits.alarmTopic(template, 'on-call')`, 'alarmTopic needs the ARN'],
  [TO_TOPIC.replace('on-call', 'on-call.fifo'), 'a standard SNS topic'],
  [`${TO_TOPIC}; ${TO_TOPIC}`, 'only once'],
  ['edits.vpc(template)', 'vpc needs'],
  ['delete Resources.OutboxSweeperD9EF836C; edits.reservedConcurrency(template, 40)', 'has no OutboxSweeperD9EF836C'],
  [`edits.encryptionKey(template, 'alias/shop')`, 'encryptionKey needs the ARN'],
  [`edits.vpc(template, { subnetIds: 'subnet-1,subnet-2', securityGroupIds: ['sg-1'] })`, 'vpc needs'],
  ['edits.reservedConcurrency(template, 9)', 'at least 10'],
  ['edits.keepRelayed(template, { days: 3 })', 'from 4 to 365'],
  ['edits.keepRelayed(template, 30)', 'needs { days }'],
  [`edits.restore(template, 'OutboxTable')`, 'OutboxTableF17138FA, OutboxConsumerLedger5EE5C903'],
  [`edits.restore(template, 'OutboxTableF17138FA', { tableArn: 'events' })`, 'needs { tableArn }'],
  [RESTORE_TABLE.replace('events/stream', 'damaged/stream'), 'LatestStreamArn of events'],
  [`${RESTORE_TABLE}; ${restoreLedger('events')}`, 'already uses events'],
  [`${restoreLedger('first')}; ${restoreLedger('second')}`, 'restored twice'],
])('%s is refused, with the line of the call', async (edit, message) => {
  const { code, err } = await (await openProject()).run(edit, '--verify')
  expect(code).toBe(2)
  expect(err).toContain('edit.mjs:4: ')
  expect(err).toContain(message)
})
