import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../../src/base/errors.ts'
import { discard, redrive, replay } from '../../../../src/ops/index.ts'
import { DAY, HOUR } from '../../../support/durations.ts'
import { asks, atEachRequest, type Match, precededBy, readsIndex, refused } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const BACK = { ...ANN, select: { handler: 'c/charge' }, as: 'c/pay' }

type Options = NonNullable<Parameters<typeof openWiredShop>[0]>

function open({ handler, ...options }: Options = {}): WiredShop {
  return openWiredShop({ ...options, handler: { maxAttempts: 5, ...handler } })
}

/** Renames `pay` while it retries, lets the events fail under the new name, and rolls back. */
async function renameAndRollBack(shop: WiredShop, { discards = true } = {}): Promise<void> {
  shop.deploy({ names: ['charge'] })
  if (discards)
    expect(await discard(shop.system, { ...WHY, select: { handler: 'c/pay' }, retrying: true })).toMatchObject({
      done: 1,
    })
  shop.handle = () => Promise.reject(permanentError('refused'))
  await shop.run(HOUR)
  shop.deploy()
  shop.fix()
}

/** Has one dead letter of `charge`, whose event `pay` has discarded. */
async function openDiscarded(): Promise<WiredShop> {
  const shop = open()
  await shop.order([1])
  await renameAndRollBack(shop)
  return shop
}

describe.each<[string, Options]>([
  ['a dead letter in the ledger', { handler: CONTINUE }],
  ['a dead letter that is only in the DLQ', { withoutLetters: true, handler: CONTINUE }],
  ['a dead letter that holds its group', {}],
])('`redrive --as` of %s', (_, options) => {
  async function arrange(discards = true): Promise<{ shop: WiredShop; id: string }> {
    const shop = open(options)
    const [id] = await shop.order([1, 2, 3], 'g')
    await renameAndRollBack(shop, { discards })
    return { shop, id }
  }

  it('runs the event if the new name has not discarded it', async () => {
    const { shop } = await arrange(false)
    expect(await redrive(shop.system, BACK)).toMatchObject({ done: 3, left: 0 })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })

  it('leaves it if the new name has discarded the event, warns, and sends the rest of its group', async () => {
    const { shop, id } = await arrange()
    const warnings = expect.arrayContaining([expect.stringMatching(`c/pay has discarded and would drop it: ${id}`)])
    expect(await redrive(shop.system, { ...BACK, dryRun: true })).toMatchObject({ planned: 2, left: 1, warnings })
    expect(await redrive(shop.system, BACK)).toMatchObject({ done: 2, kept: 0, left: 1, warnings })

    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual([options.withoutLetters ? '1 copy' : '1 dead'])
  })

  it('does not call its id missing', async () => {
    const { shop, id } = await arrange()
    const { missing, warnings } = await redrive(shop.system, { ...BACK, select: { ...BACK.select, ids: [id] } })
    expect({ missing, warning: warnings?.[0] }).toEqual({ missing: undefined, warning: expect.stringContaining(id) })
  })

  it('runs each event once if you follow the advice of the dry run, and in order unless the group was held', async () => {
    const { shop, id } = await arrange()
    const { warnings = [] } = await redrive(shop.system, { ...BACK, dryRun: true })
    const isHeld = options.handler === undefined
    expect(warnings.join().includes('A held group cannot be replayed')).toBe(isHeld)
    if (isHeld) await redrive(shop.system, BACK).then(() => shop.run(HOUR))
    await replay(shop.system, { ...ANN, events: [{ id }], handlers: ['c/pay'], withDiscarded: true, force: true })
    await shop.run(HOUR)
    const again = await redrive(shop.system, { ...BACK, outOfOrder: isHeld })
    expect(again).toMatchObject({ done: isHeld ? 1 : 3, left: 0 })

    await shop.run(HOUR)
    expect(shop.done).toEqual(isHeld ? ['pay 2', 'pay 3', 'pay 1'] : ['pay 1', 'pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual([])
  })

  it('lists nothing once you have discarded it', async () => {
    const { shop, id } = await arrange()
    await redrive(shop.system, BACK)
    await discard(shop.system, { ...WHY, select: { handler: 'c/charge', ids: [id] } })

    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual([])
  })
})

it('`redrive --as` leaves a parked event that the new name has discarded', async () => {
  const shop = open({ names: ['pay', 'charge'], handler: { onDeadLetter: 'hold' } })
  shop.handle = () => Promise.reject(permanentError('refused'))
  const [, parked] = await shop.order([1, 2, 3], 'g')
  await discard(shop.system, { ...WHY, select: { handler: 'c/pay', ids: [parked] } })
  shop.fix()

  expect(await redrive(shop.system, BACK)).toMatchObject({ done: 2, warnings: [expect.stringContaining(parked)] })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 1', 'pay 3'])
  expect(await shop.listed()).toEqual(['2 dead'])
})

it('`redrive --as` runs an event whose discard has expired', async () => {
  const shop = open()
  await shop.order([1])
  await renameAndRollBack(shop)
  shop.skip(400 * DAY)

  expect(await redrive(shop.system, BACK)).toMatchObject({ done: 1 })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 1'])
})

it('`redrive --as` runs a message without an id of its own, to which the discard does not apply', async () => {
  const shop = open({ decode: (data, { messageId }) => ({ id: messageId, source: 'csv', type: 'order.placed', data }) })
  shop.send('foreign')
  await shop.run()
  await renameAndRollBack(shop)

  expect(await redrive(shop.system, BACK)).toMatchObject({ done: 1 })
  await shop.run(HOUR)
  expect(shop.done).toHaveLength(1)
})

it('`redrive --as` warns that a replay would repeat the committed pages', async () => {
  const shop = open()
  await shop.order([1])
  shop.deploy({ names: ['charge'] })
  shop.handle = ({ ctx }) => (ctx.cursor ? Promise.reject(permanentError('refused')) : ctx.commit([], { next: 2 }))
  await shop.run(HOUR)
  await redrive(shop.system, { ...ANN, select: { handler: 'c/charge' } })
  await shop.run(HOUR)
  await discard(shop.system, { ...WHY, select: { handler: 'c/pay' }, retrying: true })

  const { warnings } = await redrive(shop.system, BACK)
  expect(warnings?.[0]).toContain('A replay repeats the pages that c/charge has committed.')
})

it('`redrive --as` reaches the rest of a group behind more discarded events than SQS shows at once', async () => {
  const shop = open({ names: ['pay', 'charge'] })
  shop.handle = () => Promise.reject(permanentError('refused'))
  const ids = await shop.order(upTo(13), 'g')
  await discard(shop.system, { ...WHY, select: { handler: 'c/pay', ids: ids.slice(0, 12) } })
  shop.fix()

  for (const dryRun of [true, false])
    expect(await redrive(shop.system, { ...BACK, dryRun })).toMatchObject({ kept: 0, hidden: 0 })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 13'])
})

it('`redrive --as` resolves a dead letter if the new name has handled the event, and discarded only its replay', async () => {
  const shop = open({ names: ['pay', 'charge'], handler: { maxAttempts: 1, ...CONTINUE } })
  shop.failOnly('charge 1')
  const [id] = await shop.order([1], 'g')
  shop.failOnly('pay 1')
  await replay(shop.system, { ...ANN, events: [{ id }], handlers: ['c/pay'] })
  await shop.run()
  await discard(shop.system, { ...WHY, select: { handler: 'c/pay' } })

  expect(await redrive(shop.system, BACK)).toMatchObject({ done: 1, left: 0 })
  await shop.run(HOUR)
  expect({ done: shop.done, listed: await shop.listed() }).toEqual({ done: ['pay 1'], listed: [] })
})

it('`redrive --as` does not lose the dead letter if one of its queries fails', async () => {
  const act = (shop: WiredShop): Promise<unknown> => redrive(shop.system, BACK)
  await atEachRequest(
    openDiscarded,
    (shop) => shop.operator,
    act,
    async (shop, match, where) => {
      shop.operator.once(match, refused('InternalServerError'))
      await act(shop).catch(() => {})
      await shop.run(HOUR)
      expect(await shop.listed(), where).toEqual(['1 dead'])
    },
    (request) => !asks('Query')(request) || readsIndex(request),
  )
})

const readsEvent = (shop: WiredShop): Match =>
  asks('Query', shop.rows.items().find(({ sk }) => sk?.S === 'c/pay')?.['pk']?.S ?? '')

it('the dry run of `redrive --as` refuses if it may not read the new name', async () => {
  const shop = await openDiscarded()
  shop.operator.always(readsEvent(shop), refused('AccessDeniedException'))

  await expect(redrive(shop.system, { ...BACK, dryRun: true })).rejects.toThrow('Missing permission: dynamodb:Query')
})

it('`redrive --as` does not warn of a dead letter that is discarded meanwhile', async () => {
  const shop = await openDiscarded()
  const discardOld = (): Promise<unknown> => discard(shop.direct, { ...WHY, select: BACK.select })
  shop.deadLetters.purge()
  shop.operator.once(readsEvent(shop), precededBy(discardOld))

  const { warnings = [] } = await redrive(shop.system, BACK)
  expect(warnings.join()).not.toContain('has discarded')
  expect(await shop.listed()).toEqual([])
})

it('a corrupt stored message does not stop the dry run of `redrive --as`', async () => {
  const shop = await openDiscarded()
  for (const item of shop.rows.items())
    for (const [name, { B }] of Object.entries(item))
      if (B !== undefined) {
        const Item = { ...item, [name]: { B: Buffer.from('corrupt') } } as never
        await shop.direct.dynamo.send(new PutItemCommand({ TableName: shop.ledgerTable, Item }))
      }

  expect(await redrive(shop.system, { ...BACK, dryRun: true })).toMatchObject({ planned: 1 })
})
