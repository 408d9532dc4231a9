import { readFile } from 'node:fs/promises'
import { transformSync } from 'esbuild'
import { beforeAll, expect, it, vi } from 'vitest'
import { withoutFunction } from '../../../src/cli/template/own-functions.ts'
import { ensureTemplates } from '../../support/cdk.ts'
import { readBlocks } from '../../support/pages.ts'
import { openPage } from './open-page.ts'

const PAGE = 'docs/guides/without-cdk.md'

it('the sample consumer saves a shipment for a placed order', async () => {
  const { aws, open, read } = await openPage(PAGE, { shipments: ['id'] })
  vi.stubEnv('SHIPMENTS_TABLE', 'shipments')
  await aws.deliverTo((await open('src/ship-order.ts')).handler)
  await (await open('src/place-order.ts')).handler({ orderId: 'o-1' })
  await aws.idle()
  expect(await read('shipments')).toEqual([{ id: 'o-1' }])
})

let outputs: readonly string[]
beforeAll(async () => {
  await ensureTemplates()
  const built = await readFile('dist/functions/template.json', 'utf8')
  outputs = Object.keys(withoutFunction(JSON.parse(built)).Outputs).map((key) => key.replace('Consumer', 'Shipping'))
})

it.each([
  ['template.yaml', 'Type: AWS::Lambda::EventSourceMapping'],
  ['serverless.yml', 'name: aws\n  runtime:'],
  ['outbox.tf', 'lifecycle { ignore_changes = [event_source_arn] }'],
  ['index.ts', 'new aws.iam.RolePolicyAttachment('],
  ['template.yaml', 'FunctionResponseTypes: [ReportBatchItemFailures]'],
  ['serverless.yml', 'functionResponseType: ReportBatchItemFailures'],
  ['outbox.tf', 'function_response_types = ["ReportBatchItemFailures"]'],
  ['index.ts', "functionResponseTypes: ['ReportBatchItemFailures']"],
  ['sst.config.ts', 'batch: { partialResponses: true }'],
])(
  "each deployment sample uses the generated template's outputs and has a required setting: %s, %j",
  async (file, setting) => {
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
  },
)
