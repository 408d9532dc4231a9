import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Template } from 'aws-cdk-lib/assertions'
import { unzipSync } from 'fflate'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { formatTemplate, MAX_BODY_BYTES } from '../../../../cdk/template/format-template.ts'
import { connectRoutes } from '../../../../functions/runtime/destinations.ts'
import { readRelaySettings, VARIABLES } from '../../../../src/deployment/settings.ts'
import { ensureTemplates, permissionsOf } from '../../../support/cdk/cdk.ts'
import { runCommand } from '../../../support/command-line.ts'

const OUTPUTS = ['OutboxTable', 'WriterPolicy', 'OperatorPolicy', 'ConsumerRole', 'ConsumerQueue', 'AlarmTopic']

let parent: string
beforeAll(async () => {
  await ensureTemplates()
  parent = await mkdtemp(join(tmpdir(), 'outbox-template-'))
})
afterAll(() => rm(parent, { recursive: true, force: true }))

it('the `template` command overwrites previously generated files only with --yes', async () => {
  const out = join(parent, 'infra')
  const files = ['template.json', 'relay.zip', 'sweeper.zip', 'verifier.zip'].map((file) => join(out, file))
  const written = { code: 0, out: `${files.join('\n')}\n`, err: '' }
  expect(await runCommand(['template', '--out', out])).toEqual(written)
  const template = await readFile(join(out, 'template.json'), 'utf8')
  // CloudFormation accepts a template larger than 51,200 bytes only from S3.
  expect(template.length).toBeLessThan(51_200)
  const { Parameters, Outputs } = JSON.parse(template)
  expect(Object.keys(Parameters)).toEqual(['CodeBucket', 'CodeFolder'])
  expect(Object.keys(Outputs)).toEqual(OUTPUTS)
  for (const name of ['relay', 'sweeper', 'verifier']) {
    const { 'index.mjs': code = new Uint8Array() } = unzipSync(await readFile(join(out, `${name}.zip`)))
    expect(Buffer.from(code).equals(await readFile(`dist/functions/${name}/index.mjs`))).toBe(true)
  }

  const refused = { code: 2, out: '', err: expect.stringMatching(/template\.json exists\. Add --yes/) }
  expect(await runCommand(['template', '--out', out])).toEqual(refused)
  expect(await runCommand(['template', '--out', out, '--yes'])).toEqual(written)
})

it("the template's relay may read every stream of the outbox table, so also one that was turned off and on", async () => {
  const out = join(parent, 'streams')
  await runCommand(['template', '--out', out])
  const template = Template.fromString(await readFile(join(out, 'template.json'), 'utf8'))
  expect(permissionsOf(template, 'OutboxRelayRoleDefaultPolicy')).toContain(
    'Allow dynamodb:DescribeStream, dynamodb:GetRecords, dynamodb:GetShardIterator, dynamodb:ListStreams on OutboxTable.Arn/stream/*',
  )
})

it('a template loses its indentation only if that lets it deploy without S3', () => {
  const room = MAX_BODY_BYTES - formatTemplate({ Description: '' }).length
  const excess = (more: number) => formatTemplate({ Description: ' '.repeat(room + more) }).length - MAX_BODY_BYTES
  expect([0, 1, 2].map(excess)).toEqual([0, 0, 2])
})

it('a template that is too large without its indentation gets one line for each resource', () => {
  const withText = (bytes: number) => ({ Resources: { A: { Properties: { Text: 'x'.repeat(bytes) } } } })
  const room = MAX_BODY_BYTES - formatTemplate(withText(0)).replace(/^ +/gm, '').length
  expect(formatTemplate(withText(room))).toContain('\n"Text": ')
  const compact = formatTemplate(withText(room + 1))
  expect(compact).toContain('\n"A": {"Properties":{"Text":')
  expect(compact.length).toBeLessThanOrEqual(MAX_BODY_BYTES)
  expect(JSON.parse(compact)).toEqual(withText(room + 1))
})

it('the documented environment variables match the code', async () => {
  const rules = await readFile('docs/reference/deployment.md', 'utf8')
  for (const variable of Object.values(VARIABLES)) expect(rules).toContain(`\`${variable}\``)
})

it('the default relay accepts routes that were added to the template by hand', () => {
  const queueUrl = 'https://sqs.eu-central-1.amazonaws.com/111111111111/stock.fifo'
  const to = [
    { kind: 'sqs', name: 'stock', queueUrl, body: 'data', attributes: '{"event":"type"}' },
    { kind: 'event-bus', name: 'bus', busName: 'shop', detail: 'event' },
  ]
  const OUTBOX_ROUTES = JSON.stringify([{ source: 'shop', type: ['order.placed', 'order.canceled'], to }])
  expect(connectRoutes(readRelaySettings({ OUTBOX_TABLE: 'outbox', OUTBOX_ROUTES }).routes)).toHaveLength(1)
})
