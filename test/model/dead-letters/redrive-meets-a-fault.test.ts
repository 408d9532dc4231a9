import { describe, expect, it } from 'vitest'
import type { Decode } from '../../../src/consumer/message.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { redrive } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

type HandlerOptions = NonNullable<Parameters<typeof on>[3]>

describe('a dead letter of another producer', () => {
  const working: Decode = (key) => ({ id: key, key, source: 'old', type: 'order.placed', data: null })
  const throwing: Decode = () => {
    throw new Error('a bad deployment')
  }

  async function redriveWith(shop: WiredShop, decode: Decode): Promise<void> {
    shop.deploy({ decode })
    await redrive(shop.system, { ...ANN, select: { all: true } })
    await shop.run(HOUR)
  }

  async function openDead(bodies: readonly string[], options: Parameters<typeof openWiredShop>[0] = {}) {
    const shop = openWiredShop({ decode: working, ...options })
    for (const body of bodies) shop.send(body, 'g')
    await shop.run()
    shop.fix()
    return shop
  }

  it('is handled once by a redrive', async () => {
    const shop = await openDead(['a'])
    await redriveWith(shop, working)
    expect(shop.done).toEqual(['pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it.each([
    ['throws', throwing, 1],
    ['throws for two redrives', throwing, 2],
    ['does not recognize it', () => undefined, 1],
    ['gives it another id and type', () => ({ id: 'x', source: 'old', type: 'unknown', data: null }), 1],
  ])('stays listed while `decode` %s, and is handled once after the fix', async (_, broken, redrives) => {
    const shop = await openDead(['a'])
    for (let n = 0; n < redrives; n++) await redriveWith(shop, broken)
    expect(await shop.listed()).not.toEqual([])

    await redriveWith(shop, working)
    expect(shop.done).toEqual(['pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it('is sent, with a warning, if the declared handler lacks the type that `decode` gave it', async () => {
    const shop = await openDead(['a'])
    await redriveWith(shop, () => ({ id: 'x', source: 'old', type: 'unknown', data: null }))
    shop.deploy({ decode: working })
    const declaring = (name: string) => ({
      ...shop.system,
      consumers: shop.system.consumers.map((one) => ({
        ...one,
        handlers: [name],
        takes: { [name]: ['order.placed'] },
      })),
    })

    expect(await redrive(declaring('c/other'), { ...ANN, select: { all: true } })).toMatchObject({ done: 0, kept: 1 })
    expect(await redrive(declaring('c/pay'), { ...ANN, select: { all: true } })).toMatchObject({
      done: 1,
      warnings: [expect.stringContaining('c/pay does not take unknown')],
    })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay a'])
  })

  it('stays listed if only the copy in the DLQ is redriven after the fix', async () => {
    const shop = await openDead(['a'])
    await redriveWith(shop, throwing)
    shop.deploy()
    expect(shop.moveCopies()).toBe(1)
    await shop.run(HOUR)
    expect(await shop.listed()).toEqual(['a dead'])

    await redriveWith(shop, working)
    expect(shop.done).toEqual(['pay a'])
  })

  describe('whose id is its SQS message id', () => {
    const byMessageId: Decode = (key, { messageId: id }) => ({
      id,
      key,
      source: 'old',
      type: 'order.placed',
      data: null,
    })

    it('is handled once after `decode` has thrown for a redrive', async () => {
      const shop = await openDead(['a'], { decode: byMessageId })
      await redriveWith(shop, throwing)
      await redriveWith(shop, byMessageId)
      expect(shop.done).toEqual(['pay a'])
      expect(await shop.listed()).toEqual([])
    })

    it.each([
      ['no request', undefined],
      ['the read of its stored message', asks('BatchGetItem', '! letter c/pay 0')],
      ['the write that closes its row', asks('TransactWriteItems', '"moved"')],
    ])('runs once if that redrive came from the AWS console, and %s fails', async (_, failing) => {
      const shop = await openDead(['a'], { decode: byMessageId })
      if (failing) shop.consumer.once(failing, refused('AccessDeniedException'))
      shop.deploy({ decode: throwing })
      shop.moveCopies()
      await shop.run(HOUR)
      expect(await shop.listed()).toHaveLength(1)

      await redriveWith(shop, byMessageId)
      expect(shop.done).toEqual(['pay a'])
      expect(await shop.listed()).toEqual([])
    })
  })

  it('stays listed under its handler while `decode` throws, also if the ledger has not stored its message', async () => {
    const shop = await openDead([])
    shop.deploy({ withoutLetters: true })
    shop.failOnly('pay a')
    shop.send('a', 'g')
    await shop.run()

    shop.deploy({ decode: throwing })
    shop.moveCopies()
    await shop.run(HOUR)
    expect(shop.rows.items().find(({ sk }) => sk?.S === 'c/pay')?.['status']).toEqual({ S: 'dead' })
  })

  it('is listed once at each step if it had no handler, and `decode` throws in between', async () => {
    const unknown: Decode = (key) => ({ id: key, key, source: 'old', type: 'unknown', data: null })
    const shop = await openDead(['a'], { decode: unknown })
    await shop.run(HOUR)
    for (const decode of [throwing, unknown]) {
      await redriveWith(shop, decode)
      expect(await shop.listed()).toHaveLength(1)
    }

    await redriveWith(shop, working)
    expect(shop.done).toEqual(['pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it('keeps its place in a held group while `decode` throws', async () => {
    const shop = await openDead(['a', 'b'], { handler: { onDeadLetter: 'hold' } })
    await redriveWith(shop, throwing)
    await redriveWith(shop, working)
    expect(shop.done).toEqual(['pay a', 'pay b'])
    expect(await shop.listed()).toEqual([])
  })

  it('is listed only once if it could never be parsed, however often it is redriven', async () => {
    const shop = await openDead(['a'], { decode: throwing })
    await redriveWith(shop, throwing)
    await redriveWith(shop, throwing)
    expect(await shop.listed()).toHaveLength(1)

    await redriveWith(shop, working)
    expect(shop.done).toEqual(['pay a'])
    expect(await shop.listed()).toEqual([])
  })
})

describe("a parked event that crashes, if two types share a name and `'hold'`,", () => {
  /** Redrives the dead letter `first`. The event `parked` behind it then crashes `crashes` times. */
  async function crashBehindRedrive(first: HandlerOptions, parked: HandlerOptions, crashes: number) {
    const runs = { first: 0, parked: 0 }
    let isRedriven = false
    const handlers = [
      on(
        'first',
        'pay',
        () => {
          runs.first++
          if (!isRedriven) throw new Error('refused')
        },
        { ...first, onDeadLetter: 'hold' },
      ),
      on('parked', 'pay', () => (++runs.parked <= crashes ? shop.crash() : undefined), {
        ...parked,
        onDeadLetter: 'hold',
      }),
    ]
    const shop: WiredShop = openWiredShop({ handlers })
    const id = await shop.write({ type: 'first', key: '1', group: 'g' })
    await shop.write({ type: 'parked', key: '2', group: 'g' })
    await shop.run(3 * DAY)
    expect(runs.parked).toBe(0)

    isRedriven = true
    await redrive(shop.system, { ...ANN, select: { ids: [id] } })
    return { shop, runs }
  }

  it.each([
    [3, 8],
    [8, 8],
    [8, 3],
  ])('dies after its own attempts, if the redriven type has %i and its own has %i', async (first, own) => {
    const { shop, runs } = await crashBehindRedrive({ maxAttempts: first }, { maxAttempts: own }, 100)
    await shop.run(HOUR)
    // The first crash uses up no attempt.
    expect(runs.parked).toBe(own + 1)
    expect(await shop.listed()).toEqual(['2 dead'])
  })

  it("is handled if its crashes end after the redriven type's last attempt", async () => {
    const { shop, runs } = await crashBehindRedrive({ maxAttempts: 3 }, { maxAttempts: 8 }, 6)
    await shop.run(HOUR)
    expect(runs.parked).toBe(7)
    expect(await shop.listed()).toEqual([])
  })

  it("is retried after its own backoff, and not after the redriven type's", async () => {
    const daily = { maxAttempts: 2, backoff: { firstSeconds: 86_400, capSeconds: 86_400 } }
    const { shop, runs } = await crashBehindRedrive(daily, {}, 2)
    await shop.run(10 * MINUTE)
    expect(runs.parked).toBe(3)
    expect(await shop.listed()).toEqual([])
  })
})
