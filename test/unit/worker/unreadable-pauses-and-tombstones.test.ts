import { expect, it } from 'vitest'
import { listRetries, pause, resume } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const PAUSES = asks('BatchGetItem', '"pause"')
const TOMBSTONE: typeof PAUSES = (request) =>
  asks('BatchGetItem', '! forgotten')(request) && !request.text.includes('! hold')
const EVENT = { key: 'a', data: 'a' }

it('a worker starts no handler while the pause state is unreadable', async () => {
  const kit = openWiredWorkers()
  await kit.write(EVENT)
  const attempts: number[] = []
  const end = kit.wire.always(PAUSES, refused())
  const worker = kit.start([kit.handler('h', (_, ctx) => attempts.push(ctx.attempt), { maxAttempts: 1 })])
  await kit.pass(MINUTE)
  expect(kit.runs).toEqual([])
  expect(kit.waiting()).toEqual(1)
  expect(kit.logs).toContainEqual(expect.objectContaining({ message: 'ledger unavailable' }))
  end()
  await kit.drain()
  await worker.stop()
  expect(attempts).toEqual([1])
})

it('a paused handler stays paused if a new worker fails to read the pause state', async () => {
  const kit = openWiredWorkers()
  const name = 'billing/h'
  await kit.answered(pause(kit.system, { by: 'ann', name }))
  await kit.write(EVENT)
  kit.wire.once(PAUSES, refused())
  const worker = kit.start([kit.handler('h')], { name: 'billing' })
  await kit.pass(MINUTE)
  expect(kit.runs).toEqual([])
  await kit.answered(resume(kit.system, { name }))
  await kit.drain()
  await worker.stop()
  expect(kit.runs).toEqual(['h a'])
})

it('a worker stores no error message while the check for erased events fails', async () => {
  const kit = openWiredWorkers()
  await kit.write(EVENT)
  const end = kit.wire.always(TOMBSTONE, refused())
  const worker = kit.start([kit.handler('h', () => Promise.reject(new Error('of Zoë')), { maxAttempts: 1 })])
  await kit.until(() => kit.runs.length === 2)
  expect((await kit.answered(listRetries(kit.system))).items).toMatchObject([{ attempts: 0 }])
  expect(JSON.stringify([kit.entries.items(), kit.rows.items()])).not.toContain('Zoë')
  end()
  await kit.until(() => kit.isDead('a'))
  await worker.stop()
})
