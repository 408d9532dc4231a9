import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createClaimer, runWorker } from '../../../src/worker/index.ts'
import { asks, createWire } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const Message = "not authorized to perform: dynamodb:PartiQLInsert for 'ann@example.com'"
const refusal = async () => ({ Responses: [{ Error: { Code: 'AccessDenied', Message } }] })
const LOGGED = {
  message: 'ledger unavailable',
  reason: 'AccessDenied',
  detail: 'AccessDenied: not authorized to perform: dynamodb:PartiQLInsert for …',
}

it("a consumer logs why DynamoDB rejected a PartiQL statement, with the event's key redacted", async () => {
  const shop = openWiredShop()
  shop.consumer.once(asks('BatchExecuteStatement'), refusal)
  await shop.order(['ann@example.com'])
  expect(shop.logs).toContainEqual(expect.objectContaining(LOGGED))
  expect(JSON.stringify(shop.logs)).not.toContain('example')
})

it.for(['runWorker', 'createClaimer'])(
  '`%s` logs why DynamoDB rejected a PartiQL statement on the ledger',
  async (how) => {
    const { shared, write, until, clock } = openWiredWorkers()
    const wire = createWire()
    wire.once(asks('BatchExecuteStatement'), refusal)
    const logs: object[] = []
    const warn = (message: string, fields = {}): void => void logs.push({ message, ...fields })
    const ledger = createLedger({ client: wire.tap(shared.client), tableName: shared.ledger.tableName, clock })
    const options = { ...shared, ledger, logger: { ...shared.logger, warn } }
    await write({ key: 'ann@example.com' })
    const stop = new AbortController()
    let hasEnded = false
    const running =
      how === 'runWorker'
        ? runWorker({ ...options, name: 'c', handlers: [on('order.placed', 'pay', () => {})], signal: stop.signal })
        : createClaimer({ ...options, consumer: 'c', handler: 'pay' }).claim()
    void running.finally(() => {
      hasEnded = true
    })
    await until(() => logs.length > 0)
    stop.abort()
    await until(() => hasEnded)
    expect(logs).toContainEqual(expect.objectContaining(LOGGED))
  },
)

it('an unquoted value in a DynamoDB error message is redacted from the log', async () => {
  const shop = openWiredShop()
  const refused = { Error: { Code: 'ValidationError', Message: 'Invalid value ann@example.com' } }
  shop.consumer.once(asks('BatchExecuteStatement'), async () => ({ Responses: [refused] }))
  await shop.order(['ann@example.com'])
  expect(shop.logs).toContainEqual(expect.objectContaining({ detail: 'ValidationError: Invalid value …@….…' }))
})
