import { beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { ensureTemplates } from '../../../support/cdk/cdk.ts'
import { upTo } from '../../../support/up-to.ts'
import { openProject } from './edit-kit.ts'

let project: Awaited<ReturnType<typeof openProject>>
beforeAll(() => ensureTemplates())
beforeEach(async () => {
  project = await openProject()
})

const RELAY = 'OutboxRelay5EB66629'
const MANY_TYPES = upTo(200).map((n) => `order.passed-station-${n}`)

it('an edit is awaited, and only its change and a mark reach the template and the hash', async () => {
  const plain = await project.generate(undefined)
  const edit = (size: number) => project.generate(`await new Promise(setImmediate); relay.MemorySize = ${size}`)
  const { template, hash, err } = await edit(1024)
  Object.assign(plain.template.Resources[RELAY]?.Properties ?? {}, { MemorySize: 1024 })
  expect(plain.template).not.toHaveProperty('Metadata')
  expect(template).toEqual({ ...plain.template, Metadata: { DynamodbOutboxEdit: 'edit.mjs' } })
  expect(err).toBe('')
  expect((await edit(1024)).hash).toBe(hash)
  expect((await edit(2048)).hash).not.toBe(hash)
})

it.each([
  `return relay.Description = 'changed'`,
  `return Object.assign(relay, { Description: 'changed' })`,
  `relay.Description = 'changed'; return template`,
  `delete Resources.OutboxConsumerMapping9F56403D; relay.Description = 'changed'`,
  `relay.Tags = [{ Key: 'changed', Value: 'Infinity' }]`,
  `Resources['Fn::Transform'] = { Name: 'AWS::Include', Parameters: { Location: 'changed' } }`,
  `Resources.Mine = { Type: 'Custom::Mine', Properties: { DeletionPolicy: 'changed' } }`,
  `;[relay].forEach(async (fn) => { await new Promise(setImmediate); fn.Description = 'changed' })`,
  `propertiesOf('AWS::SNS::Topic').pop().DisplayName = 'changed'`,
  `relay.Description = 'changed, but not undefined'; relay.Environment.Variables.EMPTY = ''`,
  `template.Transform = 'AWS::LanguageExtensions'; Resources['Fn::ForEach::Topics'] = ['N', ['changed'], {}]; edits.throwawayStage(template)`,
])('accepts %s', async (body) => {
  expect((await project.generate(body)).text).toContain('"changed')
})

it.each([
  ['edit.cjs', `module.exports = (template) => { template.Description = 'mine' }`],
  ['edit.mts', `export default (template: { Description: string }) => { template.Description = 'mine' }`],
])('runs %s', async (name, text) => {
  const { template } = await project.generate(undefined, '--edit', await project.file(name, text))
  expect(template.Description).toBe('mine')
})

it('what an edit prints goes to stderr, and leaves the JSON intact', async () => {
  const { err } = await project.generate(
    `relay.MemorySize = 1024; console.log('one'); (await import('node:fs')).writeSync(1, 'two')`,
  )
  expect(err).toBe('one\ntwo')
})

it('does not wait for a background program that the edit has started', async () => {
  // The program ends when its output is closed.
  const args = JSON.stringify(['-e', `setInterval(() => process.stdout.write('.'), 100)`])
  const { template } = await project.generate(
    `template.Description = 'mine'; (await import('node:child_process')).spawn(process.execPath, ${args}, { stdio: 'inherit' }).unref()`,
  )
  expect(template.Description).toBe('mine')
})

it('a generated name may contain "undefined"', async () => {
  const consumers = await project.consumers(['pricing'], ['price-undefined.found'])
  expect((await project.generate('relay.MemorySize = 1024', consumers)).text).toContain('price-undefined.found')
})

it('no two parts of the template share an object', async () => {
  const consumers = await project.consumers(upTo(12).map((n) => `service-${n}`))
  const count = `const all = []; JSON.stringify(template, (_, one) => (typeof one === 'object' && all.push(one), one))`
  const { template } = await project.generate(
    `${count}; template.Description = all.length - new Set(all).size`,
    consumers,
  )
  expect(template.Description).toBe(0)
})

it("SAM still uploads the code of a function that has an edit's metadata", async () => {
  await project.file('template.yaml', 'TemplateURL: infra/template.json\naws:asset:path: infra/template.json')
  const { template, err } = await project.generate(
    `for (const one of Object.values(Resources)) one.Metadata = { scan: false }; template.Parameters.CodeBucket.Default = 'mine'`,
  )
  expect(template.Resources[RELAY]?.Metadata).toMatchObject({ scan: false, 'aws:asset:path': 'relay.zip' })
  expect(template.Parameters['CodeBucket']).toMatchObject({ Default: 'mine' })
  expect(err).toContain('SAM does not upload the code of consumers')
})

describe('a refusal leaves the previous files as they were', () => {
  async function refusal(body: string | undefined, ...args: string[]): Promise<string> {
    await project.generate(undefined)
    const before = await project.written()
    const { code, out, err } = await project.run(body, '--verify', ...args)
    expect({ code, out }).toEqual({ code: 2, out: '' })
    expect(await project.written()).toEqual(before)
    return err
  }

  it.each([
    [`propertiesOf('AWS::DynamoDB::Table')`, /edit.mjs:4: .* no AWS::DynamoDB::Table.*AWS::DynamoDB::GlobalTable/],
    [`propertiesOf('AWS::Logs::LogGroup').RetentionInDays = 7`, /edit.mjs:4: propertiesOf returns a list/],
    ['Resources.Relay.Properties.MemorySize = 512', /edit.mjs:4: Cannot read/],
    ['relay.MemorySize = = 512', /edit.mjs:4\b/],
    [`JSON.parse('{')`, /edit.mjs:4: .*JSON/],
    [`throw 'no stage'`, /edit.mjs: no stage/],
    ['process.exit(0)', /before the edit had finished/],
    ['await new Promise(() => {})', /before the edit had finished/],
    ['return { ...template }', /returned a copy/],
    [
      'relay.KmsKeyArn = process.env.UNSET',
      /edit.mjs: Resources.OutboxRelay5EB66629.Properties.KmsKeyArn has undefined/,
    ],
    [`relay.KmsKeyArn = ''`, /KmsKeyArn has no value/],
    ['relay.Description = null', /Description has no value/],
    [`relay.Role = 'arn:aws:iam::' + process.env.UNSET + ':role/relay'`, /Role has undefined/],
    ['relay.Layers = [process.env.UNSET]', /Layers.0 has undefined/],
    ['relay.MemorySize = Number(process.env.UNSET)', /MemorySize has NaN/],
    ['relay.MemorySize = Promise.resolve(512)', /MemorySize has \[object Promise\]/],
    ['relay.MemorySize = () => 512', /MemorySize has \[object Function\]/],
    [`relay.FunctionName = { Ref: 'AWS::StackName' } + '-relay'`, /FunctionName has \[object Object\]/],
    ['table.Replicas.Tags = []', /Replicas has \[object Array\] with a property/],
    ['relay.Self = relay', /circular/],
    [`relay.Environment = { Variables: { STAGE: 'test' } }`, /has lost OUTBOX_TABLE, OUTBOX_ROUTES/],
    [`table.Replicas = [{ Region: 'eu-west-1' }]`, /has lost DeletionProtectionEnabled, .*PointInTimeRecovery/],
    ['Resources.OutboxConsumerMapping9F56403D.Properties = {}', /has lost ReportBatchItemFailures/],
    ['relay.MemorySize = 1 / 0', /MemorySize has no value/],
    ['delete template.Outputs', /has lost its Outputs/],
  ])('%s', async (body, message) => {
    expect(await refusal(body)).toMatch(message)
  })

  it('a layer that replaces the routes', async () => {
    const consumers = await project.consumers(['shipping'], MANY_TYPES)
    expect(await refusal(`relay.Layers = ['agent']`, consumers)).toContain('has lost OutboxRelayRoutesLayer')
    const { text } = await (await openProject()).generate(`relay.Layers.unshift('agent')`, consumers)
    expect(text).toContain('["agent",{"Ref"')
  })

  it('a second file, a missing one, JSON, and a file without a default export', async () => {
    expect(await refusal('', '--edit', 'other.mjs')).toContain('--edit takes one file')
    expect(await refusal(undefined, '--edit', '')).toContain('There is no file ""')
    expect(await refusal(undefined, '--edit', await project.file('patch.json', '{}'))).toContain('an .mjs file')
    expect(await refusal(undefined, '--edit', 'src/template/index.ts')).toContain('default export must be')
  })
})

it.each([
  ['relay.MemorySize = 1024', undefined, 'lacks the changes of edit.mjs. To keep them, add --edit'],
  [undefined, `table.TableName = 'events'`, 'The TableName of OutboxTableF17138FA has changed'],
  [`propertiesOf('AWS::SQS::Queue')[0].QueueName = 'a'`, 'relay.MemorySize = 1024', 'The QueueName of'],
  [undefined, 'delete Resources.OutboxConsumerQueueA552E2B3.Properties.FifoQueue', 'The FifoQueue of'],
])('after %s, refuses %s', async (first, second, message) => {
  await project.generate(first)
  const before = await project.written()
  const { code, err } = await project.run(second)
  expect(code).toBe(2)
  expect(err.replace(/\s+/g, ' ')).toContain(message)
  expect((await project.written()).join() === before.join()).toBe(true)
})

it.each([
  [undefined, `template = { ...template, Description: 'mine' }`, 'has not changed the template'],
  [undefined, 'relay.MemorySize = 1024; setInterval(() => {}, 1000)', 'has left work running'],
  [undefined, `template.Outputs = { Mine: { Value: 'a' } }`, 'has removed the outputs OutboxTable, '],
  [undefined, `template.Metadata = { Note: 'a'.repeat(30_000) }`, 'only from S3'],
])('after %s, warns about %s', async (first, second, warning) => {
  await project.generate(first)
  expect((await project.generate(second)).err).toContain(warning)
})

it('does not warn about a name that stays the same', async () => {
  const edit = `table.TableName = { Ref: 'AWS::StackName' }`
  await project.generate(edit)
  expect((await project.generate(edit)).err).toBe('')
})

it.each([
  ['40', true],
  ['120', false],
  [`{ Ref: 'Seconds' }`, false],
])("compares a handler's limit with the edited timeout %s", async (timeout, warns) => {
  const options = { name: 'mail', handlers: [{ name: 'send', types: ['a'], timeoutSeconds: 60 }] }
  const { err } = await project.generate(
    `template.Parameters.Seconds = { Type: 'Number' }; Resources.MailFunction40CB859D.Properties.Timeout = ${timeout}`,
    await project.file('mail.mjs', `export default ${JSON.stringify(options)}`),
  )
  expect(err.includes('limit never applies')).toBe(warns)
})

// Edits name these ids. Terraform ignores changes to a policy's ARN, which a new id, name, path or description causes.
it('logical ids and the identity of each managed policy never change', async () => {
  const others = upTo(11).map((n) => `other-${n}`)
  const lines = new Set<string>()
  for (const args of [
    [await project.consumers(['shipping'], MANY_TYPES), '--verify'],
    [await (await openProject()).consumers(['shipping', ...others]), '--own-functions'],
  ]) {
    const { template } = await project.generate(undefined, ...args)
    for (const [id, { Type, Properties }] of Object.entries(template.Resources)) {
      const identity =
        Type === 'AWS::IAM::ManagedPolicy' ? JSON.stringify({ ...Properties, PolicyDocument: undefined }) : Type
      if (!id.includes('Other')) lines.add(`${id} ${identity}\n`)
    }
  }
  await expect([...lines].sort().join('')).toMatchFileSnapshot('template-ids.txt')
})
