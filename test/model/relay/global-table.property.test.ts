import { gzipSync } from 'node:zlib'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import type { StreamRecord } from '../../../src/relay/index.ts'
import type { RowImage } from '../../../src/table/read-row.ts'
import { streamFilters } from '../../../src/table/stream-filters.ts'
import { matchesFilter } from '../../../src/testing/lambda/event-filter.ts'
import { deadRow, keyOfRow, orderedRow, relayedRow, stateOf } from '../../support/outbox-rows.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'
import { runs } from '../runs.ts'

const replacing = (OldImage: RowImage | undefined, NewImage: RowImage | undefined): StreamRecord => ({
  eventName: OldImage === undefined ? 'INSERT' : 'MODIFY',
  dynamodb: { OldImage, NewImage, SequenceNumber: '1' },
})

/**
 * Simulates one Region of a global table, with its stream and relay. Conflicts are resolved by last writer wins, using
 * `nextStamp` as the clock.
 */
function openReplica(region: string, nextStamp: () => number) {
  const world = createRelayWorld({ regions: [region] })
  const filters = streamFilters({ regions: [region], wakeUps: true, globalTable: true })
  const stamps = new Map<string, number>()
  const stream: StreamRecord[] = []
  const outgoing: { image: RowImage; stamp: number }[] = []
  const nameOf = (image: RowImage) => JSON.stringify(keyOfRow(image))
  let isReplicating = false
  world.store.onChange(({ before, after = {} }) => {
    if (matchesFilter(replacing(before, after), filters as never)) stream.push(replacing(before, after))
    if (isReplicating) return
    const stamp = nextStamp()
    stamps.set(nameOf(after), stamp)
    outgoing.push({ image: after, stamp })
  })
  const receive = (changes: typeof outgoing) => {
    isReplicating = true
    for (const { image, stamp } of changes) {
      if (stamp < (stamps.get(nameOf(image)) ?? 0)) continue
      stamps.set(nameOf(image), stamp)
      world.store.put(image)
    }
    isReplicating = false
  }
  return { ...world, region, stream, outgoing, receive }
}

const ACTS = ['write', 'write', 'replicate', 'relay', 'replicate while sending'] as const

it('no event is lost if two Regions write to the same group concurrently', async () => {
  let replaced = 0
  const steps = fc.array(fc.tuple(fc.boolean(), fc.constantFrom(...ACTS)), { minLength: 6, maxLength: 16 })
  const property = fc.asyncProperty(steps, fc.boolean(), async (plan, haveIds) => {
    let stamp = 0
    const [east, west] = [openReplica('us-east-1', () => ++stamp), openReplica('eu-west-1', () => ++stamp)]
    const written: string[] = []
    const play = async (isEast: boolean, act: (typeof ACTS)[number] | 'sweep') => {
      const [own, other] = isEast ? [east, west] : [west, east]
      const replicate = async () => own.receive(other.outgoing.splice(0))
      own.queue.before = act === 'replicate while sending' ? replicate : async () => {}
      if (act === 'replicate') return replicate()
      if (act === 'sweep') return own.sweep()
      if (act !== 'write') return own.relayRecords(own.stream.splice(0))
      const body = `event-${written.length}`
      const sequence = own.store.all().filter(({ pk }) => pk?.S === 'G#shop/g').length + 1
      written.push(body)
      return own.store.put(
        orderedRow('g', sequence, {
          region: own.region,
          body,
          due: 1,
          extra: { id: haveIds ? { S: body } : undefined },
        }),
      )
    }
    for (const [isEast, act] of plan) await play(isEast, act)
    const isBusy = () =>
      [east, west].some(
        ({ store, stream }) => stream.length > 0 || store.all().some((row) => stateOf(row) === 'pending'),
      )
    for (let round = 0; round < 40 && isBusy(); round++)
      for (const act of ['replicate', 'relay', 'sweep'] as const) await play(round % 2 === 0, act)
    const delivered = [east, west].flatMap(({ queue }) => queue.delivered.map(({ body }) => body))
    expect(new Set(delivered)).toEqual(new Set(written))
    replaced += (east.counts.get('replacedRows') ?? 0) + (west.counts.get('replacedRows') ?? 0)
  })
  await fc.assert(property, runs(200))
  expect(replaced).toBeGreaterThan(0)
})

const ours = orderedRow('g', 7, { extra: { id: { S: 'ours' } } })
const theirs = orderedRow('g', 7, { region: 'eu-west-1', extra: { id: { S: 'theirs' } } })
const restored = { pk: 'K#shop/ours', sk: '-' }

it('the relay restores an event overwritten by global table replication, even if the first try fails', async () => {
  const world = createRelayWorld()
  const record = replacing({ ...ours, body: { B: gzipSync('{"large":1}').toString('base64') } }, theirs)
  world.store.fail('restore')
  expect(await world.relayRecords([record])).toEqual(['1'])
  expect(world.counts.get('replacedRows')).toBe(1)
  world.store.fix()
  expect(await world.relayRecords([record, record])).toEqual([])
  await world.clock.advance(121_000)
  await world.sweep()
  expect(world.queue.accepted).toMatchObject([{ deduplicationId: 'ours', body: '{"large":1}' }])
})

it.each([
  ['a dead letter is restored as a dead letter', deadRow(ours), 'd#0'],
  [
    'an event that was waiting for a worker is restored for that worker',
    { ...ours, shard: { S: 'w#shop#1' } },
    'w#shop#1',
  ],
  ['an event that was already relayed is not restored', relayedRow(ours), undefined],
  ['an event that `forget` erased is not restored', { ...ours, forgotten: { N: '1' } }, undefined],
])('when global table replication overwrites an outbox row, %s', async (_, before, shard) => {
  const world = createRelayWorld()
  await world.relayRecords([replacing(before, theirs)])
  expect(world.store.get(restored)?.['shard']?.S).toBe(shard)
  expect(world.store.all()).toHaveLength(shard === undefined ? 0 : 1)
})
