import middy from '@middy/core'
import { createConsumer } from 'dynamodb-outbox/consumer'
import { instrumentConsumer } from 'dynamodb-outbox/middy'
import { shippingOptions } from '../src/shipping-consumer.ts'
import { shopTable } from './shop-table.ts'

const consumer = createConsumer(shippingOptions({ shopTable }))

/** Runs on the standard queue that gets reserved stock from the event bus. */
export const handler = middy(consumer, { timeoutEarlyInMillis: 0 }).use(instrumentConsumer())
