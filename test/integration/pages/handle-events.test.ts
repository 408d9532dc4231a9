import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { expect, it } from 'vitest'
import { createConsumer, createLedger, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openPage } from './open-page.ts'

const PAGE = 'docs/guides/handle-events.md'

it('the sample handler commits a shipment and a follow-up event', async () => {
  const { aws, open, read } = await openPage(PAGE, { shipments: ['orderId'] })
  const queue = await aws.createQueue('shop')
  await aws.startRelay({
    routes: [
      { type: 'order.placed', to: createSqsPublisher({ client: aws.sqs, queueUrl: queue.url }) },
      { type: 'shipment.created', to: [] },
    ],
  })
  aws.startConsumer({ queue, consumer: (await open('shipping.ts')).handler })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: { orderId: 'o-1' } }] })
  await aws.idle()
  expect(await read('shipments')).toEqual([{ orderId: 'o-1' }])
  expect((await read(aws.outboxTable)).map(({ type }) => type).toSorted()).toEqual(['order.placed', 'shipment.created'])
})

it("`ctx.commit` marshals a class instance with the options of the ledger's document client", async () => {
  const { aws, read } = await openPage(PAGE, { shipments: ['orderId'] })
  const marshallOptions = { convertClassInstanceToMap: true }
  const documentClient = DynamoDBDocumentClient.from(aws.dynamo, { marshallOptions })
  class Parcel {
    readonly grams = 200
  }
  const ship = on('order.placed', 'ship', (_, ctx) =>
    ctx.commit([{ Put: { TableName: 'shipments', Item: { orderId: 'o-1', parcel: new Parcel() } } }]),
  )
  await aws.deliverTo(createConsumer({ name: 'shipping', handlers: [ship], ledger: createLedger({ documentClient }) }))
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await aws.idle()
  expect(await read('shipments')).toEqual([{ orderId: 'o-1', parcel: { grams: 200 } }])
})

it('a handler runs although an earlier handler of its event has thrown', async () => {
  const shop = openWiredShop({ names: ['fraud', 'pay'], handler: { maxAttempts: 8 } })
  shop.failOnly('fraud 1')
  await shop.order([1])
  expect(shop.done).toEqual(['pay 1'])
})

it('concurrent withdrawals neither overdraw a wallet nor create one, and each gets a result', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { wallets: ['walletId'] })
  const { withdraw } = await open('withdraw.ts')
  await put('wallets', { walletId: 'w', balance: 75 })
  const wallets = [...Array(10).fill('w'), 'typo']
  await Promise.all(wallets.map((walletId) => aws.runHandler(withdraw, { data: { walletId, cents: 10 } })))
  expect(await read('wallets')).toEqual([{ walletId: 'w', balance: 5, version: 7 }])
  expect((await aws.events()).map(({ type }) => type).toSorted()).toEqual([
    ...Array(7).fill('withdrawal.approved'),
    ...Array(4).fill('withdrawal.declined'),
  ])
})
