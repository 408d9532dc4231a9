import { App, Duration } from 'aws-cdk-lib'
import { ShopStack } from './shop-stack.ts'

/** Deploy it with `npx cdk deploy`. `-c keepRelayedDays=14` changes a setting. */
const app = new App()
const days = app.node.tryGetContext('keepRelayedDays')
new ShopStack(app, 'OutboxSample', {
  description: 'Sample of dynamodb-outbox: a shop',
  ...(days !== undefined && { keepRelayed: Duration.days(Number(days)) }),
})
