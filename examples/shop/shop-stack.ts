import { CfnOutput, type Duration, RemovalPolicy, Stack, type StackProps } from 'aws-cdk-lib'
import { AttributeType, Billing, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { EventBus, type IEventBus, Rule } from 'aws-cdk-lib/aws-events'
import { SqsQueue } from 'aws-cdk-lib/aws-events-targets'
import { type ITopic, Topic } from 'aws-cdk-lib/aws-sns'
import type { Construct } from 'constructs'
import { EventBridgeDestination, OutboxConsumer, TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { createFunction } from './create-function.ts'
import { shippingOptions } from './src/shipping-consumer.ts'
import { shopOptions } from './src/shop-consumer.ts'

type ShopStackProps = StackProps & {
  readonly keepRelayed?: Duration
}

/**
 * The sample shop. Orders go through a FIFO queue to the shop's consumer, which reserves stock. The results go to an
 * event bus. A rule sends them on to the consumer of another team, through a standard queue.
 */
export class ShopStack extends Stack {
  constructor(scope: Construct, id: string, props: ShopStackProps = {}) {
    super(scope, id, props)
    const { keepRelayed } = props
    // Deletes the tables and queues with the stack. Leave this out in production.
    const removalPolicy = RemovalPolicy.DESTROY
    const shopTable = new TableV2(this, 'Shop', {
      partitionKey: { name: 'pk', type: AttributeType.STRING },
      billing: Billing.onDemand(),
      pointInTimeRecoverySpecification: { pointInTimeRecoveryEnabled: true },
      removalPolicy,
    })
    const bus = new EventBus(this, 'Bus', { description: 'Results of orders' }) as IEventBus
    const alarms = { topic: new Topic(this, 'Alarms', { enforceSSL: true }) as ITopic }
    const outbox = new TransactionalOutbox(this, 'Outbox', {
      // Some new AWS accounts allow no more. With the default, the sweeper drains a backlog faster.
      memorySize: 512,
      removalPolicy,
      alarms,
      ...(keepRelayed && { keepRelayed }),
    })

    const SHOP_TABLE = shopTable.tableName
    const placeOrder = createFunction(this, 'PlaceOrder', {
      file: 'place-order.ts',
      description: 'Writes an order and its events in one transaction',
      environment: { SHOP_TABLE },
    })
    outbox.addProducer(placeOrder)
    shopTable.grant(placeOrder, 'dynamodb:PutItem')

    const payOrder = createFunction(this, 'PayOrder', {
      file: 'pay-order.ts',
      description: 'Saves a payment, and takes back the event that would cancel the order',
      environment: { SHOP_TABLE },
    })
    outbox.addProducer(payOrder)
    shopTable.grant(payOrder, 'dynamodb:UpdateItem')

    const shop = createFunction(this, 'ShopHandlers', {
      file: 'shop.ts',
      description: 'Reserves stock, sends confirmations, cancels unpaid orders',
      environment: { SHOP_TABLE },
    })
    shopTable.grant(shop, 'dynamodb:GetItem', 'dynamodb:PutItem', 'dynamodb:UpdateItem')
    const orders = outbox.addConsumer('Orders', {
      handler: shop,
      consumer: shopOptions({ shopTable: SHOP_TABLE }),
      source: 'shop',
    })

    outbox.addRoute({
      source: 'shop',
      type: ['stock.reserved', 'stock.rejected'],
      to: new EventBridgeDestination(bus, { name: 'bus' }),
    })
    const shippingHandlers = createFunction(this, 'ShippingHandlers', {
      file: 'shipping.ts',
      description: 'Prepares a parcel with the reserved items',
      environment: { SHOP_TABLE },
    })
    shopTable.grant(shippingHandlers, 'dynamodb:UpdateItem')
    const shipping = new OutboxConsumer(this, 'Shipping', {
      handler: shippingHandlers,
      consumer: shippingOptions({ shopTable: SHOP_TABLE }),
      fifo: false,
      alarms,
      removalPolicy,
    })
    outbox.dashboard?.addConsumer(shipping)
    new Rule(this, 'ReservedStock', {
      description: 'Reserved stock goes to shipping',
      eventBus: bus,
      eventPattern: { source: ['shop'], detailType: shipping.handledTypes() },
      // Events that the rule cannot deliver become dead letters too. They have the same form as the messages in the queue.
      targets: [new SqsQueue(shipping.queue, { deadLetterQueue: shipping.deadLetterQueue })],
    })

    this.output({
      PlaceOrder: placeOrder.functionName,
      PayOrder: payOrder.functionName,
      ShopHandlers: shop.functionName,
      ShopTable: SHOP_TABLE,
      OutboxTable: outbox.table.tableName,
      RelayMapping: outbox.mapping.eventSourceMappingId,
      Relay: outbox.relay.functionName,
      Sweeper: outbox.sweeper.functionName,
      OrdersQueue: orders.queue.queueUrl,
      OrdersDeadLetterQueue: orders.deadLetterQueue.queueUrl,
      OrdersLedger: orders.ledgerTable.tableName,
      ShippingQueue: shipping.queue.queueUrl,
      ShippingDeadLetterQueue: shipping.deadLetterQueue.queueUrl,
      ShippingLedger: shipping.ledgerTable.tableName,
      AlarmTopic: alarms.topic.topicArn,
      Bus: bus.eventBusName,
      Dashboard: outbox.dashboard?.dashboard.dashboardName ?? '',
    })
  }

  private output(values: Record<string, string>): void {
    for (const [name, value] of Object.entries(values)) new CfnOutput(this, `${name}Output`, { key: name, value })
  }
}
