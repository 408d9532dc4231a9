import { expect, it } from 'vitest'
import { createConsumer, createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createClaimer, runWorker } from '../../../src/worker/index.ts'

const { client } = createFakeDynamo()
const whole = createLedger({ client, tableName: 'ledger' })
const handlers = [on('t', 'h', () => {})]
const table = { client, tableName: 'outbox', source: 'shop' }
const names = { consumer: 'c', handler: 'h' }

it.each(Object.keys(whole).filter((name) => name !== 'tableName'))(
  'a ledger without `%s` is rejected before any event is handled',
  async (name) => {
    const ledger = { ...whole, [name]: undefined }
    const refusal = 'ledger must be made by createLedger'

    expect(() => createConsumer({ name: 'c', handlers, ledger })).toThrow(refusal)
    expect(() => createClaimer({ ...table, ...names, ledger })).toThrow(refusal)
    await expect(processOnce(ledger, { ...names, eventId: 'e' }, () => {})).rejects.toThrow(refusal)
    const signal = AbortSignal.abort()
    await expect(runWorker({ ...table, name: 'c', handlers, ledger, signal })).rejects.toThrow(refusal)
  },
)
