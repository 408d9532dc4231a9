import { ScanCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { testClock } from '../../support/clock.ts'
import { awsError, networkError } from '../../support/faults/faults.ts'
import { through } from '../../support/faults/through.ts'
import { describeOnBoth } from '../../support/services/both-dynamos.ts'

const ref = { source: 'shop', key: 'timeout/1' }
const EVENTS = [{}, { group: 'g' }, { deliverAt: testClock().now() + 3_600_000 }]

describeOnBoth('a call that gets no response, and whose key was canceled in advance', 'outboxTable', (open) => {
  const setup = async (answered: number, laterError: () => Error = networkError) => {
    const { client, tableName } = await open()
    const options = { tableName, region: 'us-east-1', clock: testClock() }
    await createOutbox({ ...options, client }).transact({ cancels: [ref] })
    const sends: (() => Promise<unknown>)[] = []
    const delaying = through(client, async ({ name }, send) => {
      if (name.startsWith('TransactWriteItems') && sends.push(send) > answered)
        throw sends.length === answered + 1 ? networkError() : laterError()
      return send()
    })
    const outbox = createOutbox({ ...options, client: delaying })
    return {
      write: (more: object) => outbox.transact({ events: [{ ...ref, type: 'due', data: 1, ...more }] }),
      arrive: () => sends[answered]?.(),
    }
  }

  it.for(EVENTS)('has an unknown outcome if its request can still overwrite the placeholder: %j', async (event) => {
    const { write, arrive } = await setup(1)
    await expect(write(event)).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })
    await expect(arrive()).resolves.toBeDefined()
  })

  it.for(EVENTS)('has an unknown outcome if its retries are canceled without reasons: %j', async (event) => {
    const { write, arrive } = await setup(1, () => awsError('TransactionCanceledException'))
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

  it.for(['first', 'rebuilt'])('returns the stored sequence number if its %s request has committed', async (winner) => {
    const { client, tableName } = await open()
    const options = { tableName, region: 'us-east-1', clock: testClock() }
    const other = createOutbox({ ...options, client })
    const grouped = { source: 'shop', type: 'paid', group: 'g', data: 1 }
    const takeNumber = async (): Promise<unknown> => {
      if (winner === 'rebuilt') return other.transact({ events: [grouped] })
      await other.transact({ events: [{ ...ref, type: 'due', data: 1, deliverAt: options.clock.now() + 3_600_000 }] })
      return sends[0]?.()
    }
    const sends: (() => Promise<unknown>)[] = []
    // Only request 2 is answered. The group's next number is taken just before the call rebuilds its request.
    const delaying = through(client, async ({ name }, send) => {
      if (name.startsWith('Query') && sends.length === 2) await takeNumber()
      if (!name.startsWith('TransactWriteItems') || sends.push(send) === 2) return send()
      if (winner === 'rebuilt' && sends.length === 3) await send()
      throw networkError()
    })
    const outbox = createOutbox({ ...options, client: delaying })
    const { events, cancels } = await outbox.transact({ events: [grouped], cancels: [ref] })
    const { Items = [] } = await client.send(new ScanCommand({ TableName: tableName, ConsistentRead: true }))
    const stored = Items.filter(({ id }) => id?.S === events[0]?.id).map(({ sk }) => Number(sk?.S))
    expect(stored).toEqual([events[0]?.sequence])
    expect(cancels).toEqual([{ ...ref, status: winner === 'first' ? 'canceled' : 'unknown' }])
  })
})
