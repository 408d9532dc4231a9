import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CloudWatchClient } from '@aws-sdk/client-cloudwatch'
import { DescribeTableCommand } from '@aws-sdk/client-dynamodb'
import { LambdaClient } from '@aws-sdk/client-lambda'
import { SNSClient } from '@aws-sdk/client-sns'
import { unzipSync } from 'fflate'
import { afterAll, beforeAll, expect, inject, it, vi } from 'vitest'
import { createOutbox } from '../../../../src/index.ts'
import { type LocalAws, processFunction, startLocalAws, waitFor } from '../../../../src/testing/index.ts'
import { createHintQueues } from '../../../../src/testing/kit/local-hints.ts'
import { ensureTemplates } from '../../../support/cdk/cdk.ts'
import { deployedText, type Resources, resourceNamed } from '../../../support/cdk/routed-functions.ts'
import { EXIT, runCommand } from '../../../support/command-line.ts'
import { serveParameters } from '../../../support/setups/system-with-cli.ts'
import { upTo } from '../../../support/up-to.ts'

/* Runs a template that has routes and no consumer on local services, with its own settings and zip files. */

const ROUTES = ['placed', 'paid'].map((type) => ({
  type,
  to: [{ kind: 'sqs', name: `${type}.fifo`, body: 'data', attributes: { [type]: 'type' } }],
}))
const QUIET = { POWERTOOLS_METRICS_DISABLED: 'true', POWERTOOLS_LOG_LEVEL: 'SILENT' }

let aws: LocalAws
let folder: string
let resources: Resources
/** The `Ref` or attribute of each resource or parameter that exists locally. */
let values: Readonly<Record<string, string | undefined>>

beforeAll(async () => {
  await ensureTemplates()
  folder = await mkdtemp(join(inject('testFiles'), 'deployed-'))
  await writeFile(join(folder, 'routes.json'), JSON.stringify(ROUTES))
  await runCommand(['template', '--routes', join(folder, 'routes.json'), '--out', folder])
  resources = JSON.parse(await readFile(join(folder, 'template.json'), 'utf8')).Resources

  aws = await startLocalAws()
  const { url } = await aws.createQueue('orders')
  const { handOverQueueUrl, wakeUpQueueUrl } = await createHintQueues(aws, 'relay')
  const TableName = aws.outboxTable
  const { Table } = await aws.dynamo.send(new DescribeTableCommand({ TableName }))
  values = {
    PlacedFifoQueueUrl: url,
    PaidFifoQueueUrl: url,
    OutboxTable: TableName,
    'OutboxTable.StreamArn': Table?.LatestStreamArn,
    OutboxRelayHandOvers: handOverQueueUrl,
    'OutboxRelayHandOvers.Arn': aws.queue(handOverQueueUrl).arn,
    OutboxRelayWakeUps: wakeUpQueueUrl,
    'OutboxRelayWakeUps.Arn': aws.queue(wakeUpQueueUrl).arn,
    Alarms: 'arn:aws:sns:eu-central-1:000000000000:alarms',
  }
})
afterAll(() => aws.stop())

/** Returns a resource's properties as CloudFormation would deploy them. */
function deployed<Properties>({ Properties }: Resources[string]): Properties {
  const known = (id: string): string => values[id.replace(/[0-9A-F]{8}(?=\.|$)/, '')] ?? id
  return JSON.parse(JSON.stringify(Properties), (_, value) => {
    if (value?.Ref === 'AWS::Region') return aws.env['AWS_REGION']
    return value?.Ref || value?.['Fn::GetAtt'] || value?.['Fn::Join'] ? known(deployedText(value, known)) : value
  })
}

const allOf = (type: string): object[] =>
  Object.values(resources).flatMap((one) => (one.Type === type ? [deployed<object>(one)] : []))

async function functionOf(name: 'Relay' | 'Sweeper') {
  type Properties = { Handler: string; Environment: { Variables: Record<string, string> } }
  const { Handler, Environment } = deployed<Properties>(resourceNamed(resources, `Outbox${name}`))
  const module = join(folder, `${name}.mjs`)
  await writeFile(module, unzipSync(await readFile(join(folder, `${name.toLowerCase()}.zip`)))['index.mjs'] ?? '')
  return processFunction({ module, export: Handler.replace('index.', ''), env: { ...Environment.Variables, ...QUIET } })
}

it('two names for one FIFO queue keep a group in order', async () => {
  const events = upTo(8).map((n) => ({ source: 'shop', type: n % 4 ? 'placed' : 'paid', group: 'o-1', data: `${n}` }))
  await aws.startRelay({ handler: await functionOf('Relay') })
  await createOutbox({ client: aws.dynamo, tableName: aws.outboxTable }).transact({ events })
  const queue = aws.queue('orders.fifo')
  await waitFor(() => queue.depth().visible === events.length)

  const received = queue.receive(10).map(({ body, attributes }) => [body, Object.keys(attributes)[0]])
  expect(received).toEqual(events.map(({ data, type }) => [data, type]))
})

it('`doctor --strict` finds no problem', async ({ onTestFinished }) => {
  onTestFinished(() => void vi.restoreAllMocks().unstubAllEnvs())
  await aws.startSweeper({ handler: await functionOf('Sweeper') }).run()
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const { Value } = deployed<{ Value: string }>(resourceNamed(resources, 'OutboxParameter'))
  await serveParameters({ 'Shop/Outbox': JSON.parse(Value) })
  vi.spyOn(LambdaClient.prototype, 'send').mockImplementation(async ({ input, constructor: { name } }) => {
    if (name === 'GetFunctionConfigurationCommand')
      return deployed(resources[Object(input).FunctionName] ?? expect.fail('unknown function'))
    const mappings = allOf('AWS::Lambda::EventSourceMapping').map((one) => ({ ...one, State: 'Enabled' }))
    return name === 'ListEventSourceMappingsCommand' ? { EventSourceMappings: mappings } : {}
  })
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({
    MetricAlarms: allOf('AWS::CloudWatch::Alarm'),
  }))
  const Policy = JSON.stringify({ Statement: { Effect: 'Allow', Action: 'sns:Publish', Principal: '*' } })
  vi.spyOn(SNSClient.prototype, 'send').mockImplementation(async () => ({
    Attributes: { SubscriptionsConfirmed: '1', Policy },
  }))

  const { code, out, err } = await runCommand(['doctor', '--strict'])
  expect(code).toEqual(EXIT.ok)
  expect(out).toEqual(expect.stringContaining('No problems found'))
  expect(err.replaceAll(/\s+/g, ' ')).toContain(`Looked at the outbox ${aws.outboxTable} and 0 consumers.`)
})
