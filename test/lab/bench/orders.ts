import { createHash } from 'node:crypto'

const TEXTS = [
  'A light frame that folds flat and fits under most beds.',
  'Comes with screws, a key and instructions in five languages.',
  'The lid closes tightly, so that nothing spills on the way.',
  'Wash at thirty degrees, do not tumble dry.',
  'Made to order; please allow ten working days.',
  'Spare parts can be had for at least eight years.',
]

/**
 * Creates an order with about this many bytes of JSON. Like real data, it repeats names and words, but not numbers and
 * codes.
 */
export function orderOf(bytes: number, seed: number) {
  const items: object[] = []
  const order = {
    orderId: digestOf(seed, 'order').slice(0, 32),
    customerId: `customer-${seed}`,
    currency: 'EUR',
    items,
  }
  for (let size = JSON.stringify(order).length; size < bytes;) {
    const digest = digestOf(seed, items.length)
    const numbers = Buffer.from(digest, 'hex')
    const item = {
      sku: digest.slice(0, 7),
      quantity: numbers.readUInt8(9) % 9,
      unitPrice: numbers.readUInt16LE(10) / 100,
      ...(bytes > 1000 && { warehouse: 'north', text: TEXTS[numbers.readUInt8(12) % TEXTS.length] }),
    }
    items.push(item)
    size += JSON.stringify(item).length + 1
  }
  return order
}

function digestOf(...parts: readonly (string | number)[]): string {
  return createHash('sha256').update(parts.join(' ')).digest('hex')
}
