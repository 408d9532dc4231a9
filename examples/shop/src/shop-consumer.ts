import { type ConsumerOptions, on } from 'dynamodb-outbox/consumer'
import { ConfirmationRequested, OrderPlaced, OrderUnpaid, StockRejected, StockReserved } from './events.ts'
import { createCancelUnpaid } from './payment.ts'
import { createReserveStock } from './reserve-stock.ts'
import { createSendConfirmation, type Mailer } from './send-confirmation.ts'
import { createTableMailer } from './table-mailer.ts'

/**
 * One consumer with three handlers. Its function and the stack both use these options. Never change the names: the ledger
 * uses them to remember what was handled.
 */
export function shopOptions({
  shopTable,
  now = Date.now,
  mailer = createTableMailer({ shopTable, now }),
}: {
  readonly shopTable: string
  readonly now?: () => number
  readonly mailer?: Mailer
}): ConsumerOptions {
  return {
    name: 'shop',
    handlers: [
      on(OrderPlaced, 'reserve-stock', createReserveStock({ shopTable, now }), {
        emits: [StockReserved, StockRejected],
      }),
      on(ConfirmationRequested, 'send-confirmation', createSendConfirmation({ mailer }), { onDeadLetter: 'continue' }),
      on(OrderUnpaid, 'cancel-unpaid', createCancelUnpaid({ shopTable, now })),
    ],
  }
}
