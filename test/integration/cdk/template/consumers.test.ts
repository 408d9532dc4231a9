import { existsSync } from 'node:fs'
import { mkdtemp, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { Template } from 'aws-cdk-lib/assertions'
import { unzipSync } from 'fflate'
import { afterEach, beforeAll, expect, inject, it, onTestFinished, vi } from 'vitest'
import { ensureTemplates, statementsIn, textOf } from '../../../support/cdk/cdk.ts'
import {
  deployedRoutes,
  deployedText,
  parameterOf,
  type Resources,
  resourceNamed,
  variablesOf,
} from '../../../support/cdk/routed-functions.ts'
import { runCommand } from '../../../support/command-line.ts'
import { gapsIn } from '../../../support/gaps.ts'
import { upTo } from '../../../support/up-to.ts'
import { flagsIn } from './edit-kit.ts'

const SERVICES = ['payment', 'shipping', 'mail'].map((name) => `examples/three-services/${name}.ts`)

let folder: string
let built: Resources
beforeAll(async () => {
  await ensureTemplates()
  built = JSON.parse(await readFile('dist/functions/template-verify.json', 'utf8')).Resources
  folder = await mkdtemp(join(inject('testFiles'), 'template-'))
})
afterEach(() => vi.unstubAllEnvs())

async function source(name: string, code: string | Buffer): Promise<string> {
  await writeFile(join(folder, name), code)
  return join(folder, name)
}

const options = (name: string, types: readonly string[] = ['a'], more = {}): string =>
  JSON.stringify({ name, handlers: [{ name: 'all', types }], ...more })

async function write(args: readonly string[], out?: string) {
  const target = out ?? (await mkdtemp(join(folder, 'out-')))
  const ran = await runCommand(['template', ...args, '--out', target, '--yes'])
  expect(ran.code, ran.err).toBe(0)
  const template = JSON.parse(await readFile(join(target, 'template.json'), 'utf8'))
  // `Template.fromJSON` throws if the template has a dependency cycle.
  Template.fromJSON(template)
  const resources: Resources = template.Resources
  const named = JSON.stringify(template).match(/(?<="Ref":"|"Fn::GetAtt":\[")[\w]+(?=")/g) ?? []
  expect(named.filter((id) => !(id in resources) && !(id in template.Parameters))).toEqual([])
  return { ...ran, target, resources, outputs: template.Outputs as Record<string, object> }
}

/** Returns the message of a run that must leave the folder as it is. */
async function refusal(args: readonly string[], target: string): Promise<string> {
  const read = async () => Promise.all((await readdir(target)).map((name) => readFile(join(target, name), 'base64')))
  const before = await read()
  const { code, out, err } = await runCommand(['template', ...args, '--out', target, '--yes'])
  expect({ code, out }).toEqual({ code: 2, out: '' })
  expect(isDeepStrictEqual(await read(), before)).toBe(true)
  return err.replace(/\s+/g, ' ')
}

it.each([
  [1, []],
  [2, ['--no-verify']],
])('a template for %i consumers with functions of their own deploys without S3: %j', async (count, flags) => {
  const { target, err } = await write([...SERVICES.slice(0, count), '--own-functions', ...flags])
  expect((await readFile(join(target, 'template.json'))).length).toBeLessThanOrEqual(51_200)
  expect(err).not.toContain('only from S3')
})

it("the `template` command generates CloudFormation resources and routes for each consumer's source file", async () => {
  const { resources, outputs, err } = await write(SERVICES)
  expect(deployedRoutes(resources)).toEqual([
    { type: ['order.placed'], to: ['Payment'] },
    { type: ['order.paid'], to: ['Shipping'] },
    { type: ['order.placed', 'order.shipped'], to: ['Mail'] },
  ])
  expect(variablesOf(resources, 'OutboxSweeper')).toEqual(variablesOf(resources, 'OutboxRelay'))
  const part = Object.keys(built).filter((id) => id.includes('Consumer'))
  const textOf = (name: string): string => JSON.stringify(resourceNamed(resources, name))
  const senders = ['OutboxRelay', 'OutboxSweeper'].map((name) => resourceNamed(resources, name).id)
  for (const id of ['Payment', 'Shipping', 'Mail']) {
    expect(Object.keys(resources)).toEqual(expect.arrayContaining(part.map((one) => one.replace('Consumer', id))))
    const queue = resourceNamed(resources, `Outbox${id}Queue`).id
    expect(variablesOf(resources, `${id}Function`)['QUEUE_URL']).toBe(queue)
    expect(textOf(`${id}Function`)).toContain(`"${id.toLowerCase()}.zip"`)
    expect(resourceNamed(resources, `${id}Function`).DependsOn).toEqual(expect.arrayContaining(senders))
    for (const name of ['RelayRoleDefaultPolicy', 'SweeperRoleDefaultPolicy', 'Dashboard', 'Parameter'])
      expect(textOf(`Outbox${name}`), name).toContain(queue)
    expect(textOf(`Outbox${id}Parameter`)).toContain(`/Outbox.${id}"`)
    expect(textOf(`Outbox${id}AlarmsDeadLetters`)).toContain(`/Outbox.${id} --region`)
    expect(JSON.stringify(outputs[`${id}Role`])).toContain(`"-${id}Role"`)
  }
  expect(textOf('MailRoleDefaultPolicy')).not.toMatch(/Payment|Shipping/)
  expect(parameterOf(resources, 'OutboxShipping')).toMatchObject({
    name: 'shipping',
    handlers: ['shipping/ship'],
    takes: { 'shipping/ship': [expect.any(String)] },
    replayable: [],
    continues: [],
    emits: { 'shipping/ship': ['order.shipped'] },
  })
  expect(gapsIn([err])).toEqual([])
  expect(JSON.stringify([resources, outputs])).not.toContain('Consumer')
  const { widgets } = JSON.parse(deployedText(resourceNamed(resources, 'OutboxDashboard').Properties['DashboardBody']))
  expect(new Set(widgets.map(({ x, y }: Record<string, number>) => `${x} ${y}`)).size).toBe(widgets.length)
  expect(err).toMatch(/only from S3.*\n.*payment\.zip, .*shipping\.zip, .*mail\.zip\n$/)
})

it('a template with 25 consumers stays within Lambda, IAM and CloudFormation limits', async () => {
  const typesOf = (n: number): string[] =>
    upTo(10)
      .map((t) => `team-${n}.event-${t}`)
      .sort()
  const code = upTo(25).map((n) => `export const team${n} = ${options(`team-${n}`, typesOf(n))}`)
  const { resources, outputs, out, target } = await write([await source('teams.mjs', code.join('\n'))])
  const archive = out.trim().split('\n').at(-1) ?? ''
  for (const [name, content] of Object.entries(unzipSync(await readFile(archive))))
    await writeFile(join(target, name), content)
  expect(deployedRoutes(resources, target)).toEqual(
    expect.arrayContaining(upTo(25).map((n) => ({ type: typesOf(n), to: [`Team${n}`] }))),
  )
  const layer = resources['OutboxRelayRoutesLayer']
  const zip = archive.replace(/.*\//, '')
  expect(JSON.stringify(layer?.Properties)).toContain(zip)
  for (const name of ['OutboxRelay', 'OutboxSweeper']) {
    expect(resourceNamed(resources, name).Properties['Layers']).toEqual([{ Ref: 'OutboxRelayRoutesLayer' }])
    expect(JSON.stringify(variablesOf(resources, name, (id) => id.padEnd(80, 'x'))).length).toBeLessThan(4096)
  }
  expect(Object.keys(resources).length).toBeLessThanOrEqual(500)

  const policies = Object.entries(resources).flatMap(([id, one]) => (id.startsWith('OperatorPolicy') ? [one] : []))
  expect(Object.keys(outputs).filter((key) => key.startsWith('OperatorPolicy'))).toHaveLength(policies.length)
  // IAM's default quota is ten managed policies per role.
  expect(policies.length).toBeLessThanOrEqual(10)
  const generated = (id: string): string => `shop-outbox-production-${id}-ABCDEFGHIJKL`
  const arnOf = (arn: unknown): string =>
    deployedText(arn, generated).replace(
      /^(\w+)\.Arn/,
      (_, id) => `arn:aws:dynamodb:eu-central-1:111111111111:table/${generated(id)}`,
    )
  const texts = policies.map((one) =>
    JSON.stringify(statementsIn(one).map((all) => ({ ...all, Resource: [all.Resource].flat().map(arnOf) }))),
  )
  for (const text of texts) expect(text.length).toBeLessThan(6100)
  for (const n of upTo(25)) expect(texts.join()).toContain(`OutboxTeam${n}Ledger`)
})

it("`template --keep` preserves an existing consumer's CloudFormation resources when a second consumer is added", async () => {
  const { target, resources: before } = await write([])
  const files = [
    await source('payment.mjs', `export default ${options('payment')}`),
    await source('shipping.mjs', `export default ${options('shipping', ['order.paid'])}`),
  ]
  const kept = await write([...files, '--keep', 'shipping'], target)
  expect(kept.err).not.toContain('lacks')
  expect(Object.keys(kept.resources)).toEqual(expect.arrayContaining(Object.keys(before)))
  expect(deployedRoutes(kept.resources)).toContainEqual({ type: ['order.paid'], to: ['Consumer'] })
  expect(await refusal(files, target)).toMatch(/lacks .*OutboxConsumerLedger.* is the deployed one.* --keep/)
})

it('`template` refuses a forgotten consumer each time, and accepts only the loss that is named', async () => {
  const file = (name: string) => source(`${name}.mjs`, `export default ${options(name)}`)
  const [payment, late, shipping] = await Promise.all([file('payment'), file('payment-late'), file('shipping')])
  const { target } = await write([payment, late, shipping])
  const accepted = ['--accept-loss', 'payment']

  expect(await refusal([late, shipping], target)).toMatch(
    /lacks .*OutboxPaymentQueue.* leave out a file, or change the name.* its flag: --accept-loss payment ?$/,
  )
  const forgotten = await refusal([shipping, ...accepted], target)
  expect(forgotten).toMatch(/lacks .*OutboxPaymentLateQueue.* its flag: --accept-loss payment-late ?$/)
  expect(forgotten).not.toContain('OutboxPaymentQueue')

  const ids = Object.keys((await write([late, shipping, ...accepted], target)).resources)
  expect(ids.filter((id) => /^OutboxPayment(Late)?Queue\w{8}$/.test(id))).toEqual(['OutboxPaymentLateQueueA552E2B3'])
})

it('`template` refuses to accept a loss that the new template does not have', async () => {
  const file = await source('mail.mjs', `export default ${options('mail')}`)
  const { target } = await write([file])
  expect(await refusal([file, '--accept-loss', 'mail'], target)).toContain('so leave out --accept-loss mail')
})

it("`template` restores the deployed resources when you follow its advice about a consumer's ids", async () => {
  const file = (name: string) => source(`advised-${name}.mjs`, `export default ${options(name)}`)
  const [shop, store, mail] = await Promise.all([file('shop'), file('store'), file('mail')])
  const { target, resources: deployed } = await write([shop, mail, '--keep', 'mail'])

  for (const [mistake, advice] of [
    [[shop, mail], 'run this again with --keep'],
    [[store, mail, '--keep', 'mail'], 'change the name of a deployed consumer'],
  ] as const) {
    expect(await refusal(mistake, target)).toContain(advice)

    const corrected = await write([shop, mail, '--keep', 'mail'], target)

    expect(corrected.resources).toEqual(deployed)
    expect(corrected.err).not.toContain('lacks')
  }
})

const sortKeys = (_: string, value: unknown): unknown =>
  value?.constructor === Object ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value

it.each<[string, (json: string) => string | Buffer]>([
  ['was reformatted with sorted keys', (json) => JSON.stringify(JSON.parse(json), sortKeys)],
  ['is in UTF-16', (json) => Buffer.from(`\uFEFF${json}`, 'utf16le')],
])('`template` compares with an existing template that %s', async (_, reformat) => {
  const { target } = await write([])
  const path = join(target, 'template.json')
  await writeFile(path, reformat(await readFile(path, 'utf8')))
  const file = await source('mail.mjs', `export default ${options('mail')}`)
  expect(await refusal([file], target)).toMatch(/lacks .*ConsumerQueue/)
})

it('`template` warns if the existing template is not JSON', async () => {
  const { target } = await write([])
  await writeFile(join(target, 'template.json'), 'Resources: {}')
  expect((await write([], target)).err).toContain('was not compared with the new one')
})

const withRoute = (route: object) => (json: string) =>
  json.replaceAll(
    /(?<="OUTBOX_ROUTES":\{"Fn::Join":\["",\["\[)/g,
    `${JSON.stringify(JSON.stringify(route)).slice(1, -1)},`,
  )

it.each<[string, (json: string) => string]>([
  ['your route to stock', withRoute({ to: [{ kind: 'sqs', name: 'stock', queueUrl: 'https://q/1/s', body: 'data' }] })],
  ['your route to Mail', withRoute({ type: 'b', to: [{ kind: 'sqs', name: 'Mail' }] })],
  ['your route to Mail', withRoute({ type: 'a', to: [{ kind: 'sqs', name: 'Mail', attributes: '{"event":"type"}' }] })],
  ['the route that ignores b', withRoute({ type: ['a', 'b'], to: [] })],
  ['your changes to the routes in OUTBOX_ROUTES', (json) => json.replace('ROUTES":{"Fn::Join', 'ROUTES":{"Fn::Sub')],
  ['your PermissionsBoundary', (json) => json.replace('"AssumeRolePolicyDocument"', '"PermissionsBoundary":"arn",$&')],
])('`template` refuses to drop %s, until you accept that', async (change, edit) => {
  const file = await source('mail.mjs', `export default ${options('mail')}`)
  const { target, resources } = await write([file])
  await writeFile(join(target, 'template.json'), edit(JSON.stringify({ Resources: resources })))
  const message = await refusal([file], target)
  expect(message).toContain(`The new template lacks ${change}. If you still`)
  await write([file, ...flagsIn(message)], target)
})

it('`template` does not warn about routes that change with the handlers', async () => {
  const mail = (types: string[], ignore: string[]) =>
    source('mail.mjs', `export default ${options('mail', types, { ignore })}`)
  const { target } = await write([await mail(['a', 'b'], ['c', 'd'])])
  expect((await write([await mail(['a', 'c'], ['d'])], target)).err).not.toContain('lacks')
})

it('the `template` command exits even if a consumer file starts a long-lived child process', async () => {
  const code = `import { spawn } from 'node:child_process'
    import { writeFileSync } from 'node:fs'
    const { pid } = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)'], { stdio: 'inherit' })
    writeFileSync(import.meta.filename + '.pid', String(pid))
    export default ${options('mail')}`
  const file = await source('starts-a-process.mjs', code)
  onTestFinished(async () => void process.kill(Number(await readFile(`${file}.pid`, 'utf8'))))
  expect(deployedRoutes((await write([file])).resources)).toEqual([{ type: ['a'], to: ['Mail'] }])
})

it('`template` names an unwritable --out path in the error message', async () => {
  const { err } = await runCommand(['template', '--out', await source('not-a-folder', '')])
  expect(err).toMatch(/EEXIST.*not-a-folder.*Check this path/)
})

it('the `template` command warns about misconfigured consumers until the suggested fixes are applied', async () => {
  const linesOf = async (file: string, limits: readonly string[], more: object) => {
    const [mail, news] = limits.map((name) => ({ name: 'send', types: ['a'], rateLimit: { name } }))
    const code = `export const mail = ${options('mail', [], { handlers: [{ ...mail, emits: ['sent'] }], ledger: {}, ...more })}
      export const news = ${options('news', [], { handlers: [news] })}`
    return gapsIn([(await write([await source(file, code)])).err])
  }
  expect(await linesOf('gaps.mjs', ['provider', 'provider'], {})).toEqual([
    expect.stringMatching(/^warning: The options of mail have a `ledger`.* `outbox: createOutbox\(\)`/),
    expect.stringMatching(/^warning: No route takes the type 'sent'.* mail\/send.* `ignore: \['sent'\]`/),
    expect.stringMatching(/^warning: mail\/send and news\/send .* twice as often .* half the limit/),
  ])
  expect(await linesOf('sound.mjs', ['mail', 'news'], { outbox: {}, ignore: ['sent'] })).toEqual([])
})

it('`template` derives routes from both CommonJS and ESM consumer files', async () => {
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'test')
  const files = [
    await source('old.cjs', `module.exports = { old: ${options('relay', ['parcel.*'], { ignore: ['b'] })} }`),
    await source(
      'own.mjs',
      `if (process.env.AWS_SECRET_ACCESS_KEY) throw new Error('has credentials')
       console.log('started'); setInterval(() => {}, 1000)
       export default ${options('own', ['a'], { decodeFirst: true })}`,
    ),
  ]
  const { resources, err, out } = await write([...files, ...files, '--json'])
  expect(deployedRoutes(resources)).toEqual([
    { type: ['parcel.*'], to: ['Relay'] },
    { type: ['b'], to: [] },
    { to: ['Own'] },
  ])
  expect(err).toContain('warning: "parcel.*" looks like a pattern')
  expect(JSON.parse(out).consumers[0]).toEqual({ name: 'relay', code: expect.stringMatching(/relay\.consumer\.zip$/) })
})

it.each<[string, string, string | Buffer | undefined, string, ...string[]]>([
  ['the consumer file is missing', 'a missing file', undefined, 'There is no file'],
  [
    'the consumer file exports only a function',
    'only a function',
    'export const handler = () => {}',
    'does not export the options of createConsumer',
  ],
  [
    'the consumer file throws',
    'a file that throws',
    'throw new Error("no secret")',
    'could not be loaded: no secret. If it has start-up code',
  ],
  ['the consumer file calls process.exit', 'a file that exits', 'process.exit(3)', 'it ended with exit code 3 (at '],
  [
    'the consumer file logs a message and exits',
    'a file that logs why it exits',
    'console.log("Set MAIL_TO"); process.exit(1)',
    'It printed:\nSet MAIL_TO',
  ],
  [
    "the consumer file's zod schema rejects the environment variables",
    'a file whose zod schema rejects the environment',
    "import { z } from 'zod'; z.object({ MAIL_FROM: z.string(), MAIL_TOKEN: z.string() }).parse(process.env)",
    '"MAIL_TOKEN"',
  ],
  [
    'the consumer file prints a message and exits',
    'a file that prints why it exits',
    'console.error("Set MAIL_FROM"); process.exit(1)',
    'It printed:\nSet MAIL_FROM',
  ],
  [
    'the consumer file prints control characters and exits',
    'a file that prints control characters',
    String.raw`console.error('\x1b[31mSet \u202eMAIL\b'); process.exit(1)`,
    'It printed:\nSet \\u202eMAIL?',
  ],
  [
    'the consumer file throws text with color codes and tabs',
    'an error with colors and tabs',
    String.raw`throw '\x1b[31mSet\r\n\tMAIL'`,
    'loaded: Set\n  MAIL',
  ],
  [
    'the consumer file throws an error with nested causes',
    'an error with causes',
    'throw new Error("no config", { cause: new AggregateError([{ missing: 1 }]) })',
    'no config\nCaused by: AggregateError\nCaused by: { missing: 1 }',
  ],
  [
    'the consumer file is in UTF-16',
    'a file in UTF-16',
    Buffer.from('\uFEFFexport default {}', 'utf16le'),
    'is saved as UTF-16',
  ],
  ["a consumer's name is invalid", 'a wrong name', `export default ${options('a/b')}`, 'consumer.name must be 1–64'],
  [
    'two consumers have the same name',
    'one name twice',
    `export const a = ${options('a')}, b = ${options('a')}`,
    'Two consumers are named a, but a template cannot share a ledger',
  ],
  [
    'two consumer names differ only in punctuation',
    'similar names',
    `export const a = ${options('a-b')}, b = ${options('a.b')}`,
    'must differ in a letter or digit. Rename the one that is not deployed yet',
  ],
  [
    '--keep names an unknown consumer',
    'an unknown --keep',
    `export default ${options('a')}`,
    '--keep must be the name of a consumer',
    '--keep',
    'b',
  ],
  [
    'there are too many consumers for one SSM parameter',
    '27 consumers',
    upTo(27)
      .map((n) => `export const c${n} = ${options(`c${n}`)}`)
      .join('\n'),
    'SSM allows 4096',
  ],
])('`template` explains the error and writes no files if %s', async (_, title, code, message, ...flags) => {
  const name = `${title.replace(/\W/g, '')}.mjs`
  const [file, out] = [code === undefined ? name : await source(name, code), join(folder, 'refused')]
  const ran = await runCommand(['template', file, '--out', out, ...flags])
  expect(ran).toEqual({ code: 2, out: '', err: expect.stringContaining(message) })
  expect(existsSync(out)).toBe(false)
})

it('`template --own-functions` omits the consumer functions, and adds the stack outputs needed to deploy them separately', async () => {
  const declare = (name: string) => source(`${name}.mjs`, `export default ${options(name)}`)
  const files = await Promise.all(['shipping', 'mail', 'writer'].map(declare))
  const { target, resources: before } = await write(files)
  const { resources, outputs, err } = await write([...files, '--own-functions'], target)
  expect(err).toContain('deletes the functions of your consumers')
  expect(err).toContain('writer these outputs: WriterQueueArn, WriterConsumerPolicy, WriterSettings')
  const named = (ids: string[]): string[] => ids.filter((id) => id.includes('Mail')).map((id) => id.slice(0, -8))
  expect(named(Object.keys(before).filter((id) => !(id in resources))).sort()).toEqual(
    'MailFunction MailLogs MailRole MailRoleDefaultPolicy OutboxMailAlarmsHandlerErrors OutboxMailMapping'.split(' '),
  )
  expect(named(Object.keys(resources).filter((id) => !(id in before)))).toEqual(['MailPolicy'])
  for (const [id, resource] of Object.entries(before))
    if (/Queue|Table|Function/.test(resource.Type) && id.startsWith('Outbox')) expect(resources[id]).toEqual(resource)

  const outputOf = (key: string): string => deployedText(Object(outputs[key]).Value)
  expect(JSON.parse(outputOf('MailSettings'))).toEqual(variablesOf(before, 'MailFunction'))
  expect(outputOf('MailQueueArn')).toBe(`${resourceNamed(resources, 'OutboxMailQueue').id}.Arn`)
  expect(JSON.stringify(outputs['MailPolicy'])).toContain('"-MailPolicy"')
  expect(outputOf('WriterPolicy')).not.toBe(outputOf('WriterConsumerPolicy'))
  const allowed = (all: Resources, name: string): string[] =>
    statementsIn(resourceNamed(all, name)).map(({ Action, Resource }) => `${Action} ${textOf(Resource)}`)
  expect(allowed(resources, 'MailPolicy')).toEqual(
    allowed(before, 'MailRoleDefaultPolicy').filter((line) => !line.startsWith('logs:')),
  )
  const parameter = { name: 'shipping', handler: expect.any(String), ownFunction: true, handlers: ['shipping/all'] }
  expect(parameterOf(resources, 'OutboxShipping')).toMatchObject(parameter)
  expect((await write(files, target)).err).toContain('add --own-functions')
})

it('a consumer named "operator" gets its own IAM policy, not the built-in operator policy', async () => {
  const names = ['operator', 'outbox', 'verifier', ...upTo(22).map((n) => `team${n}`)]
  const file = await source('own.mjs', names.map((name, n) => `export const c${n} = ${options(name)}`).join('\n'))
  const { resources, outputs } = await write([file, '--own-functions', '--verify', '--keep', 'verifier'])
  const policyOf = (key: string): string => JSON.stringify(resources[Object(outputs[key]).Value.Ref])
  const stores = (text: string) => new Set(text.match(/Outbox\w*?(?=(Ledger|Queue|DeadLetter\w*)[0-9A-F]{8})/g))
  expect(stores(policyOf('OperatorConsumerPolicy'))).toEqual(new Set(['OutboxOperator']))
  expect(stores(policyOf('OutboxPolicy'))).toEqual(new Set(['OutboxOutbox']))
  expect(stores(policyOf('ConsumerPolicy'))).toEqual(new Set(['OutboxConsumer']))
  expect(policyOf('OperatorPolicy')).toContain('Allows the command')
  const exported = Object.values(outputs).map((output) => JSON.stringify(Object(output).Export))
  expect(new Set(exported).size).toBe(exported.length)
  const { AlarmDescription } = resourceNamed(resources, 'OutboxOperatorAlarmsOldestMessage').Properties
  expect(JSON.stringify(AlarmDescription)).toMatch(/dynamodb-outbox status.*; dynamodb-outbox doctor/)
})

it('`template --json` prints a deterministic hash of the generated template', async () => {
  const slow = JSON.stringify({ name: 'slow', handlers: [{ name: 'all', types: ['a'], timeoutSeconds: 30 }] })
  const file = await source('slow.mjs', `export default ${slow}`)
  const runs = []
  for (const args of [[file], [file], []]) runs.push(await write([...args, '--own-functions', '--json']))
  const [first, again, other] = runs.map(({ out }) => JSON.parse(out).hash)
  expect(again).toEqual(first)
  expect(other).toEqual(expect.stringMatching(`^(?!${first})[0-9a-f]{16}$`))
  expect(runs.map(({ err }) => err)).toEqual(['', '', ''])
  expect(Object.keys(runs[2]?.outputs ?? {})).toContain('ConsumerSettings')
  const { err, resources } = await write([file])
  expect(err).toContain('slow/all has timeoutSeconds: 30, but its function ends after 30 seconds')
  expect(parameterOf(resources, 'OutboxSlow')).toMatchObject({ timeLimit: { handler: 'slow/all', seconds: 30 } })
})

it('`template` adds a verifier with access to every ledger table, unless it gets --no-verify', async () => {
  const file = await source('two.mjs', `export const a = ${options('payment')}, b = ${options('mail')}`)
  const { resources, target } = await write([file])
  const policy = JSON.stringify(resourceNamed(resources, 'OutboxVerifierRoleDefaultPolicy'))
  for (const id of ['Payment', 'Mail']) expect(policy).toContain(resourceNamed(resources, `Outbox${id}Ledger`).id)
  expect(JSON.stringify(resourceNamed(resources, 'OutboxVerifier'))).toContain('"verifier.zip"')
  const { 'index.mjs': code = new Uint8Array() } = unzipSync(await readFile(join(target, 'verifier.zip')))
  expect(Buffer.from(code).equals(await readFile('dist/functions/verifier/index.mjs'))).toBe(true)

  const without = await write([file, '--no-verify'], target)
  expect(without.err).toContain('lacks the verifier')
  expect(JSON.stringify(without.resources)).not.toMatch(/verif/i)
})

it('a template without consumers has a verifier only with --verify', async () => {
  const routes = ['--routes', await source('routes.json', JSON.stringify([{ to: [{ kind: 'sqs', name: 'stock' }] }]))]
  expect(JSON.stringify((await write(routes)).resources)).not.toMatch(/verif/i)
  expect((await write([...routes, '--verify'])).resources).toHaveProperty('OutboxVerifier8A659242')
})

it("the template has an alarm on the errors of each consumer's function that it deploys", async () => {
  const file = await source('two.mjs', `export const a = ${options('payment')}, b = ${options('mail')}`)
  const { resources } = await write([file])
  for (const id of ['Payment', 'Mail'])
    expect(JSON.stringify(resourceNamed(resources, `Outbox${id}AlarmsHandlerErrors`))).toContain(`${id}Function`)
  expect(JSON.stringify((await write([file, '--own-functions'])).resources)).not.toContain('HandlerErrors')
})

it('`template` warns of a missing outbox only if the ledger is not the default', async () => {
  const mail = options('mail', [], { handlers: [{ name: 'send', types: ['a'], emits: ['a'] }] })
  const code = `import { createLedger } from '${new URL('../../../../src/consumer/index.ts', import.meta.url)}'
    export const mail = { ...${mail}, ledger: createLedger() }
    export const copied = { ...mail, name: 'copied', ledger: { ...createLedger({ tableName: 'ledger' }) } }`
  const { err } = await write([await source('default-ledger.mts', code)])
  expect(gapsIn([err])).toEqual([expect.stringContaining('The options of copied have a `ledger`')])
})
