import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CloudFormationClient, DescribeStacksCommand } from '@aws-sdk/client-cloudformation'
import { CreateTableCommand, DynamoDBClient, ScanCommand } from '@aws-sdk/client-dynamodb'
import { InvokeCommand, LambdaClient } from '@aws-sdk/client-lambda'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { deployedRoutes } from '../../support/cdk/routed-functions.ts'
import { TIME_LIMITS } from '../deploy/clients.ts'
import { eventually, type } from '../deploy/shell.ts'
import { resourcesOf } from './resources-of.ts'

const SERVICES = ['payment', 'shipping', 'mail']
const ORDER = { orderId: '17', email: 'customer@example.org', total: 12 }
const EFFECTS = ['mail/17/order.placed', 'mail/17/order.shipped', 'payment/17', 'shipment/17']

const APOLOGIZE = `on('parcel.lost', 'apologize', (_, ctx) =>
  ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: { pk: 'mail/17/parcel.lost' } } }]))`

/** The construct comes from the CommonJS build of the package, and the handlers from its ES modules. */
const COMMONJS_APP = `
const { App, Stack, aws_lambda: lambda } = require('aws-cdk-lib')
const { TransactionalOutbox } = require('dynamodb-outbox/cdk')
const app = new App({ outdir: 'commonjs.out', builtinCloudFormationValidation: false })
const outbox = new TransactionalOutbox(new Stack(app, 'First'), 'Outbox', { alarms: false })
const settings = { runtime: lambda.Runtime.NODEJS_26_X, handler: 'index.handler', code: lambda.Code.fromInline(' ') }
const handler = new lambda.Function(new Stack(app, 'Second'), 'Ship', settings)
outbox.addConsumer('Shipping', { handler, consumer: require('./shipping.ts').shipping })
app.synth()`

/** Goes on with the example after its `cdk deploy`. Its stack names no type, so all routes come from the handlers. */
export async function tryThreeServices(folder: string): Promise<void> {
  assert.doesNotMatch(await readFile(join(folder, 'app.ts'), 'utf8'), /order\.(placed|paid|shipped)|\btype: ['[]/)
  const cdk = await resourcesOf('ThreeServicesExample')
  await new LambdaClient(TIME_LIMITS).send(
    new InvokeCommand({ FunctionName: cdk('PlaceOrder'), Payload: JSON.stringify(ORDER) }),
  )
  await expectItems(cdk('Shop'), [...EFFECTS, 'order/17'])

  const mail = join(folder, 'mail.ts')
  await writeFile(mail, (await readFile(mail, 'utf8')).replace('[notify]', `[notify, ${APOLOGIZE}]`))
  await type('npx cdk deploy', folder)
  await write(cdk('OutboxTable'), 'parcel.lost')
  await expectItems(cdk('Shop'), [...EFFECTS, 'order/17', 'mail/17/parcel.lost'])

  const outboxTable = await deployTemplate(folder)
  for (const name of ['order.placed', 'parcel.lost']) await write(outboxTable, name)
  await expectItems('three-services', [...EFFECTS, 'mail/17/parcel.lost'])
  // The command knows the consumer by the name in its code.
  await type('npx dynamodb-outbox replay --system from-template --source shop --handler shipping/ship', folder)

  await writeFile(join(folder, 'app.cjs'), COMMONJS_APP)
  await type('node app.cjs', folder)
  const { Resources } = JSON.parse(await readFile(join(folder, 'commonjs.out/First.template.json'), 'utf8'))
  assert.deepEqual(deployedRoutes(Resources), [{ type: ['order.paid'], to: ['Shipping'] }])
}

/** As in docs/guides/without-cdk.md. Returns the name of the outbox table. */
async function deployTemplate(folder: string): Promise<string> {
  const pk = { AttributeName: 'pk' }
  const keys = {
    AttributeDefinitions: [{ ...pk, AttributeType: 'S' as const }],
    KeySchema: [{ ...pk, KeyType: 'HASH' as const }],
  }
  await new DynamoDBClient(TIME_LIMITS).send(
    new CreateTableCommand({ TableName: 'three-services', BillingMode: 'PAY_PER_REQUEST', ...keys }),
  )
  await type(
    `set -e
    npx dynamodb-outbox template ${SERVICES.map((name) => `${name}.ts`).join(' ')} --out infra
    for name in ${SERVICES.join(' ')}; do
      npx esbuild $name.ts --bundle --platform=node --outfile=infra/index.js --define:process.env.SHOP_TABLE='"three-services"'
      (cd infra && python -m zipfile -c $name.zip index.js)
    done
    cfn-lint infra/template.json
    aws s3 mb s3://three-services
    aws s3 cp infra/ s3://three-services/code/ --recursive --exclude "*" --include "*.zip"
    aws cloudformation deploy --stack-name from-template --template-file infra/template.json --s3-bucket three-services \\
      --capabilities CAPABILITY_IAM --parameter-overrides CodeBucket=three-services CodeFolder=code`,
    folder,
  )
  const { Stacks = [] } = await new CloudFormationClient(TIME_LIMITS).send(
    new DescribeStacksCommand({ StackName: 'from-template' }),
  )
  const outputs = new Map(Stacks[0]?.Outputs?.map(({ OutputKey, OutputValue }) => [OutputKey, OutputValue]))
  const Statement = [
    { Effect: 'Allow', Action: 'dynamodb:PutItem', Resource: 'arn:aws:dynamodb:*:*:table/three-services' },
  ]
  const policy = JSON.stringify({ Version: '2012-10-17', Statement })
  for (const role of ['PaymentRole', 'ShippingRole', 'MailRole'])
    await type(
      `aws iam put-role-policy --role-name ${outputs.get(role)} --policy-name shop --policy-document '${policy}'`,
    )
  return outputs.get('OutboxTable') ?? ''
}

async function write(tableName: string, name: string): Promise<void> {
  await createOutbox({ tableName }).transact({ events: [{ source: 'shop', type: name, key: name, data: ORDER }] })
}

function expectItems(TableName: string, keys: readonly string[]): Promise<void> {
  return eventually(`the items of ${TableName}`, async () => {
    const { Items = [] } = await new DynamoDBClient(TIME_LIMITS).send(new ScanCommand({ TableName }))
    assert.deepEqual(Items.map(({ pk }) => pk?.S).sort(), keys.toSorted())
  })
}
