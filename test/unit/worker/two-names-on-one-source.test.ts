import { describe, expect, it } from 'vitest'
import { readManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import { createClaimer } from '../../../src/worker/claims.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'

const warningsOf = ({ logs }: WiredWorkers) => logs.filter(({ message }) => String(message).includes('another name'))

describe('a second worker that polls the same outbox table', () => {
  it.each([
    [
      'warns once if it has a different name but the same event source',
      { name: 'billing' },
      [{ worker: 'billing', otherWorker: 'mail' }],
    ],
    ['logs no warning about competing workers if it has the same name as the first', { name: 'mail' }, []],
    [
      'logs no warning about competing workers if it handles a different event source',
      { name: 'billing', source: 'bank' },
      [],
    ],
  ])('%s', async (_, options, warnings) => {
    const kit = openWiredWorkers()
    const first = kit.start([kit.handler('send')], { name: 'mail' })
    await kit.pass(1000)
    const second = kit.start([kit.handler('send')], options)
    await kit.write({ key: 'k' })
    await kit.drain()
    await first.stop()
    await second.stop()
    expect(warningsOf(kit)).toMatchObject(warnings)
    const manifests = await readManifests({ ...kit.shared, tableName: kit.ledger.tableName })
    expect(new Set(manifests.map(({ name }) => name))).toEqual(new Set(['mail', options.name]))
  })
})

describe('createClaimer', () => {
  it("warns once if two differently named polling loops compete for one source's events", async () => {
    const kit = openWiredWorkers()
    const claimers = ['csv', 'json'].map((handler) => createClaimer({ ...kit.shared, consumer: 'export', handler }))
    for (const { claim } of [...claimers, ...claimers]) await kit.answered(claim())
    expect(warningsOf(kit)).toMatchObject([{ worker: 'export/json', otherWorker: 'export/csv' }])
  })

  it.each([
    ['is denied', () => Promise.reject(new Error('denied'))],
    ['hangs', () => new Promise<never>(() => {})],
  ])('claims events even if the check for competing workers %s', async (_, swapWorkerName) => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    const claimer = createClaimer({
      ...kit.shared,
      ledger: { ...kit.ledger, swapWorkerName },
      consumer: 'export',
      handler: 'csv',
    })
    expect(await kit.answered(claimer.claim())).toHaveLength(1)
  })
})

it('workers that share a ledger are not reported as competing if they poll different outbox tables', async () => {
  const { ledger } = openWiredWorkers()
  await ledger.swapWorkerName?.('blue', 'shop', 'mail')
  expect(await ledger.swapWorkerName?.('green', 'shop', 'billing')).toBeUndefined()
  expect(await ledger.swapWorkerName?.('blue', 'shop', 'billing')).toBe('mail')
})
