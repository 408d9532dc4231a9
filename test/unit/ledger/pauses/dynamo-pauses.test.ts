import { expect, it } from 'vitest'
import { NEVER_DUE } from '../../../../src/ledger/format/ledger-row.ts'
import { createPauses, REFRESH_MS, setPause } from '../../../../src/ledger/pauses/dynamo-pauses.ts'
import { createFakeDynamo } from '../../../../src/testing/dynamodb/fake-dynamo.ts'
import { testClock } from '../../../support/clock.ts'
import { addFaults } from '../../../support/faults/faults.ts'

function open() {
  const clock = testClock()
  const { client } = createFakeDynamo()
  const table = { client, tableName: 'ledger', clock }
  const faults = addFaults(client)
  return {
    clock,
    faults,
    pauses: createPauses(table),
    pause: (name: string) => setPause(table, name, { by: 'ann', since: clock.now() }),
  }
}

it("a handler's pause is detected even if the pause state of another handler is already cached", async () => {
  const { pauses, pause } = open()
  await pause('c/b')
  await pauses.refresh(['c/a'])
  await pauses.refresh(['c/a', 'c/b'])
  expect([pauses.until('c/a'), pauses.until('c/b')]).toEqual([0, NEVER_DUE])
})

it('repeated checks for paused handlers share one DynamoDB read until the cache expires', async () => {
  const { clock, faults, pauses, pause } = open()
  const reads = (): number => faults.inputs('BatchGetItemCommand').length
  await pause('c')
  const first = pauses.refresh(['c/a', 'c/b'])
  await pauses.refresh(['c/b'])
  expect(pauses.until('c/b')).toBe(NEVER_DUE)
  await first
  await pauses.refresh(['c/a'])
  expect(reads()).toBe(1)
  clock.advance(REFRESH_MS)
  await pauses.refresh(['c/a'])
  expect(reads()).toBe(2)
})

it("an operator's pause is detected even if the handler pauses itself while the pause cache is refreshing", async () => {
  const { clock, faults, pauses, pause } = open()
  await pauses.refresh(['c/a'])
  await pause('c/a')
  clock.advance(REFRESH_MS - 1)
  await pauses.extend('c', clock.now() + 60_000, 'e1')
  clock.advance(1)
  const answer = Promise.withResolvers<void>()
  faults.next('BatchGetItemCommand', { meanwhile: () => answer.promise })
  const first = pauses.refresh(['c/a'])
  await pauses.extend('c/a', clock.now() + 60_000, 'e2')
  const second = pauses.refresh(['c/a']).then(() => pauses.until('c/a'))
  answer.resolve()
  expect(await second).toBe(NEVER_DUE)
  await first
})
