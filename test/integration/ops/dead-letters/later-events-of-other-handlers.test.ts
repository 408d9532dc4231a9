import { describe, expect, it } from 'vitest'
import { createLedger, on, permanentError, retryLater } from '../../../../src/consumer/index.ts'
import { discard, forget, pause, type RedriveOutcome, redrive, replay } from '../../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'

const HOLD = { onDeadLetter: 'hold' } as const
const warning = (late: string, ahead: string, groups = 'group g of shop') =>
  `c/${late} can run after c/${ahead} has handled a later event of ${groups}. See "Later events" in the runbook.`
const AFTER_REFUND = [warning('charge', 'refund')]

type Spec = readonly [types: string | string[], name: string, options?: Parameters<typeof on>[3]]
const CHARGE: Spec = ['booked', 'charge']
const REFUND: Spec = ['cancelled', 'refund']

/** Handlers say 'continue', unless their spec differs. An event's key is its number. A run, written as `handler key`, throws what `errors` has for it. */
function openHotel(specs: readonly Spec[] = [CHARGE, REFUND], consumers = ['c']) {
  const done: string[] = []
  const errors = new Map<string, unknown>([['charge 1', permanentError('no')]])
  const handlersOf = (some: readonly Spec[]) =>
    some.map(([types, name, options]) =>
      on(
        types as string,
        name,
        ({ key }) => {
          if (errors.has(`${name} ${key}`)) throw errors.get(`${name} ${key}`)
          done.push(`${name} ${key}`)
        },
        { ...CONTINUE, ...options },
      ),
    )
  const shop = openWiredShop({ handlers: handlersOf(specs), consumers })
  const ids: string[] = []
  const write = async (type: string, group = 'g') =>
    ids.push(await shop.write({ type, group, key: `${ids.length + 1}` }))

  return {
    ...shop,
    done,
    errors,
    ids,
    handlersOf,
    write,
    play: async (...types: string[]) => {
      for (const type of types) await write(type)
      await shop.run()
    },
    plan: async (options: Partial<Parameters<typeof redrive>[1]> = {}, system = shop.system) => {
      const overtaken: unknown[] = []
      const onOutcome = (one: RedriveOutcome) => one.overtaken && overtaken.push(one.overtaken)
      const request = { ...ANN, select: { handler: 'c/charge' }, dryRun: true, outOfOrder: true, onOutcome, ...options }
      const { warnings = [], planned, done } = await redrive(system, request)
      expect(planned + done).toBeGreaterThan(0)
      return { warnings, overtaken }
    },
  }
}

describe.each(['continue', 'hold'] as const)('a redrive of a charge with onDeadLetter: %s', (onDeadLetter) => {
  const charge: Spec = ['booked', 'charge', { onDeadLetter }]
  const WARNED = { warnings: AFTER_REFUND, overtaken: [] }
  const SILENT = { warnings: [], overtaken: [] }

  it('warns of a refund that has run, and does not mark the charge as overtaken', async () => {
    const hotel = openHotel([charge, REFUND])
    await hotel.play('booked')
    expect(await hotel.plan()).toEqual(SILENT)

    await hotel.play('cancelled')
    for (const select of [{ all: true as const }, { group: 'g' }, { ids: hotel.ids.slice(0, 1) }])
      expect(await hotel.plan({ select })).toEqual(WARNED)

    hotel.errors.clear()
    expect(await hotel.plan({ dryRun: false })).toEqual(WARNED)
    await hotel.run()
    expect(hotel.done).toEqual(['refund 2', 'charge 1'])
  })

  it('warns of a refund that is pending or queued, until it is erased', async () => {
    const hotel = openHotel([charge, REFUND])
    await hotel.play('booked')
    await hotel.write('cancelled')
    expect(await hotel.plan()).toEqual(WARNED)
    await hotel.relayPending()
    expect(await hotel.plan()).toEqual(WARNED)

    await forget(hotel.system, { source: 'shop', key: '2' }, { ...WHY, undelivered: true })
    expect(await hotel.plan()).toEqual(SILENT)
  })

  it.each([
    ['retrying', new Error('down')],
    ['waiting', retryLater({ seconds: 60 })],
  ])('warns of a refund that is %s', async (_, error) => {
    const hotel = openHotel([charge, REFUND])
    hotel.errors.set('refund 2', error)
    await hotel.play('booked', 'cancelled')
    expect(await hotel.plan()).toEqual(WARNED)
  })

  it('warns of a refund that is redriven, but not of one that is dead or discarded', async () => {
    const hotel = openHotel([charge, REFUND])
    const select = { handler: 'c/refund' }
    hotel.errors.set('refund 2', permanentError('no'))
    await hotel.play('booked', 'cancelled')
    expect(await hotel.plan()).toEqual(SILENT)

    await redrive(hotel.system, { ...ANN, select })
    expect(await hotel.plan()).toEqual(WARNED)

    await hotel.run()
    await discard(hotel.system, { ...WHY, select })
    expect(await hotel.plan()).toEqual(SILENT)
  })

  it('ignores a refund that is declined, earlier, or in another group', async () => {
    const hotel = openHotel([charge, ['cancelled', 'refund', { when: ({ key }) => key !== '3' }]])
    hotel.errors.set('charge 2', permanentError('no'))
    await hotel.play('cancelled', 'booked', 'cancelled')
    await hotel.write('cancelled', 'other')
    await hotel.run()
    expect(hotel.done).toEqual(['refund 1', 'refund 4'])
    expect(await hotel.plan()).toEqual(SILENT)
  })

  it("warns if the charge's own `when` has declined the later event, which a parked event does not show", async () => {
    const hotel = openHotel([
      ['changed', 'charge', { onDeadLetter, when: ({ key }) => key === '1' }],
      ['changed', 'refund', { when: ({ key }) => key === '2' }],
    ])
    await hotel.play('changed', 'changed')
    expect(await hotel.plan()).toEqual(onDeadLetter === 'hold' ? SILENT : WARNED)
  })

  it('ignores an audit handler for events that the charge takes too', async () => {
    const hotel = openHotel([charge, [['booked', 'cancelled'], 'audit']])
    hotel.errors.set('charge 3', permanentError('no'))
    await hotel.play('booked', 'booked', 'booked')
    expect(hotel.done).toContain('audit 3')
    expect((await hotel.plan({ select: { ids: hotel.ids.slice(0, 1) } })).warnings).toEqual([])
    await hotel.write('booked')
    expect((await hotel.plan()).warnings).toEqual([])
  })

  it.each(['its own ledger', 'the same ledger', 'the same name'])('ignores another consumer with %s', async (kind) => {
    const hotel = openHotel([charge], ['c', 'd'])
    const { ledgerTable, clock, system } = hotel
    const isShared = kind === 'the same ledger'
    const d = {
      handlers: hotel.handlersOf([REFUND]),
      ignore: ['booked'],
      ...(isShared && { ledger: createLedger({ client: system.dynamo, tableName: ledgerTable, clock }) }),
      ...(kind === 'the same name' && { name: 'c' }),
    }
    hotel.deploy({ each: { c: { ignore: ['cancelled'] }, d } })
    await hotel.play('booked', 'cancelled')
    await hotel.write('cancelled')
    expect(hotel.done).toEqual(['refund 2'])

    const consumers = system.consumers.map((one) => (isShared ? { ...one, ledgerTable } : one))
    expect(await hotel.plan({}, { ...system, consumers })).toEqual(SILENT)
  })

  it('warns of a refund that ran before both handlers got one name', async () => {
    const hotel = openHotel([charge, REFUND])
    await hotel.play('booked', 'cancelled')
    hotel.skip(MINUTE)
    hotel.deploy({ handlers: hotel.handlersOf([[['booked', 'cancelled'], 'charge', { onDeadLetter }]]) })
    await hotel.write('booked', 'other')
    await hotel.run()
    expect((await hotel.plan()).warnings).toEqual(AFTER_REFUND)
  })

  it('does not take the new name of the handler for another handler', async () => {
    const hotel = openHotel([charge, REFUND])
    await hotel.play('booked')
    hotel.skip(MINUTE)
    hotel.deploy({ handlers: hotel.handlersOf([['booked', 'pay'], REFUND]) })
    await hotel.play('booked', 'cancelled')
    expect(await hotel.plan({ as: 'c/pay' })).toEqual({ warnings: [warning('pay', 'refund')], overtaken: ['yes'] })
  })
})

describe('a redrive of several handlers', () => {
  const GROUP = { select: { group: 'g' }, dryRun: false }

  it.each([
    ['no name holds', {}, ['booked', 'cancelled'], [], ['charge 1', 'refund 2']],
    ['refunds are parked', HOLD, ['booked', 'cancelled', 'cancelled'], [], ['charge 1', 'refund 2', 'refund 3']],
    ['a charge is parked', HOLD, ['booked', 'cancelled', 'booked'], [], ['charge 1', 'refund 2', 'charge 3']],
  ])('keeps the order, and does not warn: %s', async (_, options, types, warnings, done) => {
    const hotel = openHotel([
      ['booked', 'charge', options],
      ['cancelled', 'refund', options],
    ])
    hotel.errors.set('refund 2', permanentError('no'))
    await hotel.play(...types)
    hotel.errors.clear()

    expect(await hotel.plan({ ...GROUP, dryRun: true })).toEqual({ warnings, overtaken: [] })
    expect(await hotel.plan(GROUP)).toEqual({ warnings, overtaken: [] })
    await hotel.run()
    expect(hotel.done).toEqual(done)
  })

  it('warns of a refund that ran before its handler began to hold the group', async () => {
    const hotel = openHotel([CHARGE, ['cancelled', 'refund', HOLD]])
    hotel.errors.set('refund 3', permanentError('no'))
    await hotel.play('booked', 'cancelled', 'cancelled')
    expect((await hotel.plan()).warnings).toEqual(AFTER_REFUND)
  })

  it('gives one warning for each pair of handlers', async () => {
    const hotel = openHotel([CHARGE, REFUND, ['arrived', 'mail']])
    hotel.errors.set('charge 2', permanentError('no'))
    await hotel.write('booked', '$(h)')
    await hotel.write('booked')
    await hotel.write('cancelled', '$(h)')
    await hotel.play('cancelled', 'cancelled', 'arrived')
    expect((await hotel.plan()).warnings).toEqual([
      warning('charge', 'mail'),
      warning('charge', 'refund', "group '$(h)' of shop, group g of shop"),
    ])
  })

  it('counts an event without a handler as overtaken instead, and not as a later event', async () => {
    const hotel = openHotel()
    await hotel.play('booked', 'unheard-of')
    await hotel.run(30 * MINUTE)
    await redrive(hotel.system, { ...ANN, select: { handler: 'c/-' } })
    expect((await hotel.plan()).warnings).toEqual([])

    await hotel.write('cancelled')
    await hotel.run(30 * MINUTE)
    expect(await hotel.plan({ select: { handler: 'c/-' } })).toEqual({ warnings: [], overtaken: ['yes'] })
  })
})

it('a script that discards overtaken events keeps a charge after a mail was sent', async () => {
  const hotel = openHotel([CHARGE, ['arrived', 'mail']])
  await hotel.play('booked', 'arrived')
  hotel.errors.clear()

  const { overtaken } = await hotel.plan()
  await (overtaken.length > 0 ? discard : redrive)(hotel.system, { ...WHY, select: { all: true } })
  await hotel.run()
  expect(hotel.done).toEqual(['mail 2', 'charge 1'])
})

describe('a replay', () => {
  it('of named events warns of a later event that it does not run again in its place', async () => {
    const hotel = openHotel()
    hotel.errors.clear()
    await hotel.play('booked', 'cancelled')
    const send = async (keys: string[], handlers: string[], dryRun = true) => {
      const events = keys.map((key) => ({ source: 'shop', key }))
      const { warnings = [] } = await replay(hotel.system, { ...ANN, events, handlers, dryRun, force: true })
      return warnings
    }
    const both = ['c/charge', 'c/refund']

    expect(await send(['1'], ['c/charge'])).toEqual(AFTER_REFUND)
    expect(await send(['1'], both)).toEqual(AFTER_REFUND)
    expect(await send(['1', '2'], ['c/charge'])).toEqual(AFTER_REFUND)
    expect(await send(['1', '2'], both)).toEqual([])

    expect(await send(['2'], both, false)).toEqual([])
    expect(await send(['1', '2'], both)).toEqual(AFTER_REFUND)
  })

  it.each<[string, Spec[], boolean]>([
    ['a neighbor whose type the handler has taken over', [CHARGE, REFUND], true],
    ['a handler that was never deployed beside it, once', [REFUND], true],
    ['no neighbor that shared the type', [[['booked', 'cancelled'], 'charge'], REFUND], false],
    [
      'no neighbor of another type',
      [
        ['cancelled', 'charge'],
        ['arrived', 'refund'],
      ],
      false,
    ],
  ])('with `missing` reports as a former name %s', async (_, before, isRenamed) => {
    const hotel = openHotel(before)
    hotel.errors.clear()
    await hotel.play('cancelled')
    hotel.skip(DAY)
    const deployed = hotel.clock.now()
    hotel.deploy({ handlers: hotel.handlersOf([CHARGE, ['cancelled', 'charge']]) })
    await hotel.play('booked')

    const request = { ...ANN, source: 'shop', group: 'g', handlers: ['c/charge'], missing: true, dryRun: true }
    const renamed = [/^c\/refund has already handled .* another name of c\/charge\./]
    expect((await replay(hotel.system, request)).warnings).toEqual(
      isRenamed ? renamed.map((text) => expect.stringMatching(text)) : undefined,
    )
    expect((await replay(hotel.system, { ...request, from: deployed })).warnings).toBeUndefined()
  })
})

describe('the warning of another handler', () => {
  const HELD_REFUND: Spec = ['cancelled', 'refund', HOLD]

  it.each<[string, Spec, string, string[]]>([
    ['counts a queued refund after a dead one', REFUND, 'cancelled', AFTER_REFUND],
    ['ignores a queued refund that a later dead letter will park', HELD_REFUND, 'cancelled', []],
    ['counts a queued mail while refunds are held', HELD_REFUND, 'arrived', [warning('charge', 'mail')]],
  ])('%s', async (_, refund, queued, warnings) => {
    const hotel = openHotel([CHARGE, refund, ['arrived', 'mail']])
    hotel.errors.set('refund 2', permanentError('no'))
    await hotel.play('booked', 'cancelled')
    await hotel.write(queued)
    expect((await hotel.plan()).warnings).toEqual(warnings)
  })

  it('counts a refund that has run, although its replay has failed', async () => {
    const hotel = openHotel()
    await hotel.play('booked', 'cancelled')
    hotel.errors.set('refund 2', permanentError('no'))
    await replay(hotel.system, { ...ANN, events: [{ source: 'shop', key: '2' }], handlers: ['c/refund'], force: true })
    await hotel.run()
    expect((await hotel.plan()).warnings).toEqual(AFTER_REFUND)
  })

  it('counts a paused refund whose event another handler has finished', async () => {
    const hotel = openHotel([CHARGE, ['cancelled', 'mail'], REFUND])
    await pause(hotel.system, { ...ANN, name: 'c/refund' })
    await hotel.play('booked', 'cancelled')
    expect(hotel.done).toEqual(['mail 2'])
    expect((await hotel.plan()).warnings).toEqual([warning('charge', 'mail'), ...AFTER_REFUND])
  })

  it('counts a refund that has run if the lists of handlers are gone', async () => {
    const hotel = openHotel()
    await hotel.play('booked', 'cancelled')
    hotel.operator.always(asks('Query', 'manifests'), async () => ({ Items: [] }))
    expect((await hotel.plan()).warnings).toEqual(AFTER_REFUND)
  })

  it('does not take the old name of the handler for another handler', async () => {
    const hotel = openHotel()
    await hotel.play('booked', 'booked')
    hotel.skip(MINUTE)
    hotel.deploy({ handlers: hotel.handlersOf([['booked', 'pay'], REFUND]) })
    await hotel.write('booked', 'other')
    await hotel.run()
    expect(await hotel.plan({ as: 'c/pay' })).toEqual({ warnings: [], overtaken: ['yes'] })
  })

  it('ignores a declined refund in a replay', async () => {
    const hotel = openHotel([CHARGE, ['cancelled', 'refund', { when: () => false }]])
    hotel.errors.clear()
    await hotel.play('booked', 'cancelled')
    const request = {
      ...ANN,
      events: [{ source: 'shop', key: '1' }],
      handlers: ['c/charge'],
      dryRun: true,
      force: true,
    }
    expect((await replay(hotel.system, request)).warnings).toBeUndefined()
  })

  it('counts a parked refund whose dead letter lies between two charges', async () => {
    const hotel = openHotel([CHARGE, HELD_REFUND])
    for (const run of ['refund 2', 'charge 3']) hotel.errors.set(run, permanentError('no'))
    await hotel.play('booked', 'cancelled', 'booked', 'cancelled')
    hotel.errors.clear()
    expect((await hotel.plan({ select: { group: 'g' }, dryRun: false })).warnings).toEqual(AFTER_REFUND)
    await hotel.run()
    expect(hotel.done).toEqual(['charge 1', 'refund 2', 'refund 4', 'charge 3'])
  })

  it('stops a redrive whose role cannot read the group', async () => {
    const hotel = openHotel()
    await hotel.play('booked', 'cancelled')
    hotel.operator.always(
      asks('Query', hotel.system.outboxTable, '"ScanIndexForward":false'),
      refused('AccessDeniedException'),
    )
    await expect(hotel.plan()).rejects.toThrow('Missing permission: dynamodb:Query')
  })
})

it('a neighbor that has moved to a namesake is no former name', async () => {
  const hotel = openHotel([CHARGE, REFUND], ['c', 'd'])
  const { ledgerTable, system } = hotel
  hotel.errors.clear()
  await hotel.play('cancelled')
  const consumers = system.consumers.map((one) => {
    const handler = one.name === 'c' ? 'c/charge' : 'c/refund'
    return { ...one, ledgerTable, handlers: [handler], takes: { [handler]: ['cancelled'] } }
  })
  const request = { ...ANN, source: 'shop', group: 'g', handlers: ['c/charge'], missing: true, dryRun: true }
  const warningsWith = async (count: number) =>
    String((await replay({ ...system, consumers: consumers.slice(0, count) }, request)).warnings)

  expect(await warningsWith(1)).toContain('c/refund has already handled')
  expect(await warningsWith(2)).not.toContain('has already handled')
})
