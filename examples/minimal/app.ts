import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { shipping } from './ship-order.ts'

const stack = new Stack(new App(), 'MinimalExample')
const shop = new TableV2(stack, 'Shop', { partitionKey: { name: 'pk', type: AttributeType.STRING } })
const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { SHOP_TABLE: shop.tableName },
}
const placeOrder = new NodejsFunction(stack, 'PlaceOrder', { ...settings, entry: 'place-order.ts' })
const shipOrder = new NodejsFunction(stack, 'ShipOrder', { ...settings, entry: 'ship-order.ts' })
shop.grantReadWriteData(placeOrder)
shop.grantReadWriteData(shipOrder)

const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512 })
outbox.addProducer(placeOrder)
outbox.addConsumer('Shipping', { handler: shipOrder, consumer: shipping })
