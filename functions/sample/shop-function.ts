import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { createDynamoClient } from '../../src/aws/dynamo-client.ts'
import { required, VARIABLES } from '../../src/settings.ts'
import { createInstruments } from '../runtime/instruments.ts'
import { createShopConsumer } from './shop-consumer.ts'
import { SHOP_TABLE } from './shop-table.ts'
import { createTableMailer } from './table-mailer.ts'

const { logger, telemetry, instrument } = createInstruments('shop', required(process.env, VARIABLES.ledgerTable))
const shopTable = required(process.env, SHOP_TABLE)
const documentClient = DynamoDBDocumentClient.from(createDynamoClient())
const mailer = createTableMailer({ documentClient, shopTable, now: Date.now })

/** Runs on the FIFO queue with the orders. */
export const handler = instrument(createShopConsumer({ logger, telemetry, shopTable, mailer, now: Date.now }))
