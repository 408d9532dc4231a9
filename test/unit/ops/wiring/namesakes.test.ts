import { expect, it } from 'vitest'
import type { ConsumerResources } from '../../../../src/ops/system.ts'
import { receiverOf } from '../../../../src/ops/wiring/namesakes.ts'

const consumer = (name: string, takes: Record<string, string[]>, ledgerTable = 'ledger'): ConsumerResources => ({
  name,
  ledgerTable,
  queueUrl: `https://sqs/1/${name}.fifo`,
  deadLetterQueueUrl: `https://sqs/1/${name}-dead.fifo`,
  handlers: Object.keys(takes),
  takes,
})
const mail = { 'shop/mail': ['placed'] }
const charge = { 'shop/charge': ['placed'] }

it.each([
  ['to the new consumer once the handler has moved', charge, 'ledger', 'new'],
  ['to the new consumer if only that type has moved', { 'shop/mail': ['paid'] }, 'ledger', 'new'],
  ['to the old consumer while both have the handler', mail, 'ledger', 'old'],
  ['to the old consumer if the new one has another ledger', charge, 'other', 'old'],
])("a message of the old consumer's handler goes %s", (_, takes, ledgerTable, receiver) => {
  const old = consumer('old', takes)
  expect(receiverOf([consumer('new', mail, ledgerTable), old], old, 'shop/mail', 'placed').name).toBe(receiver)
})
