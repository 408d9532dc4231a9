import type { Event } from 'dynamodb-outbox'
import type { HandlerContext } from 'dynamodb-outbox/consumer'

/** A mail service that sends only one mail for each idempotency key, as many services do. */
export type Mailer = {
  readonly send: (mail: { readonly orderId: string; readonly idempotencyKey: string }) => Promise<void>
}

/**
 * A mail cannot be part of a transaction, so the handler may request it twice. The idempotency key is the same each
 * time, so the service sends only one mail.
 */
export function createSendConfirmation({ mailer }: { readonly mailer: Mailer }) {
  return async ({ data: { orderId } }: Event<{ orderId: string }>, ctx: HandlerContext): Promise<void> => {
    await mailer.send({ orderId, idempotencyKey: ctx.idempotencyKey })
  }
}
