import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/transact/create-outbox.ts'
import { describeOnBoth } from '../../support/both-dynamos.ts'
import { testClock } from '../../support/clock.ts'
import { awsError, networkError } from '../../support/faults.ts'
import { through } from '../../support/through.ts'

const ref = { source: 'shop', key: 'timeout/1' }

describeOnBoth('a cancellation of an unwritten event whose first request arrives late', 'outboxTable', (open) => {
  const setup = async () => {
    const clock = testClock()
    const { client, tableName, get } = await open()
    const options = { tableName, region: 'us-east-1', clock }
    const other = createOutbox({ ...options, client })
    const Update = {
      TableName: tableName,
      Key: { pk: { S: 'counter' }, sk: { S: '-' } },
      UpdateExpression: 'ADD n :one',
      ExpressionAttributeValues: { ':one': { N: '1' } },
    }
    const sends: (() => Promise<unknown>)[] = []
    /** Request 1 times out, request 2 finds no event, and request 3 is the rebuilt one. */
    const cancel = (before: (request: number) => unknown = () => {}) => {
      const delaying = through(client, async ({ name }, send) => {
        if (!name.startsWith('TransactWriteItems')) return send()
        if (sends.push(send) === 1) throw networkError()
        await before(sends.length)
        return send()
      })
      return createOutbox({ ...options, client: delaying }).transact({ writes: [{ Update }], cancels: [ref] })
    }
    return {
      cancel,
      other,
      schedule: () =>
        other.transact({ events: [{ ...ref, type: 'due', data: 1, deliverAt: clock.now() + 3_600_000 }] }),
      arrive: () => sends[0]?.(),
      applied: async () => (await get({ pk: 'counter', sk: '-' }))?.['n']?.N,
    }
  }

  it('is applied once if the event is written after the call', async () => {
    const { cancel, schedule, arrive, applied } = await setup()
    expect(await cancel()).toMatchObject({ cancels: [{ status: 'unknown' }] })
    await schedule()
    await expect(arrive()).rejects.toMatchObject({ name: 'TransactionCanceledException' })
    expect(await applied()).toBe('1')
  })

  it.for([0, 1])('is applied once if that request commits first, and %i other calls cancel too', async (others) => {
    const { cancel, other, schedule, arrive, applied } = await setup()
    const result = await cancel(async (request) => {
      if (request !== 3) return
      await schedule()
      await arrive()
      if (others > 0) await other.transact({ cancels: [ref] })
    })
    expect([result.cancels?.[0]?.status, await applied()]).toEqual(['canceled', '1'])
  })

  it.for(['ThrottlingException', 'AccessDeniedException'])('has an unknown outcome after %s', async (name) => {
    const { cancel, schedule, arrive, applied } = await setup()
    const canceling = cancel((request) => request >= 3 && Promise.reject(awsError(name)))
    await expect(canceling).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })
    await schedule()
    await arrive()
    expect(await applied()).toBe('1')
  })
})
