import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { TransactionalOutbox } from 'dynamodb-outbox/cdk'

const stack = new Stack(new App(), 'ThreeServicesExample')
const shop = new TableV2(stack, 'Shop', { partitionKey: { name: 'pk', type: AttributeType.STRING } })
const settings = {
  runtime: Runtime.NODEJS_24_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { SHOP_TABLE: shop.tableName },
}
const placeOrder = new NodejsFunction(stack, 'PlaceOrder', { ...settings, entry: 'place-order.ts' })
const payment = new NodejsFunction(stack, 'Payment', { ...settings, entry: 'payment.ts' })
const shipping = new NodejsFunction(stack, 'Shipping', { ...settings, entry: 'shipping.ts' })
const mail = new NodejsFunction(stack, 'Mail', { ...settings, entry: 'mail.ts' })
for (const writer of [placeOrder, payment, shipping, mail]) shop.grantWriteData(writer)

const outbox = new TransactionalOutbox(stack, 'Outbox')
outbox.addProducer(placeOrder)
outbox.addConsumer('Payment', { handler: payment, type: 'order.placed', emitsEvents: true })
outbox.addConsumer('Shipping', { handler: shipping, type: 'order.paid', emitsEvents: true })
outbox.addConsumer('Mail', { handler: mail, type: ['order.placed', 'order.shipped'] })
