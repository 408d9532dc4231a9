import { describe, expect, it } from 'vitest'
import { type Handler, on, permanentError } from '../../../src/consumer/index.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import type { SearchedEvent } from '../../../src/ops/replay/search-events.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { FEW_SEEDS, untilSent } from './harness/incidents.ts'
import { openShop } from './harness/shop.ts'

/* The repairs of a bad release in which handlers or events need different steps. */

type Consumers = Readonly<Record<string, { readonly handlers: readonly Handler[] }>>
type Amount = { readonly order: string; readonly cents: number; readonly wrongCents?: number }

function openIncident(seed: number, consumers: Consumers) {
  const shop = openShop(seed, () => ({ consumers: { shipping: undefined, ...consumers } }))
  shop.traffic.isOn = false
  const outbox = () => shop.outboxFor(shop.simulator.spawn('writer'))
  const confirm = async (line: string): Promise<string> => {
    await shop.type(line)
    return (await shop.type(`${line} --yes`)).words
  }
  return {
    shop,
    /** Types the dry run, and repeats it with `--yes`. */
    confirm,
    transact: (events: readonly NewEvent[], cancels: readonly { source: string; key: string }[] = []) =>
      shop.perform(() => outbox().transact({ events, cancels })),
    search: async (types: string): Promise<readonly SearchedEvent[]> =>
      (await shop.json(`search --source shop --type ${types} --data --scan`)).events,
    pause: async (...handlers: readonly string[]): Promise<void> => {
      for (const handler of handlers) await shop.type(`pause ${handler} --reason "bad release" --yes`)
      await shop.pass(MINUTE)
    },
    resume: async (...handlers: readonly string[]): Promise<void> => {
      for (const handler of handlers) await shop.type(`resume ${handler} --yes`)
    },
  }
}

const idsOf = (events: readonly SearchedEvent[]): string => events.map(({ id }) => id).join(' ')
const amountOf = ({ body = '' }: SearchedEvent): Amount => JSON.parse(body).data
const handlersWith = ({ handlers }: SearchedEvent, ...states: readonly string[]): readonly string[] =>
  handlers.filter(({ state }) => states.includes(state)).map(({ name }) => name)

describe.each(FEW_SEEDS)('seed %i', (seed) => {
  describe('a group has two wrong payments, and a refund of each', () => {
    type Mistake = 'leaves the refunds queued' | 'brings all back at once'

    /** Each refund needs its payment's charge. `books/revenue` has run the wrong events, and nothing is charged yet. */
    async function correct(mistake?: Mistake) {
      const moved: string[] = []
      const charged = new Set<string>()
      let revenue = 0
      const consumersFor = (...types: readonly string[]): Consumers => {
        const charge = on(['order.refunded', ...types], 'send-invoice', ({ type, data }) => {
          const { order, cents } = data as Amount
          if (type === 'order.refunded' && !charged.has(order)) throw permanentError('nothing to refund')
          charged.add(order)
          moved.push(`${order} ${type === 'order.refunded' ? -cents : cents}`)
        })
        const add = on(['order.refunded', ...types], 'revenue', ({ type, data }) => {
          const { cents, wrongCents = 0 } = data as Amount
          revenue += type === 'order.refunded' ? -cents : cents - wrongCents
        })
        return { shop: { handlers: [charge] }, books: { handlers: [add] } }
      }
      const { shop, confirm, transact, search, pause, resume } = openIncident(seed, consumersFor('order.paid'))
      const page = await shop.read('operate/repair-wrong-data.md#if-a-later-event-needs-the-correction')
      shop.enlargeTables()
      const inGroup = (type: string, data: Amount): NewEvent => ({ source: 'shop', group: 'ann', type, data })
      await transact([inGroup('order.paid', { order: 'early', cents: 5 })])
      await untilSent(shop)
      await pause('shop/send-invoice')
      await transact([
        inGroup('order.paid', { order: 'a', cents: 70_000 }),
        inGroup('order.refunded', { order: 'a', cents: 300 }),
        inGroup('order.paid', { order: 'b', cents: 90_000 }),
        inGroup('order.refunded', { order: 'b', cents: 200 }),
      ])
      await untilSent(shop)
      expect(revenue).toBe(159_505)

      const wrong = (await search('order.paid'))
        .filter((event) => amountOf(event).cents > 1000)
        .toSorted((a, b) => Number(a.sequence) - Number(b.sequence))
      await confirm(`discard --unfinished --handler shop/send-invoice --reason "bad release" --scan ${idsOf(wrong)}`)
      await shop.deploy({ consumers: consumersFor('order.paid', 'order.corrected') })
      await shop.pass(3 * MINUTE)

      const isFinished = (event: SearchedEvent): boolean =>
        handlersWith(event, 'handled', 'discarded').includes('shop/send-invoice')
      let later = (await search('order.paid --type order.refunded')).filter((event) => !isFinished(event))
      expect(later).toHaveLength(2)
      if (mistake === 'leaves the refunds queued') later = []
      else
        await confirm(`discard ${idsOf(later)} --unfinished --handler shop/send-invoice --reason "wrong order" --scan`)
      await resume('shop/send-invoice')

      for (const [n, event] of wrong.entries()) {
        const { order, cents } = amountOf(event)
        const correction = inGroup('order.corrected', { order, cents: cents / 100, wrongCents: cents })
        await transact([{ ...correction, key: `corrected/${event.id}` }])
        await untilSent(shop)
        page.says('wait until `show shop corrected/<id>` says')
        expect((await shop.type(`show shop corrected/${event.id}`, 'any')).words).toMatch(/\brelayed\b/)

        const next = mistake === 'brings all back at once' ? undefined : wrong[n + 1]
        const due = later.filter(({ sequence }) => next === undefined || Number(sequence) < Number(next.sequence))
        later = later.filter((one) => !due.includes(one))
        if (due.length > 0) await confirm(`replay ${idsOf(due)} --handler shop/send-invoice --force --with-discarded`)
      }
      const audit = await shop.finish()
      return { moved, revenue, audit }
    }

    it('each refund runs after its correction if corrections and replays alternate', async () => {
      const moved = ['early 5', 'a 700', 'a -300', 'b 900', 'b -200']
      expect(await correct()).toEqual({ moved, revenue: 1105, audit: {} })
    })

    it.each([
      [
        'control: a refund that stays in the queue fails, and holds back the corrections',
        'leaves the refunds queued',
        [],
      ],
      [
        'control: the second refund fails, and holds back its correction, if both are replayed at once',
        'brings all back at once',
        ['a 700', 'a -300'],
      ],
    ] as const)('%s', async (_, mistake, moved) => {
      expect((await correct(mistake)).moved).toEqual(['early 5', ...moved])
    })
  })

  describe.each(['is corrected', 'was swallowed'])(
    'a charge %s, and another handler waits with its refund',
    (fault) => {
      it.each([
        ['both run if the waiting handler sets the refund aside', { named: 'shop/refund', moved: [700, -300] }],
        ['control: neither runs if the commands name the handler of the charge', { named: 'shop/charge', moved: [] }],
      ])('%s', async (_, expected) => {
        const moved: number[] = []
        let isBad = true
        const charge = on(['order.paid', 'order.corrected'], 'charge', ({ data }) => {
          if (!isBad) moved.push(Number(data))
        })
        const refund = on(
          'order.refunded',
          'refund',
          ({ data }) => {
            if (moved.length === 0) throw new Error('nothing to refund')
            moved.push(-Number(data))
          },
          { maxAttempts: 100 },
        )
        const { shop, confirm, transact, search, pause, resume } = openIncident(seed, {
          shop: { handlers: [charge, refund] },
        })
        const inGroup = (type: string, data: number): NewEvent => ({ source: 'shop', group: 'ann', type, data })
        await transact([inGroup('order.paid', 700), inGroup('order.refunded', 300)])
        await shop.pass(5 * MINUTE)
        await pause('shop/refund')
        isBad = false

        const later = `${idsOf(await search('order.refunded'))} --handler ${expected.named}`
        await shop.type(`discard ${later} --unfinished --reason "wrong order" --scan --yes`, 'any')
        if (fault === 'is corrected') {
          await resume('shop/refund')
          await transact([inGroup('order.corrected', 700)])
          await shop.pass(5 * MINUTE)
        } else await confirm(`replay ${idsOf(await search('order.paid'))} --handler shop/charge --with-events --force`)
        await shop.type(`replay ${later} --with-discarded --force --yes`, 'any')
        if (fault === 'was swallowed') await resume('shop/refund')
        await shop.pass(HOUR)

        expect(moved).toEqual(expected.moved)
      })
    },
  )

  it.each([
    ['a scheduled event with wrong data is replaced, and runs when it is due', { keepsDue: true, early: [] }],
    ['control: its replacement runs immediately without the old `deliverAt`', { keepsDue: false, early: [700] }],
  ])('%s', async (_, { keepsDue, early }) => {
    const charged: unknown[] = []
    const charge = on('invoice.due', 'charge', ({ data }) => void charged.push(data))
    const { shop, confirm, transact, search, pause, resume } = openIncident(seed, { shop: { handlers: [charge] } })
    const invoice = { source: 'shop', type: 'invoice.due' }
    await transact([{ ...invoice, key: 'due/a', data: 70_000, deliverAt: shop.now() + HOUR }])
    await pause('shop/charge')

    const scheduled = (await search('invoice.due')).filter(({ state }) => state === 'scheduled')
    await confirm(`discard --related --reason "wrong time" --scan ${idsOf(scheduled)}`)
    for (const { key = '', due = 0 } of scheduled) {
      const deliverAt = keepsDue ? due : shop.now()
      await transact([{ ...invoice, timer: key, data: 700, deliverAt }], [{ source: 'shop', key }])
    }
    await resume('shop/charge')
    await shop.pass(HOUR / 2)
    expect(charged).toEqual(early)

    await shop.pass(HOUR)
    expect(await shop.finish()).toEqual({})
    expect(charged).toEqual([700])
  })

  it.each([
    ['the script corrects a wrong follow-up event whose cause is right', { sees: ['invoice.due'], revenue: 700 }],
    ["control: it stays wrong if the script corrects only the producer's events", { sees: [], revenue: 70_000 }],
  ])('%s', async (_, expected) => {
    let revenue = 0
    const due: NewEvent = { source: 'shop', group: 'ann', type: 'invoice.due', data: { order: 'a', cents: 70_000 } }
    const bill = on('order.paid', 'bill', (_, { commit }) => commit([], { events: [due] }), { emits: ['invoice.due'] })
    const add = on(['invoice.due', 'invoice.corrected'], 'revenue', ({ data }) => {
      const { cents, wrongCents = 0 } = data as Amount
      revenue += cents - wrongCents
    })
    const { shop, transact, search } = openIncident(seed, { shop: { handlers: [bill] }, books: { handlers: [add] } })
    await transact([{ source: 'shop', group: 'ann', type: 'order.paid', data: { order: 'a', cents: 700 } }])
    await shop.pass(5 * MINUTE)

    const found = await search(['order.paid', ...expected.sees].join(' --type '))
    const wrong = found.filter((event) => amountOf(event).cents !== 700)
    // The script runs twice.
    for (const event of [...wrong, ...wrong]) {
      const data = { order: 'a', cents: 700, wrongCents: amountOf(event).cents }
      await transact([{ ...due, type: 'invoice.corrected', key: `corrected/${event.id}`, data }])
    }
    expect(await shop.finish()).toEqual({})
    expect(revenue).toBe(expected.revenue)
  })

  describe('one of two handlers has run a timer before the pause', () => {
    const TIMER = { source: 'shop', type: 'order.unpaid', data: { order: 'a' } }
    const MAIL = { source: 'shop', type: 'mail.requested', data: 'a' }

    /** `shop/add-fee` has run the timer, and `mail/remind` has not. Ends when the timer has been discarded. */
    async function discardTimer(
      followUps: (now: number) => readonly NewEvent[] = () => [],
      { isMailSent = false } = {},
    ) {
      const done = { fees: 0, reminders: 0, mails: [] as unknown[] }
      const addFee = on(
        'order.unpaid',
        'add-fee',
        async (_, { commit }) => {
          await commit([], { events: followUps(shop.now()) })
          done.fees += 1
        },
        { emits: ['mail.requested'] },
      )
      const remind = on('order.unpaid', 'remind', () => {
        done.reminders += 1
      })
      const send = on('mail.requested', 'send', ({ data }) => void done.mails.push(data))
      const incident = openIncident(seed, { shop: { handlers: [addFee] }, mail: { handlers: [remind, send] } })
      const { shop, confirm, transact, search, pause, resume } = incident
      await pause('mail/remind', ...(isMailSent ? [] : ['mail/send']))
      await transact([{ ...TIMER, key: 'unpaid/a', deliverAt: shop.now() + 2 * MINUTE }])
      await shop.pass(5 * MINUTE)
      await pause('shop/add-fee')

      const timers = await search('order.unpaid')
      expect(timers.map((timer) => handlersWith(timer, 'handled'))).toEqual([['shop/add-fee']])
      const discarded = await confirm(`discard --related --reason "wrong time" --scan ${idsOf(timers)}`)
      expect(discarded).toContain('1 event was already handled')
      return {
        ...incident,
        done,
        discarded,
        setNewTimer: () =>
          transact(
            [{ ...TIMER, timer: 'unpaid/a', deliverAt: shop.now() + HOUR }],
            [{ source: 'shop', key: 'unpaid/a' }],
          ),
        resumeAll: () => resume('shop/add-fee', 'mail/remind', 'mail/send'),
        bringBack: async (event: SearchedEvent): Promise<void> => {
          for (const handler of handlersWith(event, 'discarded'))
            await confirm(`replay ${event.id} --handler ${handler} --force --with-discarded`)
        },
      }
    }

    it.each([
      ['each has done its work once after the new timer, if the early work is undone', { isUndone: true, fees: 1 }],
      ['control: it has done its work twice if that is not undone', { isUndone: false, fees: 2 }],
    ])('%s', async (_, { isUndone, fees }) => {
      const { shop, done, setNewTimer, resumeAll } = await discardTimer()
      if (isUndone) done.fees -= 1
      await setNewTimer()
      await resumeAll()
      await shop.pass(HOUR / 2)
      expect(done).toEqual({ fees: fees - 1, reminders: 0, mails: [] })

      await shop.pass(HOUR / 2)
      expect(await shop.finish()).toEqual({})
      expect(done).toEqual({ fees, reminders: 1, mails: [] })
    })

    describe.each([
      ['with a key', { key: 'fee/a' }],
      ['without a key', {}],
    ])('and the timer gets no new one, so that its right follow-up event %s', (_, key) => {
      it.each([
        ['runs once if it is replayed', { isReplayed: true, mails: ['a'] }],
        ['control: never runs otherwise', { isReplayed: false, mails: [] }],
      ])('%s', async (_, { isReplayed, mails }) => {
        const { shop, done, discarded, search, resumeAll, bringBack } = await discardTimer(() => [{ ...MAIL, ...key }])
        expect(discarded).toContain('discarded too: 1 mail.requested')
        const followUps = await search('mail.requested')
        expect((await shop.type(`show ${idsOf(followUps)}`, 'any')).words).toContain('wrong time')

        await resumeAll()
        if (isReplayed) for (const event of followUps) await bringBack(event)
        expect(await shop.finish()).toEqual({})
        expect(done).toEqual({ fees: 1, reminders: 0, mails })
      })
    })

    it.each([
      ['the other runs the old timer if that gets no new one, and is replayed', { isReplayed: true, reminders: 1 }],
      ['control: the other never runs without a new timer or a replay', { isReplayed: false, reminders: 0 }],
    ])('%s', async (_, { isReplayed, reminders }) => {
      const { shop, done, search, resumeAll, bringBack } = await discardTimer()
      await resumeAll()
      if (isReplayed) for (const timer of await search('order.unpaid')) await bringBack(timer)
      expect(await shop.finish()).toEqual({})
      expect(done).toEqual({ fees: 1, reminders, mails: [] })
    })

    it.each([
      ['its scheduled follow-up event runs if it is replayed after it has fired', { waits: true, mails: ['a'] }],
      ['control: its scheduled follow-up event never runs if it is replayed earlier', { waits: false, mails: [] }],
    ])('%s', async (_, { waits, mails }) => {
      const { shop, done, search, resumeAll } = await discardTimer((now) => [{ ...MAIL, deliverAt: now + HOUR }])
      const id = idsOf(await search('mail.requested'))
      await resumeAll()
      if (waits) await shop.pass(HOUR)
      expect(/\brelayed\b/.test((await shop.type(`show ${id}`, 'any')).words)).toBe(waits)

      await shop.type(`replay ${id} --handler mail/send --force --with-discarded --yes`, waits ? 0 : 1)
      await shop.pass(HOUR)
      expect(await shop.finish()).toEqual({})
      expect(done.mails).toEqual(mails)
    })

    it.each([
      ['its undone follow-up event with a key runs again if it is replayed', { isReplayed: true, mails: ['a'] }],
      ['control: the new timer skips an undone follow-up event with a key', { isReplayed: false, mails: [] }],
    ])('%s', async (_, { isReplayed, mails }) => {
      const incident = await discardTimer(() => [{ ...MAIL, key: 'fee/a' }], { isMailSent: true })
      const { shop, done, confirm, search, setNewTimer, resumeAll } = incident
      expect(done.mails.splice(0)).toEqual(['a'])
      done.fees -= 1
      const id = idsOf(await search('mail.requested'))
      await setNewTimer()
      await resumeAll()
      await shop.pass(HOUR + MINUTE)

      if (isReplayed) await confirm(`replay ${id} --handler mail/send --force --with-events`)
      expect(await shop.finish()).toEqual({})
      expect(done).toEqual({ fees: 1, reminders: 1, mails })
    })
  })

  describe('the only handler of a timer has run it too early, and has published a fee', () => {
    const PAGE = 'operate/repair-timers.md'
    const TIMER = { source: 'shop', type: 'order.unpaid', timer: 'unpaid/a', data: 'a' }

    async function runEarly(fee: Pick<NewEvent, 'key'>, paused: readonly string[]) {
      const idempotencyKeys: string[] = []
      const events = [{ source: 'shop', type: 'fee.due', data: 'a', ...fee }]
      const addFee = on('order.unpaid', 'add-fee', (_, ctx) => ctx.commit([], { events }), { emits: ['fee.due'] })
      const charge = on('fee.due', 'charge', (_, ctx) => void idempotencyKeys.push(ctx.idempotencyKey))
      const incident = openIncident(seed, { shop: { handlers: [addFee, charge] } })
      const fireTimer = async (): Promise<void> => {
        await incident.transact([{ ...TIMER, deliverAt: incident.shop.now() + MINUTE }])
        await incident.shop.pass(10 * MINUTE)
      }
      await incident.pause(...paused)
      await fireTimer()
      return { ...incident, idempotencyKeys, fireTimer, id: idsOf(await incident.search('fee.due')) }
    }

    it.each([
      ['the fee is charged once if the queued one is discarded', { discards: true, calls: 1 }],
      ['control: it is charged twice otherwise', { discards: false, calls: 2 }],
    ])('%s', async (_, { discards, calls }) => {
      const { shop, confirm, search, resume, idempotencyKeys, fireTimer, id } = await runEarly({}, ['shop/charge'])
      const discard = 'discard <ids> --related --reason "wrong time" --scan'
      const page = await shop.read(`${PAGE}#3-undo-the-timers-that-have-run`)
      page.says(discard)
      expect((await shop.type(`show ${idsOf(await search('order.unpaid'))}`, 'any')).words).toContain(id)

      if (discards) await confirm(discard.replace('<ids>', id))
      await resume('shop/charge')
      await fireTimer()
      expect(await shop.finish()).toEqual({})
      expect(new Set(idempotencyKeys).size).toBe(calls)
    })

    it('the replay of a refunded fee has the idempotency key of its first charge', async () => {
      const { shop, confirm, idempotencyKeys, fireTimer, id } = await runEarly({ key: 'fee/a' }, [])
      await fireTimer()
      const page = await shop.read(`${PAGE}#replay-the-follow-up-events`)
      page.says('Its calls keep their idempotency key')

      await confirm(`replay ${id} --handler shop/charge --force --with-events`)
      expect(await shop.finish()).toEqual({})
      expect(idempotencyKeys).toEqual([expect.any(String), idempotencyKeys[0]])
    })
  })
})
