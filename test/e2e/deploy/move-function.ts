import { createConsumer } from '../../../src/consumer/index.ts'
import { consumerWith } from './move-handlers.ts'

export const handler = createConsumer(consumerWith(process.env['HANDLERS'] ?? ''))
