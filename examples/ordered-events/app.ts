import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { catalog } from './update-catalog.ts'

const stack = new Stack(new App(), 'OrderedEventsExample')
const shop = new TableV2(stack, 'Shop', { partitionKey: { name: 'pk', type: AttributeType.STRING } })
const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { SHOP_TABLE: shop.tableName },
}
const changePrice = new NodejsFunction(stack, 'ChangePrice', { ...settings, entry: 'change-price.ts' })
const updateCatalog = new NodejsFunction(stack, 'UpdateCatalog', { ...settings, entry: 'update-catalog.ts' })
shop.grantReadWriteData(changePrice)
shop.grantReadWriteData(updateCatalog)

const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512 })
outbox.addProducer(changePrice)
outbox.addConsumer('Catalog', { handler: updateCatalog, consumer: catalog })
