import type { OutboxStatus } from '../../../src/ops/index.ts'
import { whileDisabled } from './mappings.ts'
import { outbox } from './outbox-command.ts'
import {
  expectEffects,
  output,
  placeOrder,
  putShopItem,
  REJECTED,
  RESERVED,
  readEffects,
  typeForSample,
} from './sample.ts'
import { eventually } from './shell.ts'

export async function placeDocumentedOrder(): Promise<void> {
  await typeForSample("echo '")
  await typeForSample('aws lambda invoke')
  await eventually('its rejection and its mail', async () => {
    const scan = await typeForSample('aws dynamodb scan')
    return scan.includes('"rejected"') && scan.includes('"MAIL#')
  })
}

/** Three customers order tea, and one customer orders the last cup three times. */
export async function placeOrders(): Promise<void> {
  await putShopItem('STOCK#tea', { available: 100 })
  await putShopItem('STOCK#cup', { available: 1 })
  const placeThree = async (customerId: string, sku: string) => {
    for (const n of [1, 2, 3]) await placeOrder({ orderId: `${customerId}-${n}`, customerId, sku, quantity: 1 })
    return [1, 2, 3].map((n) => [`${customerId}-${n}`, sku === 'cup' && n > 1 ? REJECTED : RESERVED])
  }
  const orders = await Promise.all([
    ...['ann', 'bob', 'eve'].map((id) => placeThree(id, 'tea')),
    placeThree('dan', 'cup'),
  ])
  await expectEffects({ ...Object.fromEntries(orders.flat()), tea: 'STOCK 91', cup: 'STOCK 0' })
}

/** With the stream turned off, only the sweeper is left. It starts after two minutes. */
export async function deliverBySweeper(): Promise<void> {
  const stream = await output('RelayMapping')
  await whileDisabled(stream, async () => {
    await placeOrder({ orderId: 'late', customerId: 'ann', sku: 'tea', quantity: 1 })
    await eventually('its events to be pending', async () => {
      return (await outbox<OutboxStatus>('status')).json.pending.count === 2
    })
    await eventually('its reservation and its mail', async () => {
      return (await readEffects()).get('late') === 'MAIL 1, ORDER, RESERVATION reserved'
    })
  })
  // The stream delivers what the sweeper has sent already, and the event for the parcel.
  await expectEffects({ late: RESERVED })
}
