import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { GetFunctionConfigurationCommand, InvokeCommand, LambdaClient } from '@aws-sdk/client-lambda'
import { PutParameterCommand, SSMClient } from '@aws-sdk/client-ssm'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { FakeProviders } from '../../../examples/payments/local/fake-providers.ts'
import { signWebhook } from '../../../examples/payments/local/fake-stripe.ts'
import { apiRequest, type Call, DIRECTORY } from '../../../examples/payments/local/sample-data.ts'
import { TIME_LIMITS } from '../deploy/clients.ts'
import { eventually, typeUntil } from '../deploy/shell.ts'
import { resourcesOf } from './resources-of.ts'

const SECRETS = { 'stripe-key': 'fake-stripe', 'resend-key': 'fake-resend', 'stripe-webhook-secret': 'fake-signing' }

type Resource = { readonly Type: string; readonly Properties: Readonly<Record<string, unknown>> }

/** Goes on with the example after its `cdk deploy`: uses each function with its role and its secret. Then `dev`. */
export async function tryPayments(folder: string): Promise<void> {
  const started = performance.now()
  await checkAuthentication(folder)
  const fake = new FakeProviders({ stripe: SECRETS['stripe-key'], resend: SECRETS['resend-key'] })
  const port = await fake.start(Number(process.env['FAKE_PORT']))
  try {
    const nameOf = await resourcesOf('PaymentsExample')
    await prepareStack(nameOf, port)
    await playOrders(nameOf, fake)
  } finally {
    fake.stop()
  }
  const lastLine = /^Done: .*$/m.exec(await readFile(join(folder, 'README.md'), 'utf8'))
  assert.ok(lastLine, 'README must show the last line of `npm run dev`')
  await typeUntil('npm run dev', new RegExp(lastLine[0]), folder)
  const seconds = Math.round((performance.now() - started) / 1000)
  console.log(`payments: two charges, a refund, its webhook and a payout, and under \`dev\` too, ${seconds} s`)
}

async function checkAuthentication(folder: string): Promise<void> {
  const { Resources } = JSON.parse(await readFile(join(folder, 'cdk.out/PaymentsExample.template.json'), 'utf8'))
  const open = Object.values<Resource>(Resources)
    .filter(({ Type, Properties }) => Type === 'AWS::ApiGatewayV2::Route' && Properties['AuthorizationType'] !== 'JWT')
    .map(({ Properties }) => Properties['RouteKey'])
  assert.deepEqual(open, ['POST /stripe'])
}

async function prepareStack(nameOf: (id: string) => string, port: number): Promise<void> {
  for (const id of ['Payments', 'Mail']) {
    const command = new GetFunctionConfigurationCommand({ FunctionName: nameOf(id) })
    const { Environment } = await new LambdaClient(TIME_LIMITS).send(command)
    assert.equal(Environment?.Variables?.['FAKE_PORT'], String(port), `${id} would call the real provider`)
  }
  const ssm = new SSMClient(TIME_LIMITS)
  for (const [name, Value] of Object.entries(SECRETS))
    await ssm.send(new PutParameterCommand({ Name: `/PaymentsExample/${name}`, Type: 'SecureString', Value }))
  const db = DynamoDBDocument.from(new DynamoDBClient(TIME_LIMITS))
  for (const Item of DIRECTORY) await db.put({ TableName: nameOf('Directory'), Item })
}

async function playOrders(nameOf: (id: string) => string, fake: FakeProviders): Promise<void> {
  const invoke = async (id: string, input: object): Promise<string> => {
    const command = new InvokeCommand({ FunctionName: nameOf(id), Payload: JSON.stringify(input) })
    const { FunctionError, Payload } = await new LambdaClient(TIME_LIMITS).send(command)
    const text = Payload?.transformToString() ?? ''
    assert.equal(FunctionError, undefined, text)
    return text
  }
  const call = async (route: string, options: Call): Promise<{ orderId: string; refundStatus?: string }> => {
    const { statusCode, body } = JSON.parse(await invoke('Api', apiRequest(route, options)))
    assert.ok(statusCode < 300, body)
    return JSON.parse(body)
  }

  const body = { sku: 'tea', card: 'pm_visa' }
  const { orderId } = await call('POST /orders', { body, key: 'first' })
  assert.deepEqual(await call('POST /orders', { body, key: 'first' }), { orderId })
  await call('POST /orders', { body, key: 'second' })
  await eventually('two receipts', async () => fake.mails.length === 2)

  await call('POST /orders/{orderId}/cancel', { orderId })
  await invoke('StartJob', { type: 'settlement.due', time: '2027-03-01T05:00:00Z' })
  await eventually('the refund and the payout', async () =>
    assert.deepEqual(fake.stripe.totals(), { charged: 2000, refunded: 1000, paidOut: 900 }),
  )

  const hook = { id: 'evt_1', type: 'refund.created', data: { object: fake.stripe.refunds[0] } }
  await invoke('Webhook', signWebhook(hook, SECRETS['stripe-webhook-secret']))
  await eventually("the refund's status", async () =>
    assert.equal((await call('GET /orders/{orderId}', { orderId })).refundStatus, 'succeeded'),
  )
}
