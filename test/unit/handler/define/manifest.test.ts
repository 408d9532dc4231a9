import { expect, it, vi } from 'vitest'
import { createManifestWriter } from '../../../../src/handler/define/manifest.ts'
import { testClock } from '../../../support/clock.ts'
import { awsError } from '../../../support/faults/faults.ts'

const NOT_STORED = 'the list of handlers was not stored, so `verify` may not know them'

it.each([
  ['AccessDeniedException', `${NOT_STORED}; it needs dynamodb:UpdateItem`],
  ['TimeoutError', NOT_STORED],
  ['CredentialsProviderError', NOT_STORED],
])('if the write of a manifest fails with %s, the log says "%s"', async (reason, message) => {
  const ledger = { tableName: 'ledger', noteManifest: () => Promise.reject(awsError(reason)) }
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  await createManifestWriter({ name: 'c', handlers: [] })({ ledger: ledger as never, clock: testClock(), logger })
  expect(logger.warn.mock.calls).toEqual([[message, { reason, table: 'ledger' }]])
})
