import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { outgoingMessage } from '../../../src/destination/destinations.ts'
import { sha256 } from '../../../src/event/event.ts'
import { type Attribute, parseRow, type RowImage } from '../../../src/table/read-row.ts'
import { runs } from '../../model/runs.ts'
import { json } from '../../support/any-event.ts'
import { HOUR } from '../../support/durations.ts'
import { eventId } from '../../support/identity.ts'
import {
  deadRow,
  keyOfRow,
  orderedRow,
  REGION,
  relayedRow,
  row,
  stateOf,
  unorderedRow,
} from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { createRelayWorld, type RelayWorld } from '../../support/setups/relay-world.ts'
import { textOf } from './hostile-things.ts'

const GOOD = unorderedRow('good')
const GOOD_ID = eventId({ source: 'shop', key: 'good' })
const text = (S: unknown) => ({ S })
const number = (N: string) => ({ N })
const rerun = (...handlers: readonly string[]) => text(JSON.stringify({ round: 9, handlers }))
const odd = (extra: Record<string, unknown>) => unorderedRow('odd', { extra: extra as Record<string, Attribute> })
const keyed = (pk: string, sk = '-') => row({ pk, sk }, {})
/** A row that another program might write into this table. */
const foreign = (pk: string, sk: string, extra: Record<string, Attribute | undefined> = {}): RowImage =>
  row({ pk, sk }, { extra: { id: undefined, v: undefined, created: undefined, due: undefined, ...extra } })

/**
 * Malformed rows that can never be sent. Each entry has a title, and then the attribute that the dead letter's reason
 * must mention.
 */
const MALFORMED: ReadonlyArray<[title: string, names: string, ...images: RowImage[]]> = [
  [
    'a missing, empty or binary `body`',
    '`body`',
    ...[undefined, text(''), { B: new Uint8Array(3) }].map((body) => odd({ body })),
  ],
  [
    'a map, a number or NULL as its `body`',
    '`body`',
    ...[{ M: { a: text('x') } }, number('5'), { NULL: true }].map((body) => odd({ body })),
  ],
  ['a missing or invalid `region`', '`region`', odd({ region: undefined }), odd({ region: number('1') })],
  ['an invalid format version `v`', '`v`', ...[text('1'), ...['0', '-1', '1.5'].map(number)].map((v) => odd({ v }))],
  ['an invalid event `type`', '`type`', odd({ type: { B: new Uint8Array(3) } })],
  [
    'an invalid set of destinations in `accepted`',
    '`accepted`',
    odd({ accepted: { L: [text('queue')] } }),
    odd({ accepted: { NS: ['1'] } }),
  ],
  [
    'an invalid `redrives` count',
    '`redrives`',
    ...[text('1'), number('-1'), number('1e125')].map((redrives) => odd({ redrives })),
  ],
  [
    'an invalid GSI partition key `shard`',
    '`shard`',
    unorderedRow('odd', { shard: 'p#64' }),
    unorderedRow('odd', { shard: 'p#00 ' }),
  ],
  [
    'a malformed partition key',
    'key',
    ...['X#shop/odd', 'K#/odd', 'K#shop/', 'K#größe/odd', 'K#shop/\n'].map((pk) => keyed(pk)),
  ],
  [
    'an invalid sort key or an overlong partition key',
    'key',
    keyed('K#shop/odd', '--'),
    keyed(`K#shop/${'x'.repeat(1000)}`),
  ],
  ['a tab in its partition key', 'key', keyed('K#shop/order-1\t5')],
]

/** Rows written by other programs (they have no format version `v`), each with its expected deduplication id. */
const FOREIGN: ReadonlyArray<readonly [title: string, image: RowImage, id: string]> = [
  ['an arbitrary primary key', foreign('customer 7', 'order|9'), sha256('customer 7|order|9')],
  ['a "|" in its partition key', foreign('a|b', 'c'), sha256(`${sha256('a|b')}|c`)],
  ['an id of its own', foreign('a', 'b', { id: { S: 'my-id' } }), 'my-id'],
  ['an empty id', foreign('a', 'b', { id: { S: '' } }), sha256('a|b')],
  ['a numeric id', foreign('a', 'b', { id: { N: '7' } }), sha256('a|b')],
  ['an id that SQS would reject', foreign('a', 'b', { id: { S: 'ü'.repeat(200) } }), sha256('ü'.repeat(200))],
  ['an id with a space', foreign('a', 'b', { id: { S: 'my id' } }), sha256('my id')],
  ["a key in this package's own format", foreign('K#shop/k', '-'), sha256('K#shop/k|-')],
  ['a key of 2,000 bytes', foreign('😀'.repeat(500), 'x'), sha256(`${'😀'.repeat(500)}|x`)],
  [
    'attributes of all kinds',
    foreign('a', 'b', { x: { L: [] }, y: { BS: [new Uint8Array(1)] }, __proto__x: { M: {} } }),
    sha256('a|b'),
  ],
  [
    'redrive metadata that SQS would reject',
    foreign('a', 'b', { rerun: { S: '\u0000ü'.repeat(130_000) } }),
    sha256('a|b'),
  ],
  ['an empty type', foreign('a', 'b', { type: { S: '' } }), sha256('a|b')],
  ['an invalid creation time', foreign('a', 'b', { created: { S: 'now' } }), sha256('a|b')],
]

const due = (image: RowImage): RowImage => ({ ...image, due: image['due'] ?? { N: '1700000000000' } })
const statesIn = (world: RelayWorld, images: readonly RowImage[]) =>
  images.map((image) => stateOf(world.store.get(keyOfRow(image))))
async function sweepLater(world: RelayWorld): Promise<void> {
  await world.clock.advance(HOUR)
  await world.sweep()
}

describe.each(['stream', 'sweeper'] as const)('an outbox row found through the %s', (path) => {
  /**
   * Stores these rows, relays them through the stream or the sweeper according to `path`, and returns the test
   * environment.
   */
  async function relayed(...images: readonly RowImage[]): Promise<RelayWorld> {
    const world = createRelayWorld()
    if (path === 'stream') await world.relay(images)
    else {
      for (const image of images) world.store.put(image)
      await sweepLater(world)
    }
    return world
  }

  it.each(MALFORMED)(
    'is not sent, and does not block other rows, if it has %s',
    proves('undecodable-row'),
    async (_, name, ...images) => {
      for (const image of images) {
        const world = await relayed(image, GOOD)
        expect(world.queue.delivered).toMatchObject([{ deduplicationId: GOOD_ID }])
        // The sweeper queries only the 64 valid shards, so it never finds a row with an invalid `shard`.
        const isSeen = path === 'stream' || name !== '`shard`'
        expect(statesIn(world, [GOOD, image])).toEqual(['relayed', isSeen ? 'dead' : 'pending'])
        if (isSeen) expect(world.store.get(keyOfRow(image))?.['failure']?.S).toContain(name)
        expect(textOf(world.log)).not.toContain('odd')
      }
    },
  )

  it.each(FOREIGN)('is sent once if another program wrote it with %s', async (_, image, id) => {
    const world = await relayed(due(image), GOOD)
    expect(new Set(world.queue.delivered.map(({ deduplicationId }) => deduplicationId))).toEqual(new Set([id, GOOD_ID]))
    expect(world.queue.delivered).toHaveLength(2)
    expect(statesIn(world, [image, GOOD])).toEqual(['relayed', 'relayed'])
  })

  it('is left pending if it comes from another Region or has a newer row format', async () => {
    const newer = odd({ v: { N: '2' }, body: { M: {} } })
    const elsewhere = unorderedRow('elsewhere', { region: 'eu-west-1', extra: { body: undefined } })
    const world = await relayed(newer, elsewhere, GOOD)
    expect(statesIn(world, [newer, elsewhere, GOOD])).toEqual(['pending', 'pending', 'relayed'])
    expect(world.counts.get('newerRows')).toBe(1)
  })

  it('is not confused with another row that has the same concatenated `pk` and `sk`', async () => {
    const keys = [
      ['a b', 'c'],
      ['a', 'b c'],
      ['a|b', 'c'],
      ['a', 'b|c'],
      ['G#shop/g', 'x'],
    ] as const
    const ordered = row({ pk: 'G#shop/g x', sk: '0000000000000001' }, { extra: { v: undefined } })
    const rows = [ordered, ...keys.map(([pk, sk]) => due(foreign(pk, sk)))]
    const world = await relayed(...rows)
    expect(world.queue.delivered).toHaveLength(rows.length)
    expect(new Set(statesIn(world, rows))).toEqual(new Set(['relayed']))
  })

  it('is dead-lettered if its sequence number exceeds Number.MAX_SAFE_INTEGER', async () => {
    const rows = ['9007199254740992', '9007199254740993', '9999999999999999'].map((sk) => keyed('G#shop/g', sk))
    const world = await relayed(...rows)
    await sweepLater(world)
    expect(world.queue.delivered).toEqual([])
    expect(statesIn(world, rows)).toEqual(['dead', 'dead', 'dead'])
  })
})

it.each([
  ['between two events', (n: number) => `0000000000000001${n}`],
  ['before the first event', (n: number) => `0000000000000000${n}`],
  ['after the last event', (n: number) => `9${n}`],
  ['whose sort keys are as long as a sequence number', (n: number) => `00000000000000${n}x`.slice(-16)],
])("the sweeper sends a group's events even if their partition has many unrelated items %s", async (_, sk) => {
  const world = createRelayWorld()
  for (let n = 10; n < 70; n++) world.store.put(foreign('G#shop/g', sk(n)))
  const rows = [relayedRow(orderedRow('g', 1)), orderedRow('g', 2)]
  for (const image of rows) world.store.put(image)
  for (let sweeps = 0; sweeps < 3; sweeps++) await sweepLater(world)
  expect(statesIn(world, rows)).toEqual(['relayed', 'relayed'])
  const ofGroup = world.queue.delivered.filter(({ groupId }) => groupId === 'shop/g')
  expect(ofGroup).toMatchObject([{ deduplicationId: eventId({ source: 'shop', group: 'g', sequence: 2 }) }])
})

describe('an outbox row without the GSI sort key `due`', () => {
  it.each([
    ['cannot mark it as sent', 'its mark failed'],
    ['cannot send it', 'no queue accepted it'],
  ])('is retried by the sweeper if the relay %s', async (_, reason) => {
    const world = createRelayWorld()
    const image = foreign('a', 'b')
    if (reason === 'its mark failed') world.store.disturbMarks('failed')
    else world.queue.fails = ({ deduplicationId }) => (deduplicationId === GOOD_ID ? undefined : 'busy')
    expect(await world.relay([image, GOOD])).toEqual([])
    expect(statesIn(world, [image, GOOD])).toEqual(['pending', 'relayed'])
    world.queue.fails = () => undefined
    await sweepLater(world)
    expect(statesIn(world, [image])).toEqual(['relayed'])
    expect(world.counts.get('leftToSweeper')).toBe(1)
  })

  it('becomes a batch item failure if the relay cannot update the row', async () => {
    const world = createRelayWorld()
    world.store.fail('markRelayed')
    world.store.fail('schedule')
    expect(await world.relay([foreign('a', 'b'), GOOD])).toEqual(['000000000000000000001'])
  })
})

describe('the outbox row parser `parseRow`', () => {
  const regions = new Set([REGION])

  it('accepts only rows that are valid for SQS, and never throws on arbitrary items', async () => {
    const attribute = fc.oneof(
      json,
      fc.constant(undefined),
      fc.record({ S: fc.oneof(json, fc.constantFrom('p#00', 'K#shop/k', '-', REGION, rerun('a/b').S)) }),
      fc.record({ N: fc.oneof(json, fc.constantFrom('0', '1', '2', '1e9')) }),
      fc.record({ SS: fc.oneof(json, fc.array(fc.string())) }),
    )
    const names = 'pk sk shard region v body type accepted redrives id created rerun'.split(' ')
    const any = fc.record(Object.fromEntries(names.map((name) => [name, attribute])), { requiredKeys: [] })
    // Half of the generated images are valid outbox rows with some attributes replaced by random values.
    const image = fc.oneof(
      any,
      any.map((changes) => ({ ...unorderedRow('k'), ...changes })),
    )
    await fc.assert(
      fc.property(image, (given) => {
        const reading = parseRow(given as RowImage, regions)
        if (reading.kind !== 'pending') return
        const { deduplicationId, groupId, body, rerun: sent = '' } = outgoingMessage(reading.row)
        for (const id of [deduplicationId, groupId]) expect(id).toMatch(/^[\x21-\x7e]{1,128}$/)
        expect(typeof body === 'string' && body !== '').toBe(true)
        expect(sent).toMatch(/^[ -~]{0,16384}$/)
      }),
      { ...runs(1), numRuns: 1000 },
    )
  })

  it('derives distinct event ids from distinct primary keys when rows have no `id`', async () => {
    const part = fc.string({ unit: fc.constantFrom('|', 'a', 'b', ' '), minLength: 1, maxLength: 5 })
    const key = fc.tuple(part, part)
    const idOf = ([pk, sk]: readonly [string, string]) => {
      const reading = parseRow(foreign(pk, sk), regions)
      return reading.kind === 'pending' ? reading.row.id : expect.unreachable('not pending')
    }
    await fc.assert(
      fc.property(key, key, (one, other) => {
        fc.pre(`${one}` !== `${other}`)
        expect(idOf(one)).not.toBe(idOf(other))
      }),
      { ...runs(1), numRuns: 100 },
    )
  })

  it('skips rows that need no relaying, even if their attributes are malformed', () => {
    const wrong = { body: undefined, v: { S: 'x' }, region: { N: '1' } }
    const others = unorderedRow('odd', { shard: 'w#shop#1', extra: wrong })
    const kinds = [deadRow(odd(wrong)), relayedRow(odd(wrong)), others].map((image) => parseRow(image, regions).kind)
    expect(kinds).toEqual(['settled', 'settled', 'left-out'])
  })
})
