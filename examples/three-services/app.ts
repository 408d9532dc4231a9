import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { mail } from './mail.ts'
import { payment } from './payment.ts'
import { shipping } from './shipping.ts'

const stack = new Stack(new App(), 'ThreeServicesExample')
const shop = new TableV2(stack, 'Shop', { partitionKey: { name: 'pk', type: AttributeType.STRING } })
const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { SHOP_TABLE: shop.tableName },
}
const placeOrder = new NodejsFunction(stack, 'PlaceOrder', { ...settings, entry: 'place-order.ts' })
const charge = new NodejsFunction(stack, 'Payment', { ...settings, entry: 'payment.ts' })
const ship = new NodejsFunction(stack, 'Shipping', { ...settings, entry: 'shipping.ts' })
const notify = new NodejsFunction(stack, 'Mail', { ...settings, entry: 'mail.ts' })
for (const writer of [placeOrder, charge, ship, notify]) shop.grantReadWriteData(writer)

const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512 })
outbox.addProducer(placeOrder)
outbox.addConsumer('Payment', { handler: charge, consumer: payment })
outbox.addConsumer('Shipping', { handler: ship, consumer: shipping })
outbox.addConsumer('Mail', { handler: notify, consumer: mail })
