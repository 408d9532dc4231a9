import { expect, it, vi } from 'vitest'
import { createLedger, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { ALARM_OPERATION } from '../../../src/table/definition.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { createFakeDynamo } from '../../../src/testing/index.ts'

const put = (TableName: string) => ({ Put: { TableName, Item: { pk: { S: '1' }, sk: { S: '1' } } } })

async function open() {
  const { client } = createFakeDynamo()
  await createTables({ client, outboxTable: 'outbox', ledgerTable: 'ledger' })
  const send = vi.spyOn(client, 'send')
  return {
    ledger: createLedger({ client, tableName: 'ledger' }),
    outbox: createOutbox({ client, tableName: 'outbox' }),
    operations: () => send.mock.calls.map(([command]) => command.constructor.name.replace('Command', '')),
  }
}

it.each(['ledger', 'outbox'])(
  "a commit to a missing table through the %s's client probes no table",
  async (through) => {
    const { ledger, outbox, operations } = await open()
    const options = { consumer: 'shop', handler: 'ship', eventId: '1', ...(through === 'outbox' && { outbox }) }
    const outcome = await processOnce(ledger, options, (ctx) => ctx.commit([put('missing')]))
    expect(outcome).toMatchObject({ status: 'later', error: { code: 'UNAVAILABLE' } })
    // A probe would be a GetItem. The last two requests store the failed attempt in the ledger.
    expect(operations().slice(-3)).toEqual(['TransactWriteItems', 'BatchGetItem', 'BatchExecuteStatement'])
  },
)

it('transact names a missing table without raising the alarm of a ledger that it also writes to', async () => {
  const { outbox, operations } = await open()
  await expect(outbox.transact({ writes: [put('ledger'), put('missing')] })).rejects.toThrow('find the table missing')
  expect(operations()).not.toContain(ALARM_OPERATION)
})
