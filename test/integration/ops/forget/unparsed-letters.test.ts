import { describe, expect, it } from 'vitest'
import { WHAT_STAYS } from '../../../../src/ops/forget/what-stays.ts'
import { forget, listDeadLetters, redrive } from '../../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'

const SCAN = { ...ANN, onEstimate: () => true }
const UNDELIVERED = { ...SCAN, undelivered: true }
const ERASED = { id: 'csv/1' }

const decode = (line: string) => ({ id: line.split(';')[0] ?? '', source: 'csv', type: 'order.placed', data: line })
const brokenDecode = (): never => {
  throw new Error('broken')
}

async function unparsedIds({ direct }: WiredShop): Promise<string[]> {
  const { items } = await listDeadLetters(direct)
  return items.filter(({ handler }) => handler === 'c/-').map(({ id }) => id)
}

async function redriveAndRun(shop: WiredShop, id: string): Promise<void> {
  await redrive(shop.direct, { ...ANN, select: { ids: [id] } })
  await shop.run(5 * MINUTE)
}

/** The foreign events 1 and 2 die in their handler. Then `decode` breaks, and the event `redriven` is redriven. */
async function openBrokenShop(redriven: string, fifo = true) {
  const shop = openWiredShop({ decode, fifo })
  shop.send('1;secret')
  shop.send('2;other')
  await shop.run()
  shop.deploy({ decode: brokenDecode })
  await redriveAndRun(shop, redriven)
  const [newId = ''] = await unparsedIds(shop)
  return { shop, newId }
}

describe('`forget` of an event whose message could not be parsed', () => {
  it.each([true, false])('reports the new id of its redrive until that is forgotten (FIFO: %s)', async (fifo) => {
    const { shop, newId } = await openBrokenShop('csv/1', fifo)

    await forget(shop.system, ERASED, UNDELIVERED)
    await shop.run(5 * MINUTE)
    expect((await forget(shop.system, ERASED, UNDELIVERED)).remains).toEqual([
      { where: 'ledger', name: 'ledger-c', id: newId, text: expect.stringContaining('Forget it by the new id') },
    ])
    expect(await unparsedIds(shop)).toEqual([newId])

    expect(await forget(shop.system, { id: newId }, SCAN)).toEqual({
      row: 'not-found',
      entries: 1,
      messages: 1,
      notes: [WHAT_STAYS],
    })
    expect(await forget(shop.system, ERASED, SCAN)).not.toHaveProperty('remains')
    expect(shop.search('secret')).toEqual([])
  })

  it('reports the latest id after a second redrive', async () => {
    const { shop, newId } = await openBrokenShop('csv/1')
    await redriveAndRun(shop, newId)
    const [latest] = await unparsedIds(shop)

    expect(latest).not.toBe(newId)
    expect((await forget(shop.system, ERASED, UNDELIVERED)).remains).toContainEqual(
      expect.objectContaining({ id: latest }),
    )
  })

  it('reports an event of the outbox that `decodeFirst` has rejected', async () => {
    const shop = openWiredShop({ decode: brokenDecode, decodeFirst: true })
    const [id] = await shop.order(['a'])
    const [newId] = await unparsedIds(shop)
    await shop.order(['b'])
    shop.skip(5 * MINUTE)

    expect((await forget(shop.system, { id }, SCAN)).remains?.map((one) => one.id)).toEqual([newId])
  })

  it('reports it although a later redrive was handled', async () => {
    const { shop, newId } = await openBrokenShop('csv/1')
    shop.fix()
    shop.deploy()
    await redriveAndRun(shop, 'csv/1')
    expect(shop.done).toHaveLength(1)

    expect((await forget(shop.system, ERASED, SCAN)).remains?.map(({ id }) => id)).toEqual([newId])
  })

  it('reports it although another event of the group was handled in its first round', async () => {
    const shop = openWiredShop()
    shop.fix()
    await shop.order(['a'], 'ann')
    shop.deploy({ decode: brokenDecode, decodeFirst: true })
    await shop.order(['b'], 'ann')
    shop.skip(5 * MINUTE)

    const { remains } = await forget(shop.system, { source: 'shop', group: 'ann' }, SCAN)
    expect(remains).toMatchObject([{ id: (await unparsedIds(shop))[0] }])
  })

  it('finds the dead letter by its copy if the ledger lacks its GSI', async () => {
    const { shop, newId } = await openBrokenShop('csv/1')
    shop.operator.always(asks('Query', '"IndexName":"open"'), () =>
      Promise.reject(awsError('ValidationException', { message: 'The table does not have the specified index' })),
    )

    expect((await forget(shop.system, ERASED, UNDELIVERED)).remains).toContainEqual(
      expect.objectContaining({ id: newId }),
    )
  })

  it('finds the dead letter in the ledger after its copy has expired', async () => {
    const { shop, newId } = await openBrokenShop('csv/1')
    shop.skip(15 * DAY)
    expect(shop.deadLetters.receive(1)).toEqual([])

    const { remains = [] } = await forget(shop.system, ERASED, UNDELIVERED)
    expect(remains.map(({ id }) => id)).toContain(newId)
  })

  it('fails if the ledger cannot be read, instead of reporting a complete erasure', async () => {
    const { shop, newId } = await openBrokenShop('csv/1')
    shop.operator.always(asks('Query', newId), refused())

    await expect(forget(shop.system, ERASED, UNDELIVERED)).rejects.toMatchObject({ name: 'InternalServerError' })
  })
})

it('the listed dead letters lead to a message that only another consumer could not parse', async () => {
  const shop = openWiredShop({ consumers: ['c', 'd'], each: { d: { decode: brokenDecode, decodeFirst: true } } })
  shop.fix()
  const [id] = await shop.order(['a'])
  shop.skip(5 * MINUTE)

  expect(await forget(shop.system, { id }, ANN)).not.toHaveProperty('remains')
  expect(shop.inTables('secret')).toEqual(['ledger-d'])

  const { items } = await listDeadLetters(shop.direct, { data: true })
  expect(items).toMatchObject([{ handler: 'd/-', body: expect.stringContaining('secret') }])
  for (const item of items) await forget(shop.system, { id: item.id }, SCAN)
  expect(shop.search('secret')).toEqual([])
})

it('`forget` does not read the stored messages of the dead letters of handlers', async () => {
  const { shop } = await openBrokenShop('csv/1')

  await forget(shop.system, ERASED, UNDELIVERED)
  expect(shop.operator.requests.filter(asks('Query', 'csv/2'))).toEqual([])
})

describe('`forget` ignores an unparsable dead letter', () => {
  it('of another event', async () => {
    const { shop } = await openBrokenShop('csv/2')

    expect(await forget(shop.system, ERASED, UNDELIVERED)).not.toHaveProperty('remains')
    expect(shop.search('secret')).toEqual([])
  })

  it('whose stored message is damaged', async () => {
    const { shop, newId } = await openBrokenShop('csv/2')
    const part = shop.rows.items().find(({ pk, data }) => pk?.S === newId && data !== undefined)
    expect(part).toBeDefined()
    shop.rows.put({ ...part, data: { B: Buffer.from('damaged') } } as never)

    expect(await forget(shop.system, ERASED, UNDELIVERED)).not.toHaveProperty('remains')
  })

  it('without reading it, if the event was handled in its first round', async () => {
    const { shop, newId } = await openBrokenShop('csv/2')
    shop.fix()
    const [id] = await shop.order(['a'])

    expect(await forget(shop.system, { id }, SCAN)).not.toHaveProperty('remains')
    expect(shop.operator.requests.filter(asks('Query', newId))).toEqual([])
  })
})
