import { type Handled, type Handler, type HandlerOptions, on, permanentError } from '../../../../src/consumer/index.ts'
import type { Event, NewEvent } from '../../../../src/event/event.ts'
import { MINUTE } from '../../../support/durations.ts'
import type { EffectRecord } from './record.ts'
import type { Order } from './stack.ts'

export const RECURRING_MS = 15 * MINUTE

type Options = HandlerOptions & {
  /** Its name in the record, which a renamed handler keeps. Default: the handler's name. */
  readonly effect?: string
  readonly followUps?: (order: Order) => readonly NewEvent[]
  /** The names of the timers that it cancels. */
  readonly cancels?: (order: Order) => readonly string[]
}

export const eventOf = (type: string, order: Order, more: Partial<NewEvent> = {}): NewEvent => ({
  source: 'shop',
  type,
  group: order.group,
  data: order,
  ...more,
})

/**
 * The handlers of the shop:
 *
 *     order.placed   → shop/charge, which holds its group → order.paid, without a key → shipping/prepare-parcel
 *     order.placed   → shop/confirm, which only notifies
 *     order.reminder → shop/remind         a timer
 *     stock.check    → shop/check-stock    a recurring timer
 */
export function createApp(record: EffectRecord, now: () => number) {
  const refused = new Set<string>()
  const failing = new Set<string>()
  const handler = (type: Handled | readonly Handled[], name: string, given: Options = {}): Handler => {
    const { effect = name, followUps, cancels, ...options } = given
    return on(
      type,
      name,
      async ({ data }: Event, { commit }) => {
        const order = data as Order
        if (refused.has(`${effect} ${order.name}`)) throw permanentError('refused')
        if (failing.has(`${effect} ${order.name}`)) throw new Error('down')
        const timers = cancels?.(order).map((timer) => ({ source: 'shop', timer })) ?? []
        await commit([record.write(effect, order)], { events: followUps?.(order) ?? [], cancels: timers })
      },
      { maxAttempts: 100, backoff: { firstSeconds: 120 }, ...options },
    )
  }
  const stockCheck = (n: number): NewEvent =>
    eventOf('stock.check', { name: `check${n}`, n }, { timer: 'stock', deliverAt: now() + RECURRING_MS })
  const variant =
    (type: string, effect: string, usual: Options = {}) =>
    (name = effect, options: Options = {}): Handler =>
      handler(type, name, { effect, ...usual, ...options })
  return {
    /** Effects such as `charge o7`, whose handler throws a permanent error. */
    refused,
    /** Those whose handler throws an error that is retried. */
    failing,
    handler,
    stockCheck,
    charge: variant('order.placed', 'charge', {
      emits: ['order.paid'],
      followUps: (order) => [eventOf('order.paid', order, { source: 'billing' })],
    }),
    confirm: variant('order.placed', 'confirm', { onDeadLetter: 'continue' }),
    remind: variant('order.reminder', 'remind'),
    checkStock: variant('stock.check', 'check-stock', {
      emits: ['stock.check'],
      followUps: ({ n }) => [stockCheck(n + 1)],
    }),
    prepareParcel: variant('order.paid', 'prepare-parcel'),
  }
}
