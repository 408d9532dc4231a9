import { expect, it } from 'vitest'
import { createLedger, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'

const events = [{ source: 'shop', type: 'order.placed', group: 'ann', data: {} }]
const NAMED =
  'User: arn:aws:iam::123456789012:role/writer is not authorized to perform: dynamodb:ConditionCheckItem on resource'

/**
 * Creates a producer whose clock is at `time`. Any transaction that contains the action `denied` fails with
 * AccessDeniedException.
 */
function start(time: string, message: string, denied = 'ConditionCheck') {
  const clock = createManualClock(Date.parse(time))
  const dynamo = createFakeDynamo({ clock })
  const send = (command: { input: { TransactItems?: object[] } }) => {
    if (!command.input.TransactItems?.some((item) => denied in item)) return dynamo.client.send(command as never)
    const denial = { name: 'AccessDeniedException', $metadata: { httpStatusCode: 400 } }
    return Promise.reject(Object.assign(new Error(message), denial))
  }
  const table = { client: { send, config: dynamo.client.config } as unknown as typeof dynamo.client, clock }
  const outbox = createOutbox({ ...table, tableName: dynamo.outboxTable })
  return { clock, outbox, ledger: createLedger({ ...table, tableName: dynamo.ledgerTable }) }
}

it.each([
  ['a detailed', NAMED],
  ['a bare', 'Access denied'],
])(
  "`transact` names the missing permission after %s IAM denial of a grouped event's ConditionCheck near midnight UTC",
  async (_, said) => {
    await start('2027-01-15T12:00Z', said).outbox.transact({ events })
    await expect(start('2027-01-15T23:58Z', said).outbox.transact({ events })).rejects.toMatchObject({
      code: 'UNAVAILABLE',
      message: expect.stringContaining('Allow dynamodb:ConditionCheckItem on the outbox table: around midnight UTC'),
    })
  },
)

it('`transact` does not ask for the ConditionCheck permission if IAM denies PutItem near midnight UTC', async () => {
  const { outbox } = start('2027-01-15T23:58Z', NAMED.replace('ConditionCheckItem', 'PutItem'), 'Put')
  await expect(outbox.transact({ events })).rejects.toThrow(/outbox\. Allow dynamodb:PutItem\.$/)
})

it('the log names the missing permission if IAM denies the ConditionCheck of `ctx.commit` near midnight UTC', async () => {
  const { clock, outbox, ledger } = start('2027-01-15T23:58Z', NAMED)
  const lines: object[] = []
  const log = (_: string, fields: object) => void lines.push(fields)
  const options = {
    consumer: 'c',
    handler: 'h',
    eventId: 'e',
    clock,
    outbox,
    logger: { info: log, warn: log, error: log },
  }
  await processOnce(ledger, options, ({ commit }) => commit([], { events }))
  expect(lines).toMatchObject([{ reason: 'AccessDeniedException', action: 'dynamodb:ConditionCheckItem' }])
})
