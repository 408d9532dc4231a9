import { expect, it } from 'vitest'
import { NEVER_DUE } from '../../../../src/ledger/format/ledger-row.ts'
import type { Manifest } from '../../../../src/ledger/manifests/dynamo-manifests.ts'
import { classifyDelivery } from '../../../../src/ops/wiring/classify-delivery.ts'
import { classifyUnfinished } from '../../../../src/ops/wiring/classify-unfinished.ts'
import { subscribersSince } from '../../../../src/ops/wiring/owed-handlers.ts'
import { type Recipient, whyUnknown } from '../../../../src/ops/wiring/recipients.ts'
import { DAY, HOUR } from '../../../support/durations.ts'

const NOW = 1_800_000_000_000

/**
 * Counts the property reads on a consumer's version manifests while one event is verified. A first, uncounted check
 * warms the caches.
 */
function countReads(versions: number): number {
  let reads = 0
  const handlers = Array.from({ length: 80 }, (_, n) => ({ name: `h${n}`, types: [`t${n}`] }))
  const manifests = Array.from({ length: versions }, (_, n) => {
    const manifest = { name: 'c', handlers, ignore: [], version: `v${n}`, keepSeconds: 60, firstSeen: 0, lastSeen: NOW }
    return new Proxy<Manifest>(manifest, {
      get: (target, key) => {
        reads += 1
        return Reflect.get(target, key)
      },
    })
  })
  const pauseEnds = [{ name: 'c/h1', end: NOW, spans: [] }]
  const consumer = {
    manifests,
    lastRun: manifests[0],
    nextVersion: manifests[0],
    names: ['c'],
    pauseEnds,
  } as unknown as Recipient
  const event = { type: 't7', first: NOW, expires: Number.POSITIVE_INFINITY }
  const handled = { name: 'c/h7', row: { status: 'done', version: 'v0', round: 0, changed: NOW } as never }
  const check = (): void => {
    const statuses = [[], [handled]].map(
      (rows) => classifyDelivery(event, rows, consumer, { now: NOW, afterMs: 0 }).status,
    )
    expect(statuses).toEqual(['unaccounted', 'finished'])
    expect(whyUnknown(event, consumer, NOW)).toEqual(undefined)
    expect(subscribersSince(consumer, NOW, 't7')).toEqual(['c/h7'])
  }
  check()
  reads = 0
  check()
  return reads
}

it('`verify` does the same work per event whether a consumer has 1 or 300 deployed versions', () => {
  expect(countReads(300)).toBe(countReads(1))
})

it.each([
  [
    'expects delivery to another handler that was deployed before the discard',
    { audit: 1, send: 0, first: 0 },
    ['c/audit'],
  ],
  [
    'expects delivery to another handler that was deployed before the event was sent',
    { audit: 3, send: 0, first: 4 },
    ['c/audit'],
  ],
  ['expects delivery to another handler from the same deployment', { audit: 3, send: 3, first: 0 }, ['c/audit']],
  ['expects no delivery to a handler that was deployed after the discard', { audit: 3, send: 0, first: 0 }, []],
])('after an event is discarded for one handler, `verify` %s', (_, { audit, send, first }, owed) => {
  const version = (firstSeen: number, ...names: string[]): Manifest => {
    const handlers = names.map((name) => ({ name, types: ['t'] }))
    return { name: 'c', handlers, ignore: [], version: names.join(), keepSeconds: 60, firstSeen, lastSeen: NOW }
  }
  const manifests = [version(audit, 'send', 'audit'), version(send, 'send')]
  const stopped = { name: 'c/send', row: { status: 'done', closed: 'discarded', round: 0, changed: 2 } as never }
  const consumer = { manifests, lastRun: manifests[0], nextVersion: manifests[0], names: ['c'], pauseEnds: [] }
  const event = { type: 't', first, expires: Number.POSITIVE_INFINITY }
  expect(classifyDelivery(event, [stopped], consumer, { now: NOW, afterMs: 0 }).handlers).toEqual(owed)
})

it.each([
  ['waits if the new name has inherited the pause', { heirs: ['c/new'] }, { status: 'waiting', blocks: true }],
  ['is unaccounted if no deployed handler waits for the pause', {}, { status: 'unaccounted', blocks: false }],
])('the overdue retry of a paused handler that is no longer deployed %s', (_, pause, verdict) => {
  const version = (name: string, firstSeen: number, lastSeen: number): Manifest => {
    const handlers = [{ name, types: ['t'] }]
    return { name: 'c', handlers, ignore: [], version: name, keepSeconds: 60, firstSeen, lastSeen }
  }
  const pausedAt = NOW - 2 * DAY
  const manifests = [version('new', NOW - DAY, NOW), version('old', 0, pausedAt)]
  const pauseEnds = [{ name: 'c/old', end: NEVER_DUE, spans: [[pausedAt, NEVER_DUE] as const], ...pause }]
  const consumer = { manifests, lastRun: manifests[0], nextVersion: manifests[0], names: ['c'], pauseEnds }
  const row = { status: 'failed', version: 'old', round: 0, due: pausedAt, changed: pausedAt } as never
  expect(classifyUnfinished([{ name: 'c/old', row }], consumer, { now: NOW, afterMs: HOUR })).toMatchObject(verdict)
})
