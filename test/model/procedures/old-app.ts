import { DescribeEventBusCommand, type PutEventsCommand } from '@aws-sdk/client-eventbridge'
import type { PublishBatchCommand } from '@aws-sdk/client-sns'
import { expect } from 'vitest'
import type { Consumer } from '../../../src/consumer/consumer.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createSnsPublisher } from '../../../src/destination/publishers/sns-publisher.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { createSqsPublisher, type Publisher } from '../../../src/relay/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { consume } from '../simulator/consume.ts'
import type { Process } from '../simulator/process.ts'
import { eventOf, openShop } from './harness/shop.ts'
import type { Change, Order } from './harness/stack.ts'

export const EXPORTED = 'order.exported'
export const OLD_QUEUE = 'old.fifo'

export type Call = 'SendMessage' | 'Publish' | 'PutEvents'
type Producer = (order: Order) => unknown

/** To save time, the shop gets only the first orders, those that a test has named, and every third of the others. */
export const isForShop = ({ name, n }: Order): boolean => n <= 8 || name !== `o${n}` || n % 3 === 0

/**
 * The shop, and beside it an app that does not use this package. For each order, its producer sends a plain message.
 * Its subscriber filters on the attribute `event`, and has the effect `export`.
 */
export async function openOldApp(seed: number, call: Call = 'SendMessage', first?: Producer) {
  const state = { isStopped: false, isSubscribed: true }
  const producing = (producer: Producer): Change => ({
    produce: async (order) => {
      if (isForShop(order)) await shop.order(order)
      if (state.isStopped) return
      shop.record.owed.add(`export ${order.name}`)
      // A classic bus keeps no order.
      await producer(call === 'PutEvents' ? { ...order, group: undefined } : order)
    },
  })
  const direct: Producer = (order) => deliver(JSON.stringify(order), EXPORTED, order.group)
  const shop = openShop(seed, () => producing(first ?? direct))
  const queue = shop.queue(OLD_QUEUE)
  let messages = 0
  const deliver = (MessageBody = '', event?: string, group?: string, id = `m${++messages}`): void => {
    const MessageAttributes = event ? { event: { DataType: 'String', StringValue: event } } : {}
    queue.accept({ MessageBody, MessageAttributes, MessageGroupId: group ?? id, MessageDeduplicationId: id })
  }

  const failsUntil = new Map<string, number>()
  const subscriber: Consumer = async ({ Records }) => {
    for (const [n, { body, messageAttributes }] of Records.entries()) {
      const order: Order = JSON.parse(body)
      if (shop.now() < (failsUntil.get(order.name) ?? 0))
        return { batchItemFailures: Records.slice(n).map(({ messageId }) => ({ itemIdentifier: messageId })) }
      if (messageAttributes?.['event']?.stringValue === EXPORTED) shop.record.note('export', order)
    }
    return { batchItemFailures: [] }
  }
  const atOnce = () => (state.isSubscribed ? 2 : 0)
  consume(shop.simulator, { queue, atOnce, batch: () => 1, consumerOf: () => subscriber })

  const topic = async ({ input: { PublishBatchRequestEntries: entries = [] } }: PublishBatchCommand) => {
    for (const { Message, MessageAttributes, MessageGroupId, MessageDeduplicationId } of entries)
      deliver(Message, MessageAttributes?.['event']?.StringValue, MessageGroupId, MessageDeduplicationId)
    return { Successful: entries.map(({ Id }) => ({ Id })) }
  }
  const bus = async (command: PutEventsCommand | DescribeEventBusCommand) => {
    if (command instanceof DescribeEventBusCommand) return {}
    const { Entries = [] } = command.input
    // A bus passes on what the relay resends, so its target deduplicates by the event's id.
    for (const { Detail, DetailType, Resources: [rest = ''] = [] } of Entries)
      deliver(Detail, DetailType, undefined, JSON.parse(rest).id)
    return { Entries: Entries.map(() => ({ EventId: 'id' })) }
  }
  const publisher = (process: Process, isMapped = true): Publisher => {
    const format = { body: 'data', ...(isMapped && { attributes: { event: 'type' } as const }) } as const
    const topicArn = `arn:aws:sns:${shop.region}:111111111111:old.fifo`
    if (call === 'SendMessage')
      return createSqsPublisher({ client: shop.simulator.sqs.clientFor(process), queueUrl: queue.url, ...format })
    if (call === 'Publish') return createSnsPublisher({ client: { send: topic } as never, topicArn, ...format })
    const { clock } = process
    return createEventBridgePublisher({ client: { send: bus } as never, busName: 'old', detail: 'data', clock })
  }
  const transact = (order: Order, more: Partial<NewEvent> = {}): Promise<void> =>
    shop.publish(eventOf(EXPORTED, order, { source: 'exports', key: order.name, ...more }))
  await shop.start()

  return {
    shop,
    state,
    producing,
    direct,
    transact,
    publisher,
    route: (to: (process: Process) => Publisher = publisher): Change => ({
      routes: (process) => [{ type: [EXPORTED], to: to(process) }],
    }),
    /** The consumer that replaces the subscriber. */
    successor: { handlers: [shop.app.handler(EXPORTED, 'export')] },
    /** Places an order in the group `a`, on which the subscriber fails for five minutes. */
    fallBehind: async (name = 'behind'): Promise<void> => {
      failsUntil.set(name, shop.now() + 5 * MINUTE)
      await shop.place('a', name)
      await shop.pass(5000, 0)
    },
    /** Waits until the outbox has no pending events, and the old queue is empty. */
    drain: async (): Promise<void> => {
      for (let n = 0; shop.messagesIn(OLD_QUEUE) > 0 || (await shop.json('status')).pending.count > 0; n++) {
        expect(n, 'the old queue drains').toBeLessThan(20)
        await shop.pass(2 * MINUTE, 1)
      }
    },
  }
}
