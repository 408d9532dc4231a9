import { describe, expect, it } from 'vitest'
import type { MetricKey } from '../../../src/base/telemetry.ts'
import { createTimeBudget } from '../../../src/base/time-budget.ts'
import { createMarker } from '../../../src/dispatch/marker.ts'
import { type PendingRow, parseRow } from '../../../src/table/read-row.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { keyOfRow, REGION, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { createRowTable } from '../../support/services/row-table.ts'
import { driven } from '../../support/setups/relay-world.ts'

function setUp() {
  const clock = createManualClock()
  const store = createRowTable(clock)
  const counts = new Map<MetricKey, number>()
  const telemetry = {
    count: (metric: MetricKey, value = 1) => void counts.set(metric, (counts.get(metric) ?? 0) + value),
  }
  const silent = () => {}
  const logger = { info: silent, warn: silent, error: silent }
  const marker = createMarker({
    store,
    clock,
    telemetry,
    logger,
    budget: createTimeBudget(clock, 60_000),
    keepSeconds: 100,
  })
  const put = (key: string): PendingRow => {
    const image = unorderedRow(key)
    store.put(image)
    return pending(image)
  }
  return { clock, store, marker, counts, put, flush: () => driven(clock, marker.flush()) }
}

function pending(image: Parameters<typeof parseRow>[0]): PendingRow {
  const reading = parseRow(image, new Set([REGION]))
  if (reading.kind !== 'pending') throw new Error(reading.kind)
  return reading.row
}

describe('marking outbox rows as relayed', () => {
  it('updates 25 rows per request, and the remaining rows on flush', async () => {
    const { store, marker, put, flush, counts, clock } = setUp()
    for (let n = 0; n < 60; n += 1) marker.mark(put(`k${n}`))
    await clock.advance(0)
    expect(store.calls.get('markRelayed')).toEqual(2)
    expect(counts.get('relayed')).toEqual(50)
    await flush()
    expect(store.calls.get('markRelayed')).toBe(3)
    expect(counts.get('relayed')).toBe(60)
  })

  it('writes the TTL in epoch seconds', proves('ttl-unit'), async () => {
    const { store, marker, put, flush, clock } = setUp()
    const row = put('k')
    marker.mark(row)
    await flush()
    expect(store.get(row)?.['expires']).toEqual({ N: String(Math.floor(clock.now() / 1000) + 100) })
  })

  it('updates a row only once, even if asked twice', async () => {
    const { marker, put, flush, counts } = setUp()
    const row = put('k')
    marker.mark(row)
    marker.mark(row)
    await flush()
    expect(counts.get('relayed')).toBe(1)
  })

  it('answers every `markSoon` of a row that is marked again before the write', async () => {
    const { marker, put, flush } = setUp()
    const row = put('k')
    const answers: string[] = []
    for (let n = 0; n < 2; n += 1) {
      void marker.markSoon(row).then((answer) => answers.push(answer))
      marker.mark(row)
    }
    await flush()
    expect(answers).toEqual(['written', 'written'])
  })

  it('expects the later reading of a row that was redriven between two marks', async () => {
    const { store, marker, put, flush } = setUp()
    const row = put('k')
    marker.mark(row)
    const redriven = { ...unorderedRow('k'), redrives: { N: '1' } }
    store.put(redriven)
    marker.mark(pending(redriven))
    await flush()
    expect(stateOf(store.get(row))).toBe('relayed')
  })

  it('records no metric for a row that another process has already marked', async () => {
    const { store, marker, flush, counts } = setUp()
    const image = unorderedRow('k')
    store.put(relayedRow(image))
    marker.mark(pending(image))
    await flush()
    expect(marker.failed(keyOfRow(image))).toEqual(false)
    expect(counts.size).toEqual(0)
  })

  it('does not change a row that was redriven in the meantime', async () => {
    const { store, marker, flush } = setUp()
    const image = unorderedRow('k')
    store.put({ ...image, redrives: { N: '1' } })
    marker.mark(pending(image))
    await flush()
    expect(stateOf(store.get(keyOfRow(image)))).toBe('pending')
  })

  it('retries a row only after a transient conflict, for up to three attempts', async () => {
    const { store, marker, put, flush, counts } = setUp()
    store.disturbMarks('busy', 'failed', 'ok', 'busy', 'busy')
    const rows = ['a', 'b', 'c'].map(put)
    for (const row of rows) marker.mark(row)
    await flush()
    expect(rows.map(marker.failed)).toEqual([true, true, false])
    expect(store.calls.get('markRelayed')).toBe(3)
    expect(counts).toEqual(
      new Map([
        ['markFailed', 2],
        ['relayed', 1],
      ]),
    )
  })

  it('records a failure instead of throwing if the DynamoDB request fails', async () => {
    const { store, marker, put, flush, counts } = setUp()
    store.fail('markRelayed')
    const row = put('a')
    marker.mark(row)
    await flush()
    expect(marker.failed(row)).toEqual(true)
    expect(counts.get('markFailed')).toEqual(1)
  })
})
