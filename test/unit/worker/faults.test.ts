import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/errors.ts'
import { forget, redrive } from '../../../src/ops/index.ts'
import { asks, refused } from '../../support/wire.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/wired-workers.ts'

const MINUTE = 60_000
const event = (key: string) => ({ key, data: key })
const expireLedger = ({ entries }: WiredWorkers): void => {
  for (const { pk, sk } of entries.items()) entries.delete(pk?.S ?? '', sk?.S)
}

describe('an event that is forgotten after a worker has read it', () => {
  it('does not run when its place becomes free', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'), event('b'))
    const worker = kit.start([kit.handler('h', () => kit.clock.sleep(2000))], { concurrency: 1 })
    await kit.until(() => kit.runs.length === 1)
    const key = kit.runs[0] === 'h a' ? 'b' : 'a'
    // Without the ledger, only the row can tell the worker.
    await forget({ ...kit.system, ledgerTables: [] }, { source: 'shop', key }, { by: 'ann', undelivered: true })
    await kit.drain()
    await worker.stop()
    expect(kit.runs).toHaveLength(1)
  })

  it.each([true, false])('does not run in its next handler (the row can be read again: %s)', async (canRead) => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const worker = kit.start([kit.handler('slow', () => kit.clock.sleep(2000)), kit.handler('next')])
    await kit.until(() => kit.runs.length === 1)
    await forget({ ...kit.system, ledgerTables: [] }, { source: 'shop', key: 'a' }, { by: 'ann', undelivered: true })
    if (!canRead) kit.wire.once(asks('BatchGetItem', 'K#shop/a'), refused())
    await kit.drain()
    await worker.stop()
    expect(kit.runs).toEqual(['slow a'])
  })
})

it('a row does not become dead before it names the handlers that have finished, so a late redrive repeats none', async () => {
  const kit = openWiredWorkers()
  await kit.write(event('a'))
  let isFixed = false
  const doomed = kit.handler('doomed', () => isFixed || Promise.reject(permanentError('no')))
  const end = kit.wire.always(asks('UpdateItem', 'accepted'), refused())
  const worker = kit.start([kit.handler('good'), doomed])
  await kit.pass(5000)
  expect(kit.isDead('a')).toBe(false)
  end()
  await kit.until(() => kit.isDead('a'), MINUTE)
  expireLedger(kit)
  isFixed = true
  await kit.answered(redrive(kit.system, { by: 'ann', select: { all: true } }))
  await kit.drain()
  await worker.stop()
  expect(kit.runs).toEqual(['good a', 'doomed a', 'doomed a'])
})
