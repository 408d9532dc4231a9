import { expect, it, vi } from 'vitest'
import { explainError } from '../../../src/cli/explain-error.ts'
import { createLedger, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { awsError } from '../../support/faults/faults.ts'
import { type ThroughOptions, through } from '../../support/faults/through.ts'

const reason = 'UnknownOperationException'
const withoutTransactions = (options?: ThroughOptions) =>
  through(
    createFakeDynamo().client,
    ({ name }, send) => (name.startsWith('Transact') ? Promise.reject(awsError(reason)) : send()),
    options,
  )
const event = { source: 'shop', type: 'due', data: 1 }
const EXPLAINED = {
  name: 'OutboxError',
  code: 'UNAVAILABLE',
  details: { reason },
  message: expect.stringMatching(/emulator that does not support transactions.* Use dynoxide/),
}

it.each([
  ['its write', { events: [event] }],
  ['its read of a timer', { cancels: [{ source: 'shop', timer: 't' }] }],
  [
    'a `send` that wraps errors',
    { events: [event], send: () => Promise.reject(new Error('failed', { cause: awsError(reason) })) },
  ],
])('`transact` names the cause if the emulator rejects %s', async (_, call) => {
  // A `send` takes the client's place.
  const client = withoutTransactions({ mayBeUnmet: 'send' in call })
  const outbox = createOutbox({ client, tableName: 'outbox', region: 'us-east-1' })
  await expect(outbox.transact(call)).rejects.toMatchObject(EXPLAINED)
})

const commitOn = async (emulator: ReturnType<typeof through>) => {
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const ledger = createLedger({ client: emulator, tableName: 'ledger' })
  const Put = { TableName: 'outbox', Item: { pk: { S: 'a' }, sk: { S: '-' } } }
  const options = { consumer: 'c', handler: 'h', eventId: 'e1', logger }
  return { logger, outcome: await processOnce(ledger, options, (ctx) => ctx.commit([{ Put }])) }
}

it('`ctx.commit` names the cause', async () => {
  expect((await commitOn(withoutTransactions())).outcome).toMatchObject({ status: 'later', error: EXPLAINED })
})

it('the log names the cause if the emulator rejects the claim', async () => {
  const { logger } = await commitOn(through(createFakeDynamo().client, () => Promise.reject(awsError(reason))))
  const hint = expect.stringContaining('does not support PartiQL')
  expect(logger.warn).toHaveBeenCalledWith('ledger unavailable', expect.objectContaining({ reason, hint }))
})

it('the CLI names the cause', () => {
  expect(explainError(awsError(reason))).toMatch(/^UnknownOperationException\. .* emulator .* Use dynoxide/)
})
