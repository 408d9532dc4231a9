import { App, Stack } from 'aws-cdk-lib'
import { describe, expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createConsumer, createSqsQueue, on } from '../../../src/consumer/index.ts'
import { checkDeclaration } from '../../../src/deployment/declaration.ts'
import { compileRoutes } from '../../../src/destination/destinations.ts'
import { readWrittenRoutes } from '../../../src/destination/publishers/written-routes.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createFakeDynamo, createFakeSqs } from '../../../src/testing/index.ts'
import { ensureBundles, someFunction } from '../../support/cdk/cdk.ts'

ensureBundles()
const outbox = new TransactionalOutbox(new Stack(new App()), 'Outbox')
const { client, ledgerTable } = createFakeDynamo()
const { client: sqs, queueUrl, deadLetterUrl: deadLetterQueueUrl } = createFakeSqs()
const ledger = createLedger({ client, tableName: ledgerTable })
const queue = createSqsQueue({ client: sqs, queueUrl, deadLetterQueueUrl })
const shop = { name: 'shop', handlers: [on('other', 'pay', () => {})] }
const to = [{ kind: 'sqs', name: 'jobs' }]

describe.each<[string, (name: string) => unknown]>([
  ["a relay's route", (type) => compileRoutes([{ type, to: [] }])],
  ["a relay's sources", (source) => compileRoutes([{ source: ['shop', source], to: [] }])],
  ['a file of routes', (type) => readWrittenRoutes('routes.json', [{ type: ['a', type], to }])],
  ["a construct's route", (type) => outbox.addRoute({ type, to: [] })],
  ["a construct's source", (source) => outbox.addRoute({ source, to: [] })],
  ['`on`', (type) => on(type, 'pay', () => {})],
  ['`emits`', (type) => on('a', 'pay', () => {}, { emits: [type] })],
  ["a consumer's `ignore`", (type) => createConsumer({ ...shop, ledger, queue, ignore: [type] })],
  ["a declaration's `ignore`", (type) => checkDeclaration('consumer', { ...shop, ignore: [type] })],
])('%s', (_, give) => {
  it.each([
    ['order.placed, order.paid', 'must not contain a comma'],
    ['Placed,Paid', 'must not contain a comma'],
    ['order.placed order.paid', 'must not be a list with spaces'],
    ['order.placed ', 'must not begin or end with a space'],
    ['Order  Placed', 'two spaces in a row'],
    ['order.\u200Bplaced', 'invisible character U+200B after "order."'],
    ['\uFEFForder.placed', 'invisible character U+FEFF at its start'],
    ['Order\u00A0Placed', 'U+00A0'],
    ['order.placed\n', 'U+000A'],
    ['order.pla\u00ADced', 'U+00AD'],
    ['order.placed\u200D', 'U+200D'],
  ])('refuses %j, and names the cause', (name, cause) => {
    expect(() => give(name)).toThrow(
      expect.objectContaining({ code: 'INVALID_SETTING', message: expect.stringContaining(cause) }),
    )
  })

  it.each(['order.placed', 'Order Placed', 'Order Placed v1.2', 'größe.geändert', 'ثبت\u200Cنام', '❤\uFE0F\u200D🔥'])(
    'accepts %j',
    (name) => expect(() => give(name)).not.toThrow(),
  )
})

it("`addConsumer` names the cause for a declared consumer's `type`", () => {
  const props = { handler: someFunction(outbox.table.stack), consumer: shop, type: 'other, more' }
  expect(() => outbox.addConsumer('Shop', props)).toThrow('Outbox/Shop: type must not contain a comma')
})
