import { expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import type { HandlerContext } from '../../../src/handler/define/handler.ts'
import { processOnce } from '../../../src/handler/process-once.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { addFaults, awsError, networkError } from '../../support/faults/faults.ts'

it.each([
  ['written', { after: networkError() }, { status: 'handled', types: ['paid'] }],
  ['not written', { before: networkError() }, { status: 'later', types: [] }],
])('a `ctx.commit` without a response that was %s decides the event, and no later call does', async (_, fault, end) => {
  const { client, outboxTable, ledgerTable, table } = createFakeDynamo()
  const faults = addFaults(client)
  const outbox = createOutbox({ client, tableName: outboxTable, clock: { ...systemClock, sleep: async () => {} } })
  const denied = { before: awsError('AccessDeniedException') }
  const codes: unknown[] = []
  const handle = async ({ commit }: HandlerContext) => {
    faults.next('TransactWriteItemsCommand', fault, denied)
    faults.next('TransactGetItemsCommand', denied)
    for (const type of ['paid', 'declined']) {
      await commit([], { events: [{ source: 'shop', type, data: {} }] }).catch(({ code }) => codes.push(code))
      faults.reset()
    }
  }

  const { status } = await processOnce(
    createLedger({ client, tableName: ledgerTable }),
    { consumer: 'c', handler: 'pay', eventId: '1', outbox },
    handle,
  )
  const types = table(outboxTable)
    .items()
    .map(({ type }) => type?.S)
  expect({ status, types }).toEqual(end)
  expect(codes).toEqual(['OUTCOME_UNKNOWN', 'OUTCOME_UNKNOWN'])
})
