import { expect, it } from 'vitest'
import { DEFAULT_BACKOFF } from '../../../src/base/backoff.ts'
import type { Claim } from '../../../src/ledger/claim/decide-claim.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import type { LedgerRow } from '../../../src/ledger/format/ledger-row.ts'
import { endLease } from '../../../src/ledger/operations/change-ledger-entry.ts'
import { readRows } from '../../../src/ledger/store/dynamo-reads.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { testClock } from '../../support/clock.ts'

function open() {
  const clock = testClock()
  const { client, ledgerTable: tableName } = createFakeDynamo({ clock })
  const table = { client, tableName, clock }
  const ledger = createLedger(table)
  const key = { id: 'e1', name: 'shop/ship' }
  const request = { ...key, round: 1, alone: true, maxAttempts: 1, backoff: DEFAULT_BACKOFF }

  return {
    table,
    ledger,
    claim: () => ledger.claim({ ...request, lease: clock.now() + 60_000 }),
    read: async () => (await readRows(table, [key]))[0] as LedgerRow,
  }
}

it('ending a lease frees the event at once, and uses up no attempt, even in isolation', async () => {
  const { table, claim, read } = open()
  await claim()

  for (const status of ['running', 'alone']) {
    const crashed = await read()
    expect(crashed.status).toBe(status)
    expect(await endLease(table, crashed)).toBe(true)
    expect(await claim()).toMatchObject({ status: 'claimed', claim: { attempts: 0 } })
  }
})

it('ending a lease changes neither a later claim nor a result', async () => {
  const { table, ledger, claim, read } = open()
  await claim()
  const crashed = await read()
  await endLease(table, crashed)

  const later = (await claim()) as { claim: Claim }
  const running = await read()
  expect(await endLease(table, crashed)).toBe(false)
  expect(await claim()).toMatchObject({ status: 'deferred' })

  await ledger.complete(later.claim)
  expect(await endLease(table, running)).toBe(false)
  expect(await claim()).toMatchObject({ status: 'done' })
})
