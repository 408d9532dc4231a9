import { Logger } from '@aws-lambda-powertools/logger'
import { injectLambdaContext } from '@aws-lambda-powertools/logger/middleware'
import middy from '@middy/core'
import { createOutbox } from 'dynamodb-outbox'
import { createPayOrder } from '../src/payment.ts'
import { shopTable } from './shop-table.ts'

const logger = new Logger({ serviceName: 'pay-order' })

/** Call it with the id of an order. Returns whether the order is paid now. */
export const handler = middy(createPayOrder({ outbox: createOutbox(), shopTable, now: Date.now }))
  .use(injectLambdaContext(logger))
  .after(({ response }) => logger.info('answered', { ...response }))
