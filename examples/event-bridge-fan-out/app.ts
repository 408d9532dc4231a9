import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { EventBus, Rule } from 'aws-cdk-lib/aws-events'
import { SqsQueue } from 'aws-cdk-lib/aws-events-targets'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { EventBridgeDestination, OutboxConsumer, TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { invoicing } from './create-invoice.ts'
import { shipping } from './ship-order.ts'

const stack = new Stack(new App(), 'EventBridgeExample')
const shop = new TableV2(stack, 'Shop', { partitionKey: { name: 'pk', type: AttributeType.STRING } })
const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { SHOP_TABLE: shop.tableName },
}
const placeOrder = new NodejsFunction(stack, 'PlaceOrder', { ...settings, entry: 'place-order.ts' })
const shipOrder = new NodejsFunction(stack, 'ShipOrder', { ...settings, entry: 'ship-order.ts' })
const createInvoice = new NodejsFunction(stack, 'CreateInvoice', { ...settings, entry: 'create-invoice.ts' })
for (const writer of [placeOrder, shipOrder, createInvoice]) shop.grantReadWriteData(writer)

const eventBus = new EventBus(stack, 'Bus')
const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512 })
outbox.addProducer(placeOrder)
outbox.addRoute({ source: 'shop', to: new EventBridgeDestination(eventBus, { detail: 'data' }) })

const services = {
  Shipping: { handler: shipOrder, consumer: shipping },
  Invoicing: { handler: createInvoice, consumer: invoicing },
}
for (const [id, service] of Object.entries(services)) {
  const consumer = new OutboxConsumer(stack, id, { ...service, fifo: false })
  new Rule(stack, `${id}Rule`, {
    eventBus,
    eventPattern: { source: ['shop'], detailType: consumer.handledTypes() },
    targets: [new SqsQueue(consumer.queue, { deadLetterQueue: consumer.deadLetterQueue })],
  })
}
