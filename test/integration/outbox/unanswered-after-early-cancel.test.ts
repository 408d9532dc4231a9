import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/transact/create-outbox.ts'
import { describeOnBoth } from '../../support/both-dynamos.ts'
import { testClock } from '../../support/clock.ts'
import { networkError } from '../../support/faults.ts'
import { through } from '../../support/through.ts'

const ref = { source: 'shop', key: 'timeout/1' }
const EVENTS = [{}, { group: 'g' }, { deliverAt: testClock().now() + 3_600_000 }]

describeOnBoth('a call that gets no response, and whose key was canceled in advance', 'outboxTable', (open) => {
  const setup = async (answered: number) => {
    const { client, tableName } = await open()
    const options = { tableName, region: 'us-east-1', clock: testClock() }
    await createOutbox({ ...options, client }).transact({ cancels: [ref] })
    const sends: (() => Promise<unknown>)[] = []
    const delaying = through(client, async ({ name }, send) => {
      if (name.startsWith('TransactWriteItems') && sends.push(send) > answered) throw networkError()
      return send()
    })
    const outbox = createOutbox({ ...options, client: delaying })
    return {
      write: (more: object) => outbox.transact({ events: [{ ...ref, type: 'due', data: 1, ...more }] }),
      arrive: () => sends.at(-1)?.(),
    }
  }

  it.for(EVENTS)('has an unknown outcome if its request can still overwrite the placeholder: %j', async (event) => {
    const { write, arrive } = await setup(1)
    await expect(write(event)).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })
    await expect(arrive()).resolves.toBeDefined()
  })

  it('has written nothing if the placeholder blocks its request', async () => {
    const { write, arrive } = await setup(0)
    await expect(write({})).rejects.toMatchObject({ code: 'TRANSACTION_BUSY' })
    await expect(arrive()).rejects.toMatchObject({ name: 'TransactionCanceledException' })
  })
})

describeOnBoth('an early cancellation that gets no response', 'outboxTable', (open) => {
  it('reports the event as unknown if it has only written the placeholder', async () => {
    const { client, tableName } = await open()
    const losing = through(client, async ({ name }, send) => {
      const response = await send()
      if (name.startsWith('TransactWriteItems')) throw networkError()
      return response
    })
    const outbox = createOutbox({ client: losing, tableName, region: 'us-east-1', clock: testClock() })
    const { cancels } = await outbox.transact({ cancels: [ref] })
    expect(cancels).toEqual([{ ...ref, status: 'unknown' }])
  })

  it('reports the event as canceled if its first request has arrived after the event', async () => {
    const { client, tableName } = await open()
    const options = { tableName, region: 'us-east-1', clock: testClock() }
    const event = { ...ref, type: 'due', data: 1, deliverAt: options.clock.now() + 3_600_000 }
    const sends: (() => Promise<unknown>)[] = []
    // Only request 2 is answered, and finds no event. Request 3 is the rebuilt one.
    const delaying = through(client, async ({ name }, send) => {
      if (!name.startsWith('TransactWriteItems') || sends.push(send) === 2) return send()
      if (sends.length === 3) {
        await createOutbox({ ...options, client }).transact({ events: [event] })
        await sends[0]?.()
      }
      throw networkError()
    })
    const { cancels } = await createOutbox({ ...options, client: delaying }).transact({ cancels: [ref] })
    expect(cancels).toEqual([{ ...ref, status: 'canceled' }])
  })
})
