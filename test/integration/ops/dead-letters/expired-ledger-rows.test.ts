import { expect, it } from 'vitest'
import { permanentError } from '../../../../src/consumer/index.ts'
import { stopListed } from '../../../../src/ops/dead-letters/discard-listed.ts'
import { createResumption } from '../../../../src/ops/holds/resumption.ts'
import { discard, type RedriveOutcome, redrive } from '../../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { ANN, WHY } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

it.each([
  ['its ledger rows have expired', 60 * DAY, false],
  ['its ledger rows have expired, and another handler has failed too', 60 * DAY, true],
  ['its ledger rows still exist, and another handler has failed too', DAY, true],
])("a worker's dead row is discarded for a removed handler alone, if %s", async (_, ageMs, isShared) => {
  const { system, clock, entries, runs, handler, answered, ...world } = openWiredWorkers()
  const refuse = (): never => {
    throw permanentError('no')
  }
  const first = world.start([handler('mail', isShared ? refuse : undefined), handler('audit', refuse), handler('pay')])
  await world.write({ data: 'one', group: 'g' })
  await world.until(() => world.isDead('one'))
  await first.stop()
  expect(world.row('one')?.['failure']?.S).toMatch(/^shop\/audit/)

  await clock.advance(ageMs)
  for (const { pk, sk, expires } of entries.items())
    if (Number(expires?.N) * 1000 <= clock.now()) entries.delete(pk?.S ?? '', sk?.S)
  const second = world.start([handler('mail'), handler('pay')])
  await world.pass(MINUTE)

  const outcomes: RedriveOutcome[] = []
  const onOutcome = (one: RedriveOutcome): void => void outcomes.push(one)
  await answered(discard(system, { ...WHY, select: { handler: 'shop/audit' }, onOutcome }))
  expect(outcomes).toMatchObject([{ outcome: 'kept', note: expect.stringContaining('--handler and --unfinished') }])

  const ids = outcomes.map(({ id }) => id)
  const options = { ...WHY, handler: 'shop/audit', onEstimate: () => true }
  const { summary } = await answered(stopListed(system, { ids }, options, createResumption(), 'unfinished'))
  expect(summary).toMatchObject({ stopped: true, rows: 1 })

  runs.length = 0
  expect(await answered(redrive(system, { ...ANN, select: { ids }, outOfOrder: true }))).toMatchObject({ done: 1 })
  await world.drain()
  await second.stop()
  expect([runs, world.isDead('one')]).toEqual([isShared ? ['mail one'] : [], false])
})
