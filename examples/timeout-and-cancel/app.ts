import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { orders } from './cancel-order.ts'

const stack = new Stack(new App(), 'TimeoutExample')
const shop = new TableV2(stack, 'Shop', { partitionKey: { name: 'pk', type: AttributeType.STRING } })
const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { SHOP_TABLE: shop.tableName },
}
const placeOrder = new NodejsFunction(stack, 'PlaceOrder', { ...settings, entry: 'place-order.ts' })
const payOrder = new NodejsFunction(stack, 'PayOrder', { ...settings, entry: 'pay-order.ts' })
const extendDeadline = new NodejsFunction(stack, 'ExtendDeadline', { ...settings, entry: 'extend-deadline.ts' })
const cancelOrder = new NodejsFunction(stack, 'CancelOrder', { ...settings, entry: 'cancel-order.ts' })
for (const writer of [placeOrder, payOrder, extendDeadline, cancelOrder]) shop.grantReadWriteData(writer)

const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512 })
outbox.addProducer(placeOrder)
outbox.addProducer(payOrder)
outbox.addProducer(extendDeadline)
outbox.addConsumer('Orders', { handler: cancelOrder, consumer: orders })
