import { expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import type { HandlerContext } from '../../../src/handler/define/handler.ts'
import { processOnce } from '../../../src/handler/process-once.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { addFaults, awsError, networkError } from '../../support/faults/faults.ts'

it.each([
  ['first', 0],
  ['second', 1],
])(
  'after two `ctx.commit` calls get no response, a third returns the event ids that the %s call stored',
  async (_, written) => {
    const { client, outboxTable, ledgerTable, table } = createFakeDynamo()
    const faults = addFaults(client)
    const outbox = createOutbox({ client, tableName: outboxTable, clock: { ...systemClock, sleep: async () => {} } })
    const denied = { before: awsError('AccessDeniedException') }
    const handle = async ({ commit }: HandlerContext) => {
      const pay = () => commit([], { events: [{ source: 'shop', type: 'paid', data: {} }] })
      for (const n of [0, 1]) {
        faults.next(
          'TransactWriteItemsCommand',
          n === written ? { after: networkError() } : { before: networkError() },
          denied,
        )
        faults.next('TransactGetItemsCommand', denied)
        await expect(pay()).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })
        faults.reset()
      }
      return (await pay()).events
    }
    const outcome = await processOnce(
      createLedger({ client, tableName: ledgerTable }),
      { consumer: 'c', handler: 'pay', eventId: '1', outbox },
      handle,
    )
    const stored = table(outboxTable)
      .items()
      .map(({ id }) => ({ id: id?.S, inserted: true }))
    expect(stored).toHaveLength(1)
    expect(outcome).toMatchObject({ status: 'handled', result: stored })
  },
)
