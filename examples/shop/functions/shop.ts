import middy from '@middy/core'
import { createConsumer } from 'dynamodb-outbox/consumer'
import { instrumentConsumer } from 'dynamodb-outbox/middy'
import { shopOptions } from '../src/shop-consumer.ts'
import { shopTable } from './shop-table.ts'

const consumer = createConsumer(shopOptions({ shopTable }))

/** Runs on the FIFO queue with the orders. */
export const handler = middy(consumer, { timeoutEarlyInMillis: 0 }).use(instrumentConsumer())
