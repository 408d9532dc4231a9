import { type ConsumerOptions, createConsumer, on } from 'dynamodb-outbox/consumer'
import { ConfirmationRequested, OrderPlaced, OrderUnpaid } from './events.ts'
import { createCancelUnpaid } from './payment.ts'
import { createReserveStock } from './reserve-stock.ts'
import { createSendConfirmation, type Mailer } from './send-confirmation.ts'

/** One consumer with three handlers. Never change their names: the ledger uses them to remember what was handled. */
export function createShopConsumer({
  shopTable,
  mailer,
  now,
  ...deps
}: Omit<ConsumerOptions, 'name' | 'handlers'> & {
  readonly shopTable: string
  readonly mailer: Mailer
  readonly now: () => number
}) {
  return createConsumer({
    ...deps,
    name: 'shop',
    handlers: [
      on(OrderPlaced, 'reserve-stock', createReserveStock({ shopTable, now })),
      on(ConfirmationRequested, 'send-confirmation', createSendConfirmation({ mailer })),
      on(OrderUnpaid, 'cancel-unpaid', createCancelUnpaid({ shopTable, now })),
    ],
  })
}
