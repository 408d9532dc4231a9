import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { transformSync } from 'esbuild'
import { beforeAll, expect, it, vi } from 'vitest'
import { withoutFunction } from '../../../src/cli/template/own-functions.ts'
import { ensureTemplates } from '../../support/cdk/cdk.ts'
import { consumerAlarm } from '../../support/cdk/queue-alarms.ts'
import { readBlocks, readSection } from '../../support/project/pages.ts'
import { environmentOf, relayMay } from '../cdk/kit.ts'
import { openProject } from '../cdk/template/edit-kit.ts'
import { openPage, repeat, writePage } from './open-page.ts'
import { synthesizeApp } from './synthesize-app.ts'

const PAGE = 'docs/guides/without-cdk.md'

it('the sample consumer saves a shipment for a placed order', async () => {
  const { aws, open, read } = await openPage(PAGE, { shipments: ['id'] })
  vi.stubEnv('SHIPMENTS_TABLE', 'shipments')
  await aws.deliverTo((await open('src/ship-order.ts')).handler)
  await (await open('src/place-order.ts')).handler({ orderId: 'o-1' })
  await aws.idle()
  expect(await read('shipments')).toEqual([{ id: 'o-1' }])
})

it('the sample routes send a placed order to the topic', async () => {
  const { aws, open } = await openPage(PAGE)
  await aws.deliverTo(JSON.parse(await readFile(join(await writePage(PAGE), 'routes.json'), 'utf8')))
  const { handler } = await open('src/place-order.ts')
  await repeat(() => handler({ orderId: 'o-1' }))
  await aws.idle()
  const MessageAttributes = { event: { DataType: 'String', StringValue: 'order.placed' } }
  expect(aws.sent('orders')).toEqual([{ Message: 'o-1', MessageAttributes }])
})

it('the CDK stack beside SAM sends data to an existing queue, and exports what a producer needs', async () => {
  const template = (await synthesizeApp(PAGE, 'app.ts'))('shop-events')
  expect(environmentOf(template, 'OutboxRelay')['OUTBOX_ROUTES']).toContain('/orders.fifo","body":"data"')
  expect(relayMay(template)).toContainEqual(expect.stringMatching(/sqs:SendMessage on .*:orders\.fifo/))
  for (const name of ['OutboxTable', 'WriterPolicy'])
    template.hasOutput('*', { Export: { Name: `shop-events-${name}` } })
  expect(JSON.stringify(template.findResources('AWS::IAM::ManagedPolicy'))).toContain('dynamodb:PutItem')
})

let outputs: readonly string[]
beforeAll(async () => {
  await ensureTemplates()
  const built = await readFile('dist/functions/template.json', 'utf8')
  outputs = Object.keys(withoutFunction(JSON.parse(built)).Outputs).map((key) => key.replace('Consumer', 'Shipping'))
})

it.each([
  ['template.yaml', 'defines an event source mapping', 'Type: AWS::Lambda::EventSourceMapping'],
  ['serverless.yml', 'sets the provider and the runtime', 'name: aws\n  runtime:'],
  ['outbox.tf', 'ignores changes to the event source ARN', 'lifecycle { ignore_changes = [event_source_arn] }'],
  ['index.ts', 'attaches an IAM policy to a role', 'new aws.iam.RolePolicyAttachment('],
  ['template.yaml', 'enables partial batch responses', 'FunctionResponseTypes: [ReportBatchItemFailures]'],
  ['serverless.yml', 'enables partial batch responses', 'functionResponseType: ReportBatchItemFailures'],
  ['outbox.tf', 'enables partial batch responses', 'function_response_types = ["ReportBatchItemFailures"]'],
  ['index.ts', 'enables partial batch responses', "functionResponseTypes: ['ReportBatchItemFailures']"],
  ['template.yaml', 'lets its logs expire', 'Properties: { RetentionInDays: 30 }'],
  ['serverless.yml', 'lets its logs expire', 'logRetentionInDays: 30'],
  ['outbox.tf', 'lets its logs expire', 'retention_in_days = 30'],
  ['index.ts', 'lets its logs expire', 'retentionInDays: 30'],
  ['sst.config.ts', 'enables partial batch responses', 'batch: { partialResponses: true }'],
])("the deployment sample %s uses the generated template's outputs and %s", async (file, _, setting) => {
  const [text = ''] = (await readBlocks(PAGE)).flatMap((one) =>
    one.kind === 'file' && one.name === file ? one.text : [],
  )
  const used = new Set(text.match(/(?<=shop-outbox[-.]|outbox\["|output\(')\w+/g))
  expect(used).toEqual(
    new Set(['OutboxTable', 'WriterPolicy', 'ShippingSettings', 'ShippingPolicy', 'ShippingQueueArn']),
  )
  expect(outputs).toEqual(expect.arrayContaining([...used]))
  expect(text).toMatch(/OUTBOX_CONSUMER\b.*ShippingSettings.*\n +OUTBOX_BATCH_ITEM_FAILURES\W+true\W/)
  expect(text).toContain(setting)
  if (file.endsWith('.ts')) expect(transformSync(text, { loader: 'ts' }).warnings).toEqual([])
})

it('the equivalents of CDK props name resources of the template', async () => {
  const ids = (await readSection(`${PAGE}#equivalents-of-cdk-props`)).match(/\b\w+[0-9A-F]{8}\b/g) ?? []
  const { generate, consumers } = await openProject()
  const { template } = await generate(undefined, await consumers(['shipping']))
  expect(Object.keys(template.Resources)).toEqual(expect.arrayContaining(ids))
  const alarm = template.Resources[ids.find((id) => id.includes('OldestMessage')) ?? '']
  expect(alarm?.Properties['Threshold']).toBe(20 * 60)
})

it("the runbook's alarm on a consumer's errors has the settings of HandlerErrors", async () => {
  const alarm = consumerAlarm('HandlerErrors', {})
  const stats = (alarm.Metrics ?? []).flatMap(({ MetricStat }) => MetricStat ?? [])
  const names = stats.map(({ Metric }) => `\`${Metric.MetricName}\``).join(' and ')

  expect(stats).toMatchObject(Array(2).fill({ Period: 300, Stat: 'Sum' }))
  expect(alarm).toMatchObject({ TreatMissingData: 'notBreaching' })
  expect(await readSection('docs/operate/runbook.md#handlererrors')).toContain(
    `${names} is at least ${alarm.Threshold} in ${alarm.DatapointsToAlarm} of ${alarm.EvaluationPeriods} periods of 5 minutes`,
  )
})
