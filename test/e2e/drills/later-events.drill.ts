import { describe, expect, it } from 'vitest'
import { type Event, type HandlerOptions, on, permanentError } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Service } from '../../support/setups/system.ts'
import { openDrill } from './drill.ts'
import { readQuoted } from './quoted.ts'

const quoted = await readQuoted('operate/runbook.md#later-events')
const GUEST = 'customer-9'
/** Only such a handler lets later events overtake its dead letter. */
const CONTINUE = { onDeadLetter: 'continue' } as const

/** Opens a drill with the steps of "Later events". Each step reads its dry run, and then adds `--yes`. */
async function openIncident(shop: Service) {
  const drill = await openDrill({ shop })
  const confirm = async (line: string): Promise<string> => {
    const { words } = await drill.type(line)
    await drill.type(`${line} --yes`)
    await drill.run(MINUTE)
    return words
  }
  return {
    ...drill,
    confirm,
    publish: async (type: string, data: unknown, group = GUEST): Promise<string> => {
      const id = await drill.write({ type, data, group })
      await drill.run()
      return id
    },
    show: async (): Promise<string> => (await drill.type(quoted('show'))).words,
    discard: (ids: readonly string[], handler = 'shop/charge') =>
      confirm(quoted('discard', { '<ids>': ids.join(' '), 'shop/charge': handler })),
    redrive: () => confirm(quoted('redrive --source')),
  }
}

/** A provider, and two handlers that call it. `charge` throws while `isBroken` is set. */
function createHotel(refunds: 'in any case' | 'only what was charged', options: HandlerOptions = CONTINUE) {
  /** The cents that the provider has moved, by guest. A refund is negative. */
  const moved: Record<string, number[]> = {}
  const balanceOf = (guest = GUEST): number => (moved[guest] ?? []).reduce((sum, cents) => sum + cents, 0)
  const move = (guest: string, cents: number): void => {
    moved[guest] = [...(moved[guest] ?? []), cents]
  }
  const charge = ({ group = '', data }: Event): void => {
    if (hotel.isBroken) throw permanentError('a bug')
    move(group, Number(data))
  }
  const refund = ({ group = '', data }: Event): void => {
    if (refunds === 'in any case' || balanceOf(group) >= Number(data)) move(group, -Number(data))
  }
  const handlers = [on('booked', 'charge', charge, options), on('canceled', 'refund', refund, CONTINUE)]
  const hotel = { isBroken: true, moved, balanceOf, move, handlers }
  return hotel
}

/** The charge of 100 is a dead letter, the guest has canceled since, and the handler is fixed. */
async function openCanceledBooking(refunds: Parameters<typeof createHotel>[0], refunded = 100) {
  const hotel = createHotel(refunds)
  const incident = await openIncident({ handlers: hotel.handlers })
  const booked = await incident.publish('booked', 100)
  await incident.publish('canceled', refunded)
  hotel.isBroken = false
  return { hotel, incident, booked }
}

describe('the actual result is already right', () => {
  it('a refund that has paid nothing ends at 0 after a discard, and another guest is still charged', async () => {
    const { hotel, incident, booked } = await openCanceledBooking('only what was charged')
    hotel.isBroken = true
    await incident.publish('booked', 70, 'customer-8')
    hotel.isBroken = false
    const first = await incident.read('operate/runbook.md#a-dead-letter-belongs-to-a-group')
    expect((await first('redrive', 0, 'dry')).words).toMatch(
      /! shop\/charge can run after shop\/refund .* group customer-9 of shop\. See "Later events"/,
    )

    expect(await incident.show()).toMatch(new RegExp(`${booked}.* shop/charge dead.* shop/refund handled`))
    expect(hotel.balanceOf()).toBe(0)
    await incident.discard([booked])
    expect(await incident.confirm(quoted('redrive --handler'))).not.toContain('!')
    expect(hotel.moved).toEqual({ 'customer-8': [70] })
    await incident.type('dead-letters')
  })

  it('control: a redrive charges that guest', async () => {
    const { hotel, incident } = await openCanceledBooking('only what was charged')
    await incident.redrive()
    expect(hotel.balanceOf()).toBe(100)
  })
})

describe('running some or all of the events makes the result right', () => {
  it('a refund that has paid out ends at 0 after a redrive', async () => {
    const { hotel, incident, booked } = await openCanceledBooking('in any case')
    expect(await incident.show()).toMatch(new RegExp(`${booked}.* shop/charge dead.* shop/refund handled`))
    expect(hotel.balanceOf()).toBe(-100)
    await incident.redrive()
    expect(hotel.moved).toEqual({ [GUEST]: [-100, 100] })
    await incident.type('dead-letters')
  })

  it('control: a discard of its charge loses the sum', async () => {
    const { hotel, incident, booked } = await openCanceledBooking('in any case')
    await incident.discard([booked])
    expect(hotel.balanceOf()).toBe(-100)
  })

  it('one discard stops a dead and a parked charge, and the wanted one behind them runs', async () => {
    const hotel = createHotel('only what was charged', {})
    const incident = await openIncident({ handlers: hotel.handlers })
    const unwanted = [await incident.publish('booked', 100), await incident.publish('booked', 50)]
    for (const cents of [100, 50]) await incident.publish('canceled', cents)
    await incident.publish('booked', 30)
    hotel.isBroken = false

    expect(await incident.show()).toMatch(/shop\/charge dead.* shop\/charge parked.* shop\/charge parked/)
    await incident.discard(unwanted)
    await incident.redrive()
    expect(hotel.moved).toEqual({ [GUEST]: [30] })
    await incident.type('status')
  })
})

it.each([
  ['is refunded if you make its writes before the discard', true, 0],
  ['control: stays charged if you discard first', false, 100],
])('a held booking whose call has succeeded %s', async (_, writesFirst, balance) => {
  const hotel = createHotel('in any case')
  let isSavedAsPaid = false
  const book = (): never => {
    hotel.move(GUEST, 100)
    throw permanentError('a bug')
  }
  const cancel = (): void => (isSavedAsPaid ? hotel.move(GUEST, -100) : undefined)
  const incident = await openIncident({
    handlers: [on('booked', 'charge', book), on('canceled', 'refund', cancel)],
  })
  const booked = await incident.publish('booked', 100)
  await incident.publish('canceled', 100)

  isSavedAsPaid = writesFirst
  await incident.discard([booked])
  isSavedAsPaid = true
  await incident.redrive()
  expect(hotel.balanceOf()).toBe(balance)
})

it('if the handlers only set values, a replay to all that write the item restores its newest values', async () => {
  const profile = {}
  let isBroken = true
  const update = ({ data }: Event): void => {
    if (isBroken) throw permanentError('a bug')
    Object.assign(profile, data)
  }
  const incident = await openIncident({
    handlers: [on('updated', 'profile', update, CONTINUE), on('moved', 'address', update)],
  })
  await incident.publish('updated', { name: 'Ann', city: 'Oslo' })
  isBroken = false
  await incident.publish('moved', { city: 'Rome' })

  await incident.redrive()
  expect(profile).toEqual({ name: 'Ann', city: 'Oslo' })
  await incident.confirm(`${quoted('replay')} --handler shop/address`)
  expect(profile).toEqual({ name: 'Ann', city: 'Rome' })
  await incident.type('dead-letters')
})

it('if only a fee is missing, a discard and a manual charge end at the fee, and the mail is still sent', async () => {
  const hotel = createHotel('only what was charged')
  const mails: string[] = []
  const mail = on(
    'canceled',
    'mail',
    ({ type }) => {
      if (hotel.isBroken) throw permanentError('a bug')
      mails.push(type)
    },
    CONTINUE,
  )
  const incident = await openIncident({ handlers: [...hotel.handlers, mail] })
  const booked = await incident.publish('booked', 100)
  await incident.publish('canceled', 80)
  hotel.isBroken = false

  await incident.discard([booked])
  await incident.redrive()
  expect({ moved: hotel.moved, mails }).toEqual({ moved: {}, mails: ['canceled'] })
  hotel.move(GUEST, 20)

  await incident.run(60 * MINUTE)
  expect(hotel.balanceOf()).toBe(20)
  await incident.type('dead-letters')
  await incident.type('verify --after-seconds 60')
})

describe('after a purge', () => {
  /** Three bookings are lost. One guest has stayed, one has got no refund, and one has got a refund. */
  async function openPurged() {
    const hotel = createHotel('only what was charged')
    hotel.isBroken = false
    const incident = await openIncident({ handlers: hotel.handlers })
    await incident.publish('booked', 100, 'refunded')
    const canceled = await incident.write({ type: 'booked', data: 100, group: GUEST })
    for (const group of ['stayed', 'refunded']) await incident.write({ type: 'booked', data: 100, group })
    await incident.relayPending()
    incident.queue.purge()
    for (const group of [GUEST, 'refunded']) await incident.publish('canceled', 100, group)
    await incident.run(MINUTE)

    const next = await incident.read('operate/lost-events.md#after-a-queue-was-purged')
    expect((await next('verify', 1)).words).toMatch(/In 2 groups, a repaired event .* See "Later events"/)
    const repair = async (): Promise<Record<string, number>> => {
      await next('verify')
      await incident.run(4 * MINUTE)
      await next('verify')
      return Object.fromEntries([GUEST, 'stayed', 'refunded'].map((guest) => [guest, hotel.balanceOf(guest)]))
    }
    return { incident, canceled, repair }
  }

  it('a discard before the repair leaves each guest with the right balance', async () => {
    const { incident, canceled, repair } = await openPurged()
    expect(await incident.show()).toMatch(new RegExp(`${canceled}.* shop/charge not started.* shop/refund handled`))
    await incident.confirm(`${quoted('discard', { '<ids>': canceled })} --scan`)
    expect(await repair()).toEqual({ [GUEST]: 0, stayed: 100, refunded: 100 })
  })

  it('control: the repair alone charges the guest who has canceled', async () => {
    const { repair } = await openPurged()
    expect(await repair()).toEqual({ [GUEST]: 100, stayed: 100, refunded: 100 })
  })

  it("without 'continue', a repair keeps the booking of a guest who has canceled, until `--out-of-order`", async () => {
    const runs: string[] = []
    const record = ({ type, group }: Event): void => void runs.push(`${type} ${group}`)
    const incident = await openIncident({
      handlers: [on('booked', 'charge', record), on('canceled', 'refund', record)],
    })
    for (const group of [GUEST, 'stayed']) await incident.write({ type: 'booked', group })
    await incident.relayPending()
    incident.queue.purge()
    await incident.publish('canceled', 100)

    const next = await incident.read('operate/lost-events.md#after-a-queue-was-purged')
    expect((await next('verify', 1)).words).toMatch(/add --out-of-order.* See "Later events"/)
    await next('verify', 1)
    await incident.run(4 * MINUTE)
    expect(runs.splice(0)).toEqual([`canceled ${GUEST}`, 'booked stayed'])

    await (await incident.read('operate/lost-events.md#repair-events-out-of-order'))('verify')
    await incident.run(4 * MINUTE)
    expect(runs).toEqual([`booked ${GUEST}`])
    await next('verify')
  })
})
