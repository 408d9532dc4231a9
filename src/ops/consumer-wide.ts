/**
 * Whether a handler name is `<consumer>/-`. The ledger stores a message that reached no handler under that name, which
 * stands for all handlers of the consumer.
 */
export function isConsumerWide(name: string): boolean {
  return name.endsWith('/-')
}
