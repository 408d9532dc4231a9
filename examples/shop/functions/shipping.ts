import middy from '@middy/core'
import { instrumentConsumer } from 'dynamodb-outbox/middy'
import { createShippingConsumer } from '../src/shipping-consumer.ts'
import { shopTable } from './shop-table.ts'

const consumer = createShippingConsumer({ shopTable, now: Date.now })

/** Runs on the standard queue that gets reserved stock from the event bus. */
export const handler = middy(consumer, { timeoutEarlyInMillis: 0 }).use(instrumentConsumer())
