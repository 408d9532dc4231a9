import { randomBytes } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { WHAT_STAYS } from '../../../../src/ops/forget/what-stays.ts'
import type { RedriveOutcome } from '../../../../src/ops/index.ts'
import {
  discard,
  forget,
  listDeadLetters,
  listRetries,
  readStatus,
  redrive,
  showEvent,
} from '../../../../src/ops/index.ts'
import { consoleRedrive } from '../../../support/dead-letters.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { asks, type Request, refused, unanswered } from '../../../support/faults/wire.ts'
import { unorderedRow } from '../../../support/outbox-rows.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { deadAs } from '../../../support/setups/tables-and-queues.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const ALL = { select: { all: true }, by: 'ann', reason: 'a test' } as const
const only = (...ids: string[]) => ({ ...ALL, select: { ids } })
const NONE = { items: [], groups: [], hidden: 0 }
const paid = (keys: readonly number[]) => keys.map((key) => `pay ${key}`)

describe('redrive', () => {
  it('can resend a dead letter whose first redrive failed in a consumer that runs an older release', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    shop.deploy({ withoutLetters: true })
    await redrive(shop.system, ALL)
    await shop.run()
    shop.deadLetters.purge()
    shop.fix()
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 1 })
    await shop.run()
    expect(shop.done).toEqual(['pay 1'])
    expect(await listDeadLetters(shop.system)).toEqual(NONE)
    const parts = () => shop.rows.items().filter(({ data }) => data !== undefined)
    expect(parts(), 'that consumer leaves the letter').toHaveLength(1)
    await redrive(shop.system, ALL)
    expect(parts()).toEqual([])
  })

  it('can be repeated after a queue purge without running the handler twice', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    await redrive(shop.system, ALL)
    shop.queue.purge()
    shop.fix()
    for (const _ of [1, 2]) {
      expect(await redrive(shop.system, ALL)).toMatchObject({ done: 1 })
      shop.skip(10 * MINUTE)
    }
    await shop.run()
    expect(shop.done).toEqual(['pay 1'])
  })

  it('to a renamed handler keeps the dead letter if the SQS response is lost', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order([1])
    shop.deploy({ names: ['charge'] })
    shop.fix()
    const renamed = { by: 'ann', select: { handler: 'c/pay' }, as: 'c/charge' }
    shop.operator.once(asks('SendMessageBatch'), unanswered)
    await expect(redrive(shop.system, renamed)).rejects.toThrow()
    await shop.run()
    expect((await listDeadLetters(shop.system)).items).toHaveLength(1)
    await redrive(shop.system, renamed)
    await shop.run()
    expect(shop.done).toEqual(['charge 1'])
    expect(await showEvent(shop.system, { id })).toMatchObject({
      handlers: [{ runs: 1 }, { closed: 'moved' }],
      deadLetters: [],
    })
  })

  it('sends a dead letter without a ledger row only when it is selected by id', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order([1])
    shop.rows.delete(id, 'c/pay')
    shop.fix()
    expect((await listDeadLetters(shop.system)).items).toMatchObject([{ id, state: 'unknown' }])
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 0, kept: 1 })
    for (const _ of [1, 2]) expect(await redrive(shop.system, only(id))).toMatchObject({ done: 1 })
    await shop.run()
    expect(shop.done).toEqual(['pay 1'])
    expect(await listDeadLetters(shop.system)).toEqual(NONE)
  })

  it.each([
    ['the body', true],
    ['the SQS message id', false],
  ])('sends a 1 MiB dead letter only once if its event id comes from %s', async (_, fifo) => {
    const shop = openWiredShop({
      fifo,
      decode: (body, { messageId }) => ({
        id: fifo ? body.slice(0, 9) : messageId,
        source: 's3',
        type: 'order.placed',
        key: 'big',
        data: 1,
      }),
    })
    shop.send(randomBytes(786_432).toString('base64'))
    await shop.run()
    expect((await listDeadLetters(shop.system)).items).toMatchObject([{ handler: 'c/pay' }])
    shop.fix()
    expect(await redrive(shop.system, ALL)).toEqual({
      done: 1,
      kept: 0,
      planned: 0,
      left: 0,
      hidden: 0,
      counts: { 'c/pay': { dead: 1 } },
    })
    await redrive(shop.system, ALL)
    await shop.run()
    expect(shop.done).toEqual(['pay big'])
    expect(await listDeadLetters(shop.system)).toEqual(NONE)
  })

  it('skips only the affected group when a stored dead letter is corrupt', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order([1, 2], 'g')
    await shop.order([3])
    shop.rows.put({ ...shop.rows.get(id, '! letter c/pay 0'), data: { B: Buffer.from('damaged') } })
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 1, kept: 2 })
    expect(await discard(shop.system, only(id))).toMatchObject({ done: 1 })
  })

  it('sends at the `perSecond` rate until aborted', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.order(upTo(8), 'São Paulo')
    await shop.order([9], 'Lima')
    const end = new AbortController()
    const onOutcome = ({ key }: RedriveOutcome) => key === '6' && end.abort()
    const start = shop.clock.now()
    const options = { by: 'ann', select: { group: 'São Paulo' }, perSecond: 2, signal: end.signal, onOutcome }
    expect(await redrive(shop.system, options)).toMatchObject({ done: 6, aborted: true })
    expect(shop.queue.receive(10).at(-1)?.sentAt).toBeGreaterThanOrEqual(start + 2000)
    expect(shop.deadLetters.depth().visible).toBe(3)
  })

  it('warns about reordering if a later event of the group may have been handled', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    shop.failOnly('pay 1', 'pay 3')
    await shop.order([1, 2, 3], 'g')
    const warnings = async () => {
      const found: unknown[] = []
      await redrive(shop.system, { ...ALL, dryRun: true, onOutcome: ({ overtaken }) => found.push(overtaken) })
      return found
    }
    expect(await warnings()).toEqual(['yes', undefined])
    const outbox = shop.fake.table(shop.system.outboxTable)
    for (const { pk, sk } of outbox.items()) outbox.delete(pk?.S ?? '', sk?.S)
    expect(await warnings()).toEqual(['unknown', 'unknown'])
  })
})

describe('discard', () => {
  it('stops the retries of a redriven event that has failed again', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 2 } })
    const [id] = await shop.order([1])
    await shop.run(MINUTE)
    await redrive(shop.system, ALL)
    await shop.run()
    expect((await listDeadLetters(shop.system)).items).toMatchObject([{ state: 'retrying' }])
    expect(await discard(shop.system, only(id))).toMatchObject({ done: 1 })
    shop.fix()
    await shop.run(MINUTE)
    expect(shop.done).toEqual([])
    expect(shop.queue.depth().invisible).toEqual(0)
    expect(await showEvent(shop.system, { id })).toMatchObject({ handlers: [{ closed: 'discarded' }], deadLetters: [] })
  })

  it('drops an event that is still being retried only if the `retrying` option is set', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 8 } })
    const [id] = await shop.order([1, 2], 'g')
    expect(await discard(shop.system, only(id))).toMatchObject({ done: 0, missing: [id] })
    expect(await discard(shop.system, { ...only(id), retrying: true })).toMatchObject({ done: 1 })
    shop.fix()
    await shop.run(10 * MINUTE)
    expect(shop.done).toEqual(['pay 2'])
  })

  it('stops an event from running even after a DLQ redrive in the AWS console', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    const ids = await shop.order(upTo(11), 'g')
    expect(await discard(shop.system, only(ids[10] ?? ''))).toMatchObject({ done: 1, leftover: 1 })
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 10 }, hidden: 0, leftover: 1 })
    shop.fix()
    for (const _ of ids) await consoleRedrive(shop.system.sqs, { from: shop.deadLetters.url, to: shop.queue.url })
    await shop.run()
    expect(shop.done).toEqual(paid(upTo(10)))
  })
})

describe('dead letters stored only in the DLQ', () => {
  it('are copied to the ledger by `discard`, and so survive a DLQ purge', async () => {
    const shop = openWiredShop({ withoutLetters: true })
    const [first, second] = await shop.order([1, 2])
    await discard(shop.system, only(first))
    shop.deadLetters.purge()
    shop.skip(60 * DAY)
    expect((await listDeadLetters(shop.system)).items).toMatchObject([{ id: second, state: 'dead' }])
    shop.fix()
    await redrive(shop.system, ALL)
    await shop.run()
    expect(shop.done).toEqual(['pay 2'])
  })

  it('are redriven in group order together with dead letters from the ledger', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.order([1], 'g')
    shop.deadLetters.purge()
    shop.skip(DAY)
    shop.deploy({ withoutLetters: true })
    await shop.order(upTo(13, 2), 'g')
    shop.deploy({ withoutLetters: false })
    await shop.order([14], 'g')
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 12 }, hidden: 2 })
    shop.fix()
    expect(await redrive(shop.system, ALL)).toEqual({
      done: 14,
      kept: 0,
      planned: 0,
      left: 0,
      hidden: 0,
      counts: { 'c/pay': { dead: 14 } },
      warnings: [expect.stringContaining('1 event first failed 1 d ago')],
    })
    await shop.run()
    expect(shop.done).toEqual(paid(upTo(14)))
  })

  it('are counted as `hidden` while another SQS client has them in flight', async () => {
    const shop = openWiredShop({ withoutLetters: true, fifo: false })
    await shop.order([1])
    shop.deadLetters.receive(1)
    expect(await listDeadLetters(shop.system)).toEqual({ ...NONE, hidden: 1 })
  })
})

describe('a group that is blocked by a dead letter', () => {
  const openHeld = async () => {
    const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
    const ids = await shop.order([1, 2, 3], 'g')
    shop.fix()
    return { shop, ids }
  }

  it.each(['discard', 'forget'])(
    'is unblocked by `%s` even after an operator tried to redrive an event behind the dead letter',
    async (command) => {
      const { shop, ids } = await openHeld()
      await redrive(shop.system, only(ids[1]))
      await shop.run()
      expect((await readStatus(shop.system)).holds).toMatchObject([{ id: ids[0], group: 'g', parked: 2 }])
      await (command === 'discard' ? discard(shop.system, ALL) : forget(shop.system, { id: ids[0] }, { by: 'ann' }))
      await shop.run()
      expect(shop.done).toEqual(paid([2, 3]))
      expect(await listDeadLetters(shop.system)).toEqual(NONE)
    },
  )

  it('is unblocked by the command that `status` suggests after an interrupted `discard`', async () => {
    const { shop, ids } = await openHeld()
    shop.operator.once(asks('SendMessageBatch'), refused('TimeoutError'))
    await expect(discard(shop.system, ALL)).rejects.toThrow()
    expect((await readStatus(shop.system)).concerns).toContainEqual(
      expect.objectContaining({ command: `redrive ${ids[1]}` }),
    )
    await redrive(shop.system, only(ids[1]))
    await shop.run()
    expect(shop.done).toEqual(paid([2, 3]))
  })

  it('resumes after a redrive without the events that were discarded while they waited', async () => {
    const { shop, ids } = await openHeld()
    await expect(forget(shop.system, { id: ids[1] }, { by: 'ann' })).rejects.toMatchObject({ code: 'INVALID_USE' })
    await discard(shop.system, only(ids[1]))
    await redrive(shop.system, ALL)
    await shop.run()
    expect(shop.done).toEqual(paid([1, 3]))
  })
})

it('paging through listDeadLetters returns each dead letter once, wherever it is stored', async () => {
  const shop = openWiredShop()
  await shop.order(upTo(5))
  shop.deploy({ withoutLetters: true })
  await shop.order(upTo(8, 6))
  for (const key of upTo(19, 9))
    shop.fake.table(shop.system.outboxTable).put(deadAs(unorderedRow(`${key}`), 'no') as never)
  const keys = []
  for (let after = {}; ;) {
    const { items, next } = await listDeadLetters(shop.system, { limit: 2, ...after })
    keys.push(...items.map(({ key }) => Number(key)))
    if (next === undefined) break
    after = { after: next }
  }
  expect(keys.sort((a, b) => a - b)).toEqual(upTo(19))
  await expect(listDeadLetters(shop.system, { after: 'nonsense' })).rejects.toMatchObject({ code: 'INVALID_SETTING' })
})

it.each([
  ['lacks its GSI', 'ValidationException'],
  ['is limited by IAM to Query, UpdateItem and transactions', 'AccessDeniedException'],
])(
  'the commands find dead letters, and change them unless a read is denied, if the ledger table %s',
  async (_, refusal) => {
    const shop = openWiredShop()
    const [first, second, third] = await shop.order([1, 2, 3, 4])
    const isDenied = ({ action, text }: Request) =>
      refusal.includes('Denied') && text.includes(shop.ledgerTable) && !/Query|UpdateItem|TransactWrite/.test(action)
    const allow = shop.operator.always(
      (request) => request.text.includes('"IndexName":"open"') || isDenied(request),
      () => Promise.reject(awsError(refusal, { message: 'The table does not have the specified index' })),
    )
    const unchecked = [expect.stringContaining('index `open`')]
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 4 }, unchecked })
    expect(await readStatus(shop.system)).toMatchObject({ unchecked })
    expect(await listRetries(shop.system)).toEqual({ items: [], unchecked })
    expect(await showEvent(shop.system, { id: third })).toMatchObject({ row: { key: '3' }, deadLetters: [{}] })
    if (refusal.includes('Denied')) return expect(redrive(shop.system, ALL)).rejects.toThrow('Missing permission')

    expect(await discard(shop.system, only(first))).toMatchObject({ done: 1 })
    expect(await forget(shop.system, { id: second }, { by: 'ann' })).toEqual({
      row: 'forgotten',
      entries: 1,
      messages: 1,
      notes: [WHAT_STAYS],
    })
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 2, unchecked })
    allow()
    shop.fix()
    await shop.run()
    expect(shop.done.sort()).toEqual(paid([3, 4]))
    expect(await listDeadLetters(shop.system)).toEqual(NONE)
  },
)
