import { Logger } from '@aws-lambda-powertools/logger'
import { injectLambdaContext } from '@aws-lambda-powertools/logger/middleware'
import middy from '@middy/core'
import { createOutbox } from 'dynamodb-outbox'
import { createPlaceOrder } from '../src/place-order.ts'
import { shopTable } from './shop-table.ts'

const logger = new Logger({ serviceName: 'place-order' })

/** Call it with an order. Returns `placed: false` if an order with its id was placed before. */
export const handler = middy(createPlaceOrder({ outbox: createOutbox(), shopTable, now: Date.now }))
  .use(injectLambdaContext(logger))
  .after(({ response }) => logger.info('answered', { ...response }))
