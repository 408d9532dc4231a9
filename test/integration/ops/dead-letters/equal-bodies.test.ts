import { describe, expect, it, vi } from 'vitest'
import { discard, discardRelated, forget, listDeadLetters, redrive } from '../../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, followedBy, precededBy, refused } from '../../../support/faults/wire.ts'
import { ANN, entriesRefused, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const ALL = { select: { all: true } } as const
const BODIES = { 'one body': () => 'ping', 'different bodies': (n: number) => `ping ${n}` }
const CLOCKS = { right: 0, 'an hour ahead': HOUR, 'an hour behind': -HOUR }

/** A consumer of foreign messages, whose ids come from SQS. */
const open = (fifo = false, prefix = '') =>
  openWiredShop({
    fifo,
    decode: (data, { messageId }) => ({ id: prefix + messageId, source: 'csv', type: 'order.placed', data }),
  })

function send(shop: WiredShop, count: number, bodyOf: (n: number) => string): void {
  for (let n = 0; n < count; n += 1) shop.send(bodyOf(n))
}

/** Receives the queue's messages without a consumer, until SQS has moved them all to the DLQ. */
function letSqsMove({ queue, deadLetters }: WiredShop): void {
  queue.setAttributes({ RedrivePolicy: JSON.stringify({ deadLetterTargetArn: deadLetters.arn, maxReceiveCount: 1 }) })
  while (queue.depth().visible > 0) queue.receive(10, 0)
  queue.setAttributes({ RedrivePolicy: '' })
}

/** Each receive from the DLQ takes 300 ms, during which `failAgain` runs. It stops doing so, to end a loop. */
function whileReading(shop: WiredShop, failAgain: () => unknown): void {
  let receives = 0
  const meanwhile = async () => {
    shop.skip(150)
    if (receives++ < 30) await failAgain()
    shop.skip(150)
  }
  shop.operator.always(asks('ReceiveMessage'), precededBy(meanwhile))
}

const sentBy = ({ operator }: WiredShop): number =>
  operator.requests.filter(asks('SendMessageBatch')).flatMap(({ input }) => Object(input).Entries).length

const withClockOffset = ({ system, clock }: WiredShop, ms: number) => ({
  ...system,
  clock: { ...clock, now: () => clock.now() + ms },
})

describe.each(Object.entries(BODIES))('messages with %s', (_, bodyOf) => {
  describe.each(Object.entries(CLOCKS))("are redriven once, if the operator's clock is %s", (_, offset) => {
    // With a prefix, the id of a new failure is not that of the sent message, so only its time can tell.
    it.each(['', 'row-'])('and 40 dead letters fail again (prefix of their ids: "%s")', async (prefix) => {
      const shop = open(false, prefix)
      send(shop, 40, bodyOf)
      await shop.run(MINUTE)
      whileReading(shop, shop.run)

      const summary = await redrive(withClockOffset(shop, offset), { ...ANN, ...ALL })
      expect(sentBy(shop)).toBe(40)
      // The read ends after two batches of new failures.
      expect(summary).toMatchObject({ done: 40, left: 20 })
      expect(shop.runs).toHaveLength(80)
      expect(await shop.listed()).toHaveLength(40)
    })

    it.each([
      ['SQS moves them back', letSqsMove],
      ['their handler fails', (shop: WiredShop) => shop.run()],
    ])('and SQS has moved 25 of them, and %s', async (_, failAgain) => {
      for (const fifo of [false, true]) {
        const shop = open(fifo)
        send(shop, 25, bodyOf)
        letSqsMove(shop)
        shop.skip(MINUTE)
        whileReading(shop, () => failAgain(shop))

        expect(await redrive(withClockOffset(shop, offset), { ...ANN, ...ALL })).toMatchObject({ done: 25, left: 25 })
        expect(sentBy(shop)).toBe(25)
        expect(shop.deadLetters.depth().visible).toBe(25)
      }
    })
  })

  describe.each([false, true])('are all taken after SQS has moved them (FIFO: %s)', (fifo) => {
    async function move25(): Promise<WiredShop> {
      const shop = open(fifo)
      send(shop, 5, bodyOf)
      letSqsMove(shop)
      await listDeadLetters(shop.direct)
      shop.skip(MINUTE)
      send(shop, 20, (n) => bodyOf(n + 5))
      letSqsMove(shop)
      shop.skip(MINUTE)
      return shop
    }

    it('by a redrive', async () => {
      const shop = await move25()
      expect(await redrive(shop.system, { ...ANN, ...ALL, dryRun: true })).toMatchObject({ planned: 25, left: 0 })
      expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 25, left: 0 })
      shop.fix()
      await shop.run()
      expect(shop.done).toHaveLength(25)
    })

    it('by a discard', async () => {
      const shop = await move25()
      expect(await discard(shop.system, { ...WHY, ...ALL })).toMatchObject({ done: 25, left: 0 })
      expect(shop.search('ping')).toEqual([])
    })
  })
})

it('redrives and keeps all messages that SQS moves back, if SQS returns `DeadLetterQueueSourceArn` only for `All`', async () => {
  const shop = open()
  send(shop, 25, () => 'ping')
  letSqsMove(shop)
  shop.skip(MINUTE)
  let receives = 0
  shop.operator.always(asks('ReceiveMessage'), async (send, { input }) => {
    const names: string[] = Object(input).MessageSystemAttributeNames ?? []
    Object.assign(input, { MessageSystemAttributeNames: names.filter((name) => name !== 'DeadLetterQueueSourceArn') })
    shop.skip(150)
    if (receives++ < 30) letSqsMove(shop)
    shop.skip(150)
    return send()
  })

  expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 25, left: 25 })
  expect(sentBy(shop)).toBe(25)
  expect(shop.deadLetters.depth().visible).toBe(25)
})

it('takes all equal messages that another program has put into the DLQ, although five were listed earlier', async () => {
  const shop = open()
  const put = (count: number) => {
    for (let n = 0; n < count; n += 1) shop.deadLetters.accept({ MessageBody: 'ping' })
    shop.skip(MINUTE)
  }
  put(5)
  await listDeadLetters(shop.direct)
  shop.skip(MINUTE)
  put(20)
  expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 25, left: 0 })
})

describe('ten moved messages and 15 later ones with the same body, which only the DLQ has,', () => {
  function mix(shop = open()): WiredShop {
    send(shop, 10, () => 'ping')
    letSqsMove(shop)
    shop.skip(MINUTE)
    for (let n = 0; n < 15; n += 1) shop.deadLetters.accept({ MessageBody: 'ping' })
    shop.skip(MINUTE)
    return shop
  }

  it('are all taken by one discard', async () => {
    expect(await discard(mix().system, { ...WHY, ...ALL })).toMatchObject({ done: 25, left: 0 })
  })

  it('are all taken by one redrive, if an earlier batch has shown the time of SQS', async () => {
    const shop = open()
    for (let n = 0; n < 10; n += 1) shop.deadLetters.accept({ MessageBody: 'pong' })
    expect(await redrive(mix(shop).system, { ...ANN, ...ALL })).toMatchObject({ done: 35, left: 0 })
  })

  it('are all taken by two redrives', async () => {
    const { system } = mix()
    expect(await redrive(system, { ...ANN, ...ALL })).toMatchObject({ done: 10, left: 15 })
    expect(await redrive(system, { ...ANN, ...ALL })).toMatchObject({ done: 15, left: 0 })
  })
})

it('sends one more message for each lost response, if SQS moves every message back', async () => {
  const shop = open()
  shop.send('ping')
  letSqsMove(shop)
  whileReading(shop, () => letSqsMove(shop))
  // The first try arrives, and the SDK retries it.
  for (const _ of [1, 2]) shop.operator.once(asks('SendMessageBatch'), (send) => send().then(send))

  expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 3, left: 3 })
  expect(sentBy(shop)).toBe(3)
})

it('does not send a message again that comes back because `decode` now throws', async () => {
  const shop = open()
  shop.send('ping')
  await shop.run(MINUTE)
  shop.deploy({ decode: (body) => JSON.parse(body) })
  whileReading(shop, shop.run)
  expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 1, left: 1 })
  expect(sentBy(shop)).toBe(1)
})

describe.each([false, true])('a dead letter that SQS moves back during its redrive (FIFO: %s)', (fifo) => {
  it.each([
    ['an event', (shop: WiredShop) => shop.write({ key: '1' })],
    ['a message whose id comes from SQS', (shop: WiredShop) => shop.send('ping')],
  ])('stays in the DLQ for the next redrive, if it is %s', async (_, write) => {
    const shop = open(fifo)
    await write(shop)
    await shop.run(MINUTE)
    shop.operator.once(
      asks('SendMessageBatch'),
      followedBy(() => letSqsMove(shop)),
    )
    expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 1, left: 1 })
    expect(sentBy(shop)).toBe(1)
    expect(shop.deadLetters.depth().visible).toBe(1)

    shop.fix()
    expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 1 })
    await shop.run(HOUR)
    expect(shop.done).toHaveLength(1)
    expect(await shop.listed()).toEqual([])
  })
})

describe.each(['', 'row-'])(
  'a redriven message whose id is "%s" and that of SQS, and which SQS moves back,',
  (prefix) => {
    /** The handler runs it once under its new `id`. The message stays in the queue. */
    async function runAgain({ maxAttempts = 5, isFixed = false } = {}) {
      const shop = open(false, prefix)
      shop.send('ping')
      await shop.run(MINUTE)
      await redrive(shop.system, { ...ANN, ...ALL })

      let id = ''
      shop.deploy({ handler: { maxAttempts } })
      shop.handle = ({ event }) => {
        id = prefix === '' ? event.id : `csv/${event.id}`
        if (!isFixed) throw new Error('down')
      }
      const deleting = vi.spyOn(shop.queue, 'delete').mockReturnValueOnce('expired')
      await shop.deliver()
      deleting.mockRestore()
      return { shop, id }
    }

    function moveBack(shop: WiredShop): void {
      shop.skip(HOUR)
      letSqsMove(shop)
      shop.fix()
    }

    async function countHandledAfterRedrive(shop: WiredShop): Promise<number> {
      moveBack(shop)
      expect(shop.deadLetters.depth().visible).toBeGreaterThan(0)
      await redrive(shop.system, { ...ANN, ...ALL })
      await shop.run(HOUR)
      expect(shop.deadLetters.depth().visible).toBe(0)
      return shop.done.length
    }

    it.each([
      ['was being retried', {}],
      ['was already handled', { isFixed: true }],
      ['is also stored as a dead letter', { maxAttempts: 1 }],
    ])('is handled once if it %s', async (_, outcome) => {
      const { shop } = await runAgain(outcome)
      expect(await countHandledAfterRedrive(shop)).toBe(1)
    })

    it('does not run if it was discarded under its new id', async () => {
      const { shop, id } = await runAgain()
      await discardRelated(shop.system, { id }, WHY)
      expect(await countHandledAfterRedrive(shop)).toBe(0)
    })

    it('is deleted by `forget` of its new id', async () => {
      const { shop, id } = await runAgain()
      moveBack(shop)
      await forget(shop.system, { id }, { ...ANN, undelivered: true })
      expect(shop.search('ping')).toEqual([])
    })

    it('stays in the DLQ if the ledger cannot be read under its new id', async () => {
      const { shop, id } = await runAgain()
      moveBack(shop)
      shop.operator.once(asks('Query', id), refused())
      await expect(redrive(shop.system, { ...ANN, ...ALL })).rejects.toThrow()
      expect(await countHandledAfterRedrive(shop)).toBe(1)
    })
  },
)

describe('a redriven unparsable message that SQS moves back after one of two handlers has finished it', () => {
  async function moveBack() {
    const shop = open()
    shop.deploy({
      decode: () => {
        throw new Error('broken')
      },
    })
    shop.send('ping')
    await shop.run(MINUTE)

    let id = ''
    shop.deploy({ names: ['mail', 'pay'], handler: { maxAttempts: 5 } })
    shop.handle = ({ handler, event }) => {
      id = event.id
      if (handler === 'pay') throw new Error('down')
    }
    await redrive(shop.system, { ...ANN, ...ALL })
    await shop.deliver()
    expect(shop.done).toEqual(['mail undefined'])
    shop.skip(HOUR)
    letSqsMove(shop)
    return { shop, id }
  }

  it('reaches the other handler with the next redrive', async () => {
    const { shop } = await moveBack()
    shop.fix()
    expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 1 })
    await shop.run(HOUR)
    expect(shop.done).toContain('pay undefined')
  })

  it('is deleted by `forget` of its new id', async () => {
    const { shop, id } = await moveBack()
    await forget(shop.system, { id }, { ...ANN, undelivered: true })
    expect(shop.search('ping')).toEqual([])
  })
})

it('clears the copy of a redriven message whose id comes from SQS, if it could not be deleted at first', async () => {
  const shop = open()
  shop.send('ping')
  await shop.run(MINUTE)
  shop.operator.once(asks('DeleteMessageBatch'), entriesRefused)
  await redrive(shop.system, { ...ANN, ...ALL })
  expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 0, cleared: 1 })
})

describe('a redriven event that SQS moves back is cleared, and not sent,', () => {
  async function redriveOne() {
    const shop = openWiredShop()
    const select = { ids: await shop.order([1]) }
    await redrive(shop.system, { ...ANN, select })
    return { shop, select }
  }

  it('if it was discarded in the queue', async () => {
    const { shop, select } = await redriveOne()
    await discard(shop.system, { ...WHY, select })
    letSqsMove(shop)
    expect(await redrive(shop.system, { ...ANN, ...ALL })).toMatchObject({ done: 0, cleared: 1 })
  })

  it('if it has since been sent to a renamed handler', async () => {
    const { shop } = await redriveOne()
    letSqsMove(shop)
    shop.deploy({ names: ['charge'] })
    shop.operator.once(asks('DeleteMessageBatch'), entriesRefused)
    const renaming = { ...ANN, select: { handler: 'c/pay' }, as: 'c/charge' }
    await redrive(shop.system, renaming)
    expect(await redrive(shop.system, renaming)).toMatchObject({ done: 0, cleared: 1 })
  })
})
