import { DynamoDBDocument, DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { describe, expect, it, vi } from 'vitest'
import { createConsumer, createLedger, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { nativeClient } from '../../../src/transaction/dynamo-session.ts'
import { MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { asks, createWire, precededBy, unanswered } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'
import { openPage, repeat } from './open-page.ts'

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

const WALLET_TABLES = { wallets: ['walletId'], entries: ['walletId', 'entryId'] } as const
const entry = (entryId: string, cents: number) => ({ walletId: 'w', entryId, cents })

describe('optimistic locking', () => {
  const commits = asks('TransactWriteItems', '"entries"')

  async function openWallet() {
    const page = await openPage(PAGE, WALLET_TABLES)
    const { aws } = page
    const { bookEntry, postEntry } = await page.open('entries.ts')
    const wire = createWire()
    const documentClient = nativeClient(wire.tap(aws.dynamo))
    const outbox = createOutbox({ documentClient })
    const attempts: number[] = []
    await aws.deliverTo(
      createConsumer({
        name: 'wallets',
        handlers: [{ ...bookEntry, backoff: { firstSeconds: 1, capSeconds: 1 } }],
        ignore: ['withdrawal.approved', 'withdrawal.declined', 'entry.booked'],
        ledger: createLedger({ documentClient }),
        outbox,
        around: (_, { attempt }, next) => {
          attempts.push(attempt)
          return next()
        },
      }),
    )
    let entries = 0
    const book = async (amounts: readonly number[], group?: string): Promise<void> => {
      const requests = amounts.map((cents) => entry(`e${++entries}`, cents))
      await outbox.transact({
        events: requests.map((data) => ({ source: 'api', type: 'entry.requested', group, data })),
      })
      await aws.idle({ timeoutMs: 2 * MINUTE })
    }
    return { ...page, wire, outbox, book, postEntry, attempts }
  }

  /** The balances that `entry.booked` has reported, in the order of their group. */
  async function reported(aws: Awaited<ReturnType<typeof openPage>>['aws']): Promise<number[]> {
    const booked = (await aws.events()).filter(({ type }) => type === 'entry.booked')
    return booked.toSorted((a, b) => Number(a.sequence) - Number(b.sequence)).map(({ data }) => Object(data).balance)
  }

  describe.each([2, 10])('with %i writers of one item', (writers) => {
    it.each(['exists', 'is missing', 'loses responses'])('books each entry once if the wallet %s', async (state) => {
      const { aws, put, read, wire, book } = await openWallet()
      const owner = state === 'exists' ? { owner: 'ann' } : undefined
      if (owner) await put('wallets', { walletId: 'w', balance: 0, ...owner })
      // All writers have read the wallet before the first one commits.
      const get = vi.mocked(DynamoDBDocument.prototype.get)
      const readItem = get.getMockImplementation() as (...given: unknown[]) => Promise<never>
      const allHaveRead = Promise.withResolvers<void>()
      let reads = 0
      get.mockImplementation(async function (this: unknown, ...given: [{ TableName: unknown }, ...unknown[]]) {
        const response = await readItem.apply(this, given)
        if (given[0].TableName !== 'wallets') return response
        if (++reads === writers) allHaveRead.resolve()
        await allHaveRead.promise
        return response
      })
      let sent = 0
      if (state === 'loses responses')
        wire.always(commits, (send, request) => (++sent <= 2 || sent % 5 === 0 ? unanswered(send, request) : send()))

      await book(Array(writers).fill(1))

      expect(await read('wallets')).toEqual([{ walletId: 'w', balance: writers, version: writers, ...owner }])
      expect((await read('entries')).map(({ balance }) => balance).sort((a, b) => a - b)).toEqual(upTo(writers))
      expect(await reported(aws)).toEqual(upTo(writers))
    })
  })

  it('loses no race if 50 requests at once have the wallet as their group', async () => {
    const { aws, read, wire, book } = await openWallet()
    await book(Array(50).fill(1), 'w')
    expect(await read('wallets')).toEqual([{ walletId: 'w', balance: 50, version: 50 }])
    expect(await reported(aws)).toEqual(upTo(50))
    expect(wire.requests.filter(commits)).toHaveLength(50)
  })

  it('declines the debits that would overdraw the wallet', async () => {
    const { aws, read, book } = await openWallet()
    await book([35])
    await book(Array(5).fill(-10))
    expect(await read('wallets')).toMatchObject([{ balance: 5 }])
    expect((await read('entries')).filter(({ outcome }) => outcome === 'declined')).toHaveLength(2)
    expect(await reported(aws)).toEqual([35, 25, 15, 5])
  })

  it('does not overwrite a withdrawal that is made after its read', async () => {
    const { aws, open, read, wire, book } = await openWallet()
    const { withdraw } = await open('withdraw.ts')
    await book([100])
    wire.once(
      commits,
      precededBy(() => aws.runHandler(withdraw, { data: { walletId: 'w', cents: 30 } })),
    )
    await book([1])
    expect(await read('wallets')).toMatchObject([{ balance: 71 }])
  })

  it('books the entry in the next attempt after ten lost races', async () => {
    const { put, read, wire, book, attempts } = await openWallet()
    vi.spyOn(Math, 'random').mockReturnValue(0)
    for (const n of upTo(10))
      wire.once(
        commits,
        precededBy(() => put('wallets', { walletId: 'w', balance: n, version: n })),
      )
    await book([100])
    expect(attempts).toMatchObject([1, 2])
    expect(await read('wallets')).toMatchObject([{ balance: 110 }])
  })

  it.each([
    [100, 'booked', 100],
    [-100, 'declined', 0],
  ])('a repeated request of %i cents learns what happened to a lost response', async (cents, outcome, balance) => {
    const { open, read, wire, outbox, postEntry } = await openWallet()
    const { book } = await open('wallet.ts')
    const result = { ...entry('a', cents), outcome, balance }
    // The transaction is applied, and DynamoDB is not heard from again.
    wire.once(commits, async (send) => {
      await send()
      throw awsError('AccessDeniedException')
    })
    await expect(book(entry('a', cents), (change: never) => outbox.transact(change))).rejects.toThrow()

    await postEntry(entry('b', 500))

    expect(await postEntry(entry('a', cents))).toEqual(result)
    expect(await read('wallets')).toMatchObject([{ balance: balance + 500 }])
  })
})

describe('one service for an API and a handler', () => {
  it('books an entry once, whether the API or the handler gets it first, and each handler runs twice', async () => {
    const { aws, open, read } = await openPage(PAGE, WALLET_TABLES, { alwaysRetry: true })
    const { postEntry, bookEntry } = await open('entries.ts')
    const byApi = (id: string) => repeat(() => postEntry(entry(id, 100)))
    const byHandler = (id: string) => repeat(() => aws.runHandler(bookEntry, { data: entry(id, 100) }))

    expect(await byApi('a')).toEqual(Array(3).fill({ ...entry('a', 100), outcome: 'booked', balance: 100 }))
    await byHandler('a')
    for (const call of [byHandler, byApi]) await call('b')
    await Promise.all([byApi('c'), byHandler('c'), byApi('d'), byHandler('e')])

    expect(await read('wallets')).toEqual([{ walletId: 'w', balance: 500, version: 5 }])
    expect(await aws.events()).toHaveLength(5)
    expect(vi.mocked(console.warn).mock.calls).toEqual([])
  })

  it.each([
    [-30, 70],
    [-100, 0],
  ])('books %i cents once if the handler commits between the two reads of the API', async (cents, balance) => {
    const { aws, open, read } = await openPage(PAGE, WALLET_TABLES)
    const { postEntry, bookEntry } = await open('entries.ts')
    await postEntry(entry('a', 100))
    vi.mocked(DynamoDBDocument.prototype.get).mockImplementationOnce(async () => {
      await aws.runHandler(bookEntry, { data: entry('b', cents) })
      return {} // the entry did not exist when it was read
    })

    expect(await postEntry(entry('b', cents))).toEqual({ ...entry('b', cents), outcome: 'booked', balance })
    expect(await read('wallets')).toMatchObject([{ balance }])
  })

  it('rejects an invalid request and a reused id, and stores no other field', async () => {
    const { open, read } = await openPage(PAGE, WALLET_TABLES)
    const { postEntry } = await open('entries.ts')
    await postEntry({ ...entry('a', 100), balance: 9000, isAdmin: true })

    await expect(postEntry(entry('a', 7))).rejects.toThrow('another request')
    for (const cents of [-0.5, '5', Number.NaN])
      await expect(postEntry({ ...entry('b', 0), cents })).rejects.toThrow('cents')

    expect(await read('entries')).toEqual([{ ...entry('a', 100), outcome: 'booked', balance: 100 }])
    expect(await read('wallets')).toMatchObject([{ balance: 100 }])
  })
})
