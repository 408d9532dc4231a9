import { TransactWriteItemsCommand, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { testClock } from '../../support/clock.ts'
import { awsError, networkError } from '../../support/faults/faults.ts'
import { through } from '../../support/faults/through.ts'
import { describeOnBoth } from '../../support/services/both-dynamos.ts'

const ref = { source: 'shop', key: 'timeout/1' }
const OPTIONS = ['no option', 'send'] as const
type Option = (typeof OPTIONS)[number]

describeOnBoth('a cancellation whose first request arrives late or twice', 'outboxTable', (open) => {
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
    const call = { writes: [{ Update }], cancels: [ref] }
    /** Request 1 times out, request 2 finds no event, a read confirms that, and request 3 is the rebuilt one. */
    const cancel = (before: (request: number | 'read') => unknown = () => {}, option: Option = 'no option') => {
      const delaying = through(client, async ({ name }, send) => {
        if (name.startsWith('TransactGetItems') && sends.length === 2) await before('read')
        if (!name.startsWith('TransactWriteItems')) return send()
        if (sends.push(send) === 1) throw networkError()
        await before(sends.length)
        return send()
      })
      const send = (input: object) => delaying.send(new TransactWriteItemsCommand(input as TransactWriteItemsInput))
      const more = { 'no option': {}, send: { send } }[option]
      return createOutbox({ ...options, client: delaying }).transact({ ...call, ...more })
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

  const races = OPTIONS.flatMap((option) =>
    (['read', 3] as const).flatMap((moment) => [0, 1].map((others) => ({ option, moment, others }))),
  )
  it.for(races)('is applied once if that request commits first: %j', async ({ option, moment, others }) => {
    const { cancel, other, schedule, arrive, applied } = await setup()
    const result = await cancel(async (request) => {
      if (request !== moment) return
      await schedule()
      await arrive()
      if (others > 0) await other.transact({ cancels: [ref] })
    }, option)
    expect(result.cancels?.[0]?.status).toEqual('canceled')
    expect(await applied()).toEqual('1')
  })

  it.for(['read', 3] as const)('is applied once if another call cancels the event first: %s', async (moment) => {
    const { cancel, other, schedule, arrive, applied } = await setup()

    const result = await cancel(async (request) => {
      if (request !== moment) return
      await schedule()
      await other.transact({ cancels: [ref] })
    })

    expect(result).toMatchObject({ cancels: [{ status: 'canceled' }] })
    await expect(arrive()).rejects.toMatchObject({ name: 'TransactionCanceledException' })
    expect(await applied()).toBe('1')
  })

  it('has an unknown outcome if it cannot find out who has canceled the event first', async () => {
    const { cancel, other, schedule, arrive, applied } = await setup()
    const canceling = cancel(async (request) => {
      if (request === 2) return
      if (request !== 'read') throw awsError('ThrottlingException')
      await schedule()
      await arrive()
      await other.transact({ cancels: [ref] })
    })
    await expect(canceling).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })
    expect(await applied()).toBe('1')
  })

  it.for(['ThrottlingException', 'AccessDeniedException'])('has an unknown outcome after %s', async (name) => {
    const { cancel, schedule, arrive, applied } = await setup()
    const canceling = cancel((request) => request !== 'read' && request >= 3 && Promise.reject(awsError(name)))
    await expect(canceling).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })
    await schedule()
    await arrive()
    expect(await applied()).toBe('1')
  })
})
