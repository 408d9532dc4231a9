import { expect, it } from 'vitest'
import { checkOutboxTable, upgradeAdvice } from '../../../../src/ops/doctor/check-tables.ts'

it('`doctor` accepts an outbox table whose GSI does not project `id`', () => {
  const table = (...includes: string[]) => ({
    name: 'outbox',
    keys: ['pk:S', 'sk:S'],
    timeToLive: 'expires',
    streamArn: 'arn',
    streamView: 'NEW_IMAGE',
    stronglyConsistentReplicas: false,
    indexes: [{ name: 'pending', keys: ['shard:S', 'due:N'], includes }],
  })
  expect(checkOutboxTable('outbox', table('created', 'type'))).toEqual([])
  expect(upgradeAdvice(table('created', 'type'))).toContain('"dynamodb-outbox:indexWithoutId": true')
  expect(upgradeAdvice(table('id', 'created', 'type'))).toBeUndefined()
})
