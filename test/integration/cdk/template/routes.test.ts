import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Template } from 'aws-cdk-lib/assertions'
import { unzipSync } from 'fflate'
import { beforeAll, describe, expect, inject, it } from 'vitest'
import { ACTIONS } from '../../../../cdk/grants.ts'
import { ensureTemplates, statementsIn } from '../../../support/cdk/cdk.ts'
import {
  deployedRoutes,
  deployedText,
  parameterOf,
  type Resources,
  resourceNamed,
  variablesOf,
} from '../../../support/cdk/routed-functions.ts'
import { runCommand } from '../../../support/command-line.ts'
import { upTo } from '../../../support/up-to.ts'

const topic = { kind: 'sns-topic', name: 'visits', body: 'data', attributes: { country: 'data.country' } }
const ROUTES = [
  { type: 'visit.booked', to: [topic, { kind: 'sqs', name: 'jobs.fifo' }] },
  {
    source: 'clinic',
    to: [
      { kind: 'event-bus', name: 'audit' },
      { kind: 'sqs', name: 'jobs.fifo', body: 'event' },
    ],
  },
]
const ADDRESSES: Readonly<Record<string, string>> = {
  VisitsTopicArn: 'arn:aws:sns:eu-central-1:111111111111:visits',
  JobsFifoQueueUrl: 'https://sqs.eu-central-1.amazonaws.com/222222222222/jobs.fifo',
  AuditBusArn: 'arn:aws:events:eu-central-1:111111111111:event-bus/default',
}
const deployed = (id: string): string =>
  ADDRESSES[id] ?? `https://127.0.0.1:9/000000000000/${id}${id.includes('WakeUps') ? '' : '.fifo'}`

let folder: string
let mail: string
beforeAll(async () => {
  await ensureTemplates()
  folder = await mkdtemp(join(inject('testFiles'), 'routes-'))
  mail = join(folder, 'mail.mjs')
  const handlers = [{ name: 'send', types: ['visit.booked'], emits: ['mail.sent'] }]
  await writeFile(mail, `export default ${JSON.stringify({ name: 'send-mail', handlers })}`)
})

/** `routes` is the content of the file, or undefined to leave out the flag. */
async function run(routes: unknown, args: readonly string[] = [], out?: string) {
  const own = await mkdtemp(join(folder, 'run-'))
  const [file, target] = [join(own, 'routes.json'), out ?? join(own, 'infra')]
  if (routes !== undefined) await writeFile(file, Buffer.isBuffer(routes) ? routes : JSON.stringify(routes))
  const flag = routes === undefined ? [] : ['--routes', file]
  return { ...(await runCommand(['template', ...flag, ...args, '--out', target, '--yes'])), target }
}

async function write(...args: Parameters<typeof run>) {
  const ran = await run(...args)
  expect(ran.code, ran.err).toBe(0)
  const text = await readFile(join(ran.target, 'template.json'), 'utf8')
  const template = JSON.parse(text)
  // `Template.fromJSON` throws if the template has a dependency cycle.
  Template.fromJSON(template)
  const resources: Resources = template.Resources
  const named = text.match(/(?<="Ref":"|"Fn::GetAtt":\[")\w+(?=")/g) ?? []
  expect(named.filter((id) => !(id in resources) && !(id in template.Parameters))).toEqual([])
  return { ...ran, text, template, resources }
}

describe('a template with routes and no consumer', () => {
  let plain: Awaited<ReturnType<typeof write>>
  let routed: typeof plain
  beforeAll(async () => {
    plain = await write(undefined, ['--verify'])
    routed = await write(ROUTES, ['--verify'])
  })

  it('keeps every logical id of the outbox, and has nothing of a consumer', () => {
    const ofOutbox = (ids: object): string[] => Object.keys(ids).filter((id) => !id.includes('Consumer'))
    expect(Object.keys(routed.resources)).toEqual(ofOutbox(plain.resources))
    expect(Object.keys(routed.template.Outputs)).toEqual(ofOutbox(plain.template.Outputs))
    expect(routed.text).not.toMatch(/Consumer|consumer\.zip|"Resource":\[\]/)
    expect(routed.err).toBe(`Give the stack the addresses of your destinations: ${Object.keys(ADDRESSES).join(', ')}\n`)
  })

  it('gives relay and sweeper the addresses, and lists the queue in SSM', () => {
    const variables = variablesOf(routed.resources, 'OutboxRelay', deployed)
    const queue = { kind: 'sqs', name: 'jobs.fifo', queueUrl: ADDRESSES['JobsFifoQueueUrl'] }
    const attributes = '{"country":"data.country"}'
    expect(JSON.parse(variables['OUTBOX_ROUTES'] ?? '')).toEqual([
      { type: 'visit.booked', to: [{ ...topic, attributes, topicArn: ADDRESSES['VisitsTopicArn'] }, queue] },
      { source: 'clinic', to: [{ kind: 'event-bus', name: 'audit', busName: ADDRESSES['AuditBusArn'] }, queue] },
    ])
    expect(variablesOf(routed.resources, 'OutboxSweeper', deployed)).toEqual(variables)
    expect(parameterOf(routed.resources, 'Outbox')['queues']).toEqual(['JobsFifoQueueUrl'])
  })

  it.each(['Relay', 'Sweeper'])('has code with which the %s starts', async (name) => {
    const file = join(routed.target, `${name}.mjs`)
    const archive = unzipSync(await readFile(join(routed.target, `${name.toLowerCase()}.zip`)))
    await writeFile(file, archive['index.mjs'] ?? '')
    const { Handler } = resourceNamed(routed.resources, `Outbox${name}`).Properties
    expect(Handler).toBe(`index.${name.toLowerCase()}`)
    const variables = variablesOf(routed.resources, `Outbox${name}`, deployed)
    const env = { ...process.env, ...variables, OUTBOX_TABLE: 'outbox', AWS_REGION: 'eu-central-1' }
    const code = `import(require('node:url').pathToFileURL(process.argv[1])).then((index) => console.log(typeof ${Handler}))`
    expect(execFileSync(process.execPath, ['-e', code, file], { env, encoding: 'utf8' })).toBe('function\n')
  })

  it.each(['Relay', 'Sweeper'])("lets the %s only send, and takes a queue's account from its URL", (name) => {
    const statementsOf = ({ resources }: typeof plain) =>
      statementsIn(resourceNamed(resources, `Outbox${name}RoleDefaultPolicy`))
    const added = statementsOf(routed).filter((one) => /QueueUrl|TopicArn|BusArn|KeyArns/.test(JSON.stringify(one)))
    const sending = added.slice(0, -1).map(({ Action, Resource }) => ({
      Action,
      Resource: [Resource].flat().map((arn) => deployedText(arn, deployed)),
    }))
    expect(sending).toEqual([
      { Action: ACTIONS.publish, Resource: [ADDRESSES['VisitsTopicArn']] },
      { Action: ACTIONS.send, Resource: ['arn:aws:sqs:eu-central-1:222222222222:jobs.fifo'] },
      { Action: ['events:DescribeEventBus', 'events:PutEvents'], Resource: [ADDRESSES['AuditBusArn']] },
    ])
    const keys = { Action: ACTIONS.sendKey, Effect: 'Allow', Resource: { Ref: 'DestinationKeyArns' } }
    expect(added.at(-1)).toEqual({ 'Fn::If': ['HasDestinationKeys', keys, { Ref: 'AWS::NoValue' }] })
    expect(routed.template.Conditions).toEqual({
      HasDestinationKeys: { 'Fn::Not': [{ 'Fn::Equals': [{ 'Fn::Join': ['', keys.Resource] }, ''] }] },
    })
  })

  it('has no default address', () => {
    const parameters = Object.entries<{ Default?: string }>(routed.template.Parameters)
    expect(parameters.map(([id, { Default }]) => [id, Default])).toEqual([
      ['CodeBucket', undefined],
      ['CodeFolder', undefined],
      ...Object.keys(ADDRESSES).map((id) => [id, undefined]),
      ['DestinationKeyArns', ''],
    ])
  })

  const KEY = 'arn:aws-us-gov:kms:us-gov-west-1:111111111111:key/mrk-1234abcd'
  const allows = (parameter: string, value: string): boolean =>
    new RegExp(routed.template.Parameters[parameter].AllowedPattern).test(value)

  it.each(Object.entries({ ...ADDRESSES, DestinationKeyArns: KEY }))(
    'allows no wildcard or quote anywhere in %s',
    (parameter, address) => {
      expect(allows(parameter, address)).toBe(true)
      const changed = upTo(address.length + 1, 0).flatMap((at) =>
        [...'*?"\\$ '].map((character) => address.slice(0, at) + character + address.slice(at)),
      )
      expect(changed.filter((value) => allows(parameter, value))).toEqual([])
    },
  )

  it.each([
    ['JobsFifoQueueUrl', 'https://sqs.cn-north-1.amazonaws.com.cn/222222222222/Jobs_2-b.fifo', true],
    ['JobsFifoQueueUrl', 'https://sqs.eu-central-1.amazonaws.com/222222222222/jobs', false],
    ['JobsFifoQueueUrl', 'arn:aws:sqs:eu-central-1:222222222222:jobs.fifo', false],
    ['VisitsTopicArn', 'arn:aws:sns:eu-central-1:111111111111:visits.fifo', true],
    ['VisitsTopicArn', '', false],
    ['AuditBusArn', 'default', false],
    ['AuditBusArn', `arn:aws:events:eu-central-1:111111111111:event-busv2/shop/${'a'.repeat(25)}`, false],
    ['DestinationKeyArns', '', true],
    ['DestinationKeyArns', 'arn:aws:kms:eu-central-1:111111111111:alias/orders', false],
  ])('%s: whether it allows "%s"', (parameter, value, isAllowed) => {
    expect(allows(parameter, value)).toBe(isAllowed)
  })
})

it('routes join those of the consumers, also in SSM and in the check of `emits`', async () => {
  const first = await write(ROUTES.slice(0, 1))
  const { resources, err } = await write(ROUTES.slice(0, 1), [mail, '--own-functions'], first.target)
  expect(Object.keys(resources)).toEqual(expect.arrayContaining(Object.keys(first.resources)))
  expect(deployedRoutes(resources)).toEqual([
    { type: ['visit.booked'], to: ['SendMail'] },
    { type: 'visit.booked', to: ['visits', 'jobs.fifo'] },
  ])
  const queue = resourceNamed(resources, 'OutboxSendMailQueue').id
  expect(parameterOf(resources, 'Outbox')['queues']).toEqual([queue, 'JobsFifoQueueUrl'])
  expect(err).toMatch(
    /^warning: No route takes the type 'mail.sent'.* --routes.*\nGive the function .*\nGive the stack/,
  )
  expect((await write([{ type: 'mail.sent', to: [topic] }], [mail])).err).not.toContain('warning')
})

it('without the flag, a template has no further parameter, and the smaller code', async () => {
  const { template, resources, target } = await write(undefined, [mail])
  expect(Object.keys(template.Parameters)).toEqual(['CodeBucket', 'CodeFolder'])
  expect(template.Conditions).toEqual(undefined)
  expect(resourceNamed(resources, 'OutboxRelay').Properties['Handler']).toBe('index.handler')
  const { 'index.mjs': code = '' } = unzipSync(await readFile(join(target, 'relay.zip')))
  expect(Buffer.from(code).equals(await readFile('dist/functions/relay/index.mjs'))).toBe(true)
})

it('a file with only a queue gets the same code as one with a topic', async () => {
  const { target } = await write([{ to: [{ kind: 'sqs', name: 'jobs' }] }])
  const { 'index.mjs': code = '' } = unzipSync(await readFile(join(target, 'relay.zip')))
  expect(Buffer.from(code).equals(await readFile('dist/functions/all-destinations/index.mjs'))).toBe(true)
})

const MANY_TYPES = [{ type: upTo(300).map((n) => `visit.type-${n}`), to: [topic] }]

it('routes above 4 KB move to the layer', async () => {
  const { resources, out, target } = await write(MANY_TYPES, [mail])
  const archive = unzipSync(await readFile(out.trim().split('\n').at(-1) ?? ''))
  for (const [name, content] of Object.entries(archive)) await writeFile(join(target, name), content)
  expect(deployedRoutes(resources, target).at(-1)).toEqual({ ...MANY_TYPES[0], to: ['visits'] })
  expect(JSON.parse(variablesOf(resources, 'OutboxSweeper')['OUTBOX_ROUTES'] ?? '').values).toContain('VisitsTopicArn')
})

const many = (kind: string) => [{ to: upTo(40).map((n) => ({ kind, name: `team-${n}` })) }]

it.each<[string, unknown, readonly string[], RegExp]>([
  ['invalid JSON', Buffer.from('[\n{ "to": [], }]'), [], /routes\.json is not valid JSON \(line 2 column 13\)/],
  ['a comma after the last route', Buffer.from('[\n{ "type": "//" },\n]'), [], /not valid JSON \(line 2\)/],
  ['a comment', Buffer.from('[\r\n\r\n// mine\r\n{}]'), [], /not valid JSON \(line 3\)/],
  [
    'two routes in one object',
    Buffer.from(`[{ "type": "}", "to": [${JSON.stringify(topic)}],\n"type": "b", "to": [${JSON.stringify(topic)}] }]`),
    [],
    /has the key "type" twice in one object \(line 2\)/,
  ],
  ['the routes as a consumer file', undefined, ['package.json'], /package\.json .* --routes/],
  ['an empty file', Buffer.from(''), [], /routes\.json is empty\.\n/],
  ['a missing file', undefined, ['--routes', 'missing.json'], /There is no file "missing\.json"/],
  ['an empty file name', undefined, ['--routes', ''], /There is no file ""/],
  ['two files', ROUTES, ['--routes', 'other.json'], /--routes takes one file/],
  [
    'an address',
    [{ to: [{ ...topic, topicArn: 'arn:x' }] }],
    [],
    /routes\.json\[0\]\.to\[0\]\.topicArn .*VisitsTopicArn/,
  ],
  ['more topics than fit beside the layer', many('sns-topic'), [], /bytes of environment variables, but Lambda allows/],
  ['more queues than SSM can list', many('sqs'), [], /The SSM parameter of the outbox needs/],
])('`template --routes` rejects %s, and writes nothing', async (_, routes, args, message) => {
  const { code, err, target } = await run(routes, args)
  expect(code).toEqual(2)
  expect(existsSync(target)).toEqual(false)
  expect(err).toMatch(message)
})

it.each([['send-mail'], ['SendMail'], ['Consumer', '--keep', 'send-mail']])(
  "`template --routes` rejects the destination %s, which has a consumer's name",
  async (name, ...args) => {
    const { code, err, target } = await run([{ to: [{ kind: 'sqs', name }] }], [mail, ...args])
    expect(code).toEqual(2)
    expect(existsSync(target)).toEqual(false)
    expect(err).toContain('has the name of the consumer send-mail')
  },
)

it('`template --routes` reads a file from Windows, and warns of a pattern', async () => {
  const text = `\uFEFF${JSON.stringify([{ type: 'visit.*', to: [topic] }], null, 2).replaceAll('\n', '\r\n')}`
  expect((await write(Buffer.from(text, 'utf16le'))).err).toMatch(/^warning: "visit\.\*" looks like a pattern/)
})

describe.each([
  ['the variable', ROUTES.slice(0, 1)],
  ['a layer', MANY_TYPES],
])('if the previous routes were in %s, `template`', (_, routes) => {
  const rerun = async (next: unknown) => run(next, [], (await write(routes)).target)
  const changed = (change: object): unknown =>
    routes.map((route) => ({ ...route, to: route.to.map((one) => (one === topic ? { ...one, ...change } : one)) }))

  it('does not warn if the destinations stay', async () => {
    expect(await rerun(changed({ body: 'event' }))).toMatchObject({
      code: 0,
      err: expect.not.stringContaining('lacks'),
    })
  })

  it.each(['bookings', 'Visits'])('refuses to rename a destination to %s', async (name) => {
    const err = expect.stringMatching(/lacks the destination visits \(VisitsTopicArn\)\. .* restore its name/)
    expect(await rerun(changed({ name }))).toMatchObject({ code: 2, err })
  })

  it('accepts the named loss of a destination, but not that of a forgotten consumer beside it', async () => {
    const { target } = await write(routes, [mail])
    const others = [{ type: 'job.added', to: [{ kind: 'sqs', name: 'jobs.fifo' }] }]
    const flag = ['--accept-loss', 'visits']

    const { code, err } = await run(others, flag, target)
    expect(code).toBe(2)
    expect(err.match(/The new template.*/g)).toEqual([expect.stringContaining('OutboxSendMailLedger')])
    expect(await run(others, [mail, ...flag], target)).toMatchObject({ code: 0 })
  })

  it('refuses a run without the flag', async () => {
    const err = expect.stringMatching(/destination visits.* leave out --routes/)
    expect(await rerun(undefined)).toMatchObject({ code: 2, err })
  })
})

it.each([[[]], [['--own-functions']]])('removing the last consumer loses only its stores: %j', async (flags) => {
  const { target } = await write(ROUTES, [mail, ...flags])
  expect((await run(ROUTES, flags, target)).err.match(/The new template.*/g)).toEqual([
    expect.stringMatching(/lacks .*OutboxSendMailLedger.* leave out a file/),
  ])
})

it('a route that was added by hand is no loss if the file has its destination', async () => {
  const { target, text } = await write(undefined, [mail])
  const byHand = JSON.stringify(JSON.stringify({ to: [{ kind: 'sqs', name: 'stock', queueUrl: 'https://q/1/s' }] }))
  const edited = text.replaceAll('"OUTBOX_ROUTES":{"Fn::Join":["",["[', `$&${byHand.slice(1, -1)},`)
  for (const [name, isLost] of [
    ['stock', false],
    ['other', true],
  ] as const) {
    await writeFile(join(target, 'template.json'), edited)
    const { code, err } = await run([{ to: [{ kind: 'sqs', name }] }], [mail], target)
    expect([code, err.includes('lacks your route to stock')]).toEqual([isLost ? 2 : 0, isLost])
  }
})
