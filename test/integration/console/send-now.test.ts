import { expect, it, onTestFinished } from 'vitest'
import { sendNow } from '../../../src/console/dev/send-now.ts'
import { findEvents, listTimers } from '../../../src/console/views/event-lists.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createOutbox } from '../../../src/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { startLocalAws } from '../../../src/testing/index.ts'

const TIMER = { source: 'shop', timer: 'unpaid/17' }

async function start() {
  const aws = await startLocalAws()
  onTestFinished(aws.stop)
  const { dynamo, sqs, outboxTable } = aws
  const { url } = await aws.createQueue('shop', { fifo: false })
  const table = { client: dynamo, tableName: outboxTable }
  const outbox = createOutbox(table)
  const system = checkSystem('dev', { dynamo, sqs, outboxTable, consumers: [] })
  const relay = { ...table, routes: [{ source: 'shop', to: createSqsPublisher({ client: sqs, queueUrl: url }) }] }
  const schedule = async (names: object = TIMER) => {
    const event = { source: 'shop', type: 'order.expired', data: {}, deliverAt: Date.now() + 86_400_000, ...names }
    return (await outbox.transact({ events: [event] })).events[0]?.id ?? ''
  }
  return {
    dynamo,
    system,
    schedule,
    send: (id: string) => sendNow(system, relay, id),
    cancel: async () => (await outbox.transact({ cancels: [TIMER] })).cancels?.[0]?.status,
    sent: () =>
      aws
        .queue(url)
        .receive(10)
        .map(({ body }) => JSON.parse(body).id),
  }
}

it.each([TIMER, { key: 'k' }, {}])('two clicks at once send only the chosen event, and once: %j', async (names) => {
  const { system, schedule, send, sent } = await start()
  const other = await schedule({})
  const id = await schedule(names)
  const results = await Promise.allSettled([send(id), send(id)])
  expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
  expect(sent()).toEqual([id])
  expect((await listTimers(system)).events).toMatchObject([{ id: other }])
})

it('a cancellation after "Send now" is too late', async () => {
  const { schedule, send, cancel } = await start()
  await send(await schedule())
  expect(await cancel()).toBe('too-late')
})

it('a cancellation between the read and the write wins', async () => {
  const { dynamo, schedule, send, cancel, sent } = await start()
  const id = await schedule()
  let status: string | undefined
  dynamo.middlewareStack.add((next, { commandName }) => async (request) => {
    if (commandName === 'BatchExecuteStatementCommand') status ??= await cancel()
    return next(request)
  })
  await expect(send(id)).rejects.toThrow('is not scheduled')
  expect(status).toBe('canceled')
  expect(sent()).toEqual([])
})

it("the id of a rescheduled event does not send the timer's new event", async () => {
  const { system, schedule, send } = await start()
  const old = await schedule()
  const id = await schedule()
  await expect(send(old)).rejects.toThrow('is not scheduled')
  expect((await findEvents(system, TIMER.timer, undefined)).events).toMatchObject([{ id, stateName: 'scheduled' }])
})

it('a request without an id is rejected', async () => {
  const { send } = await start()
  await expect(send(undefined as never)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
})

it('a failed write is reported, and leaves the event scheduled', async () => {
  const { dynamo, system, schedule, send } = await start()
  const id = await schedule()
  dynamo.middlewareStack.add((next, { commandName }) => async (request) => {
    if (commandName !== 'BatchExecuteStatementCommand') return next(request)
    return { response: {}, output: { $metadata: {}, Responses: [{ Error: { Code: 'ThrottlingError' as const } }] } }
  })
  await expect(send(id)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  expect((await listTimers(system)).events).toMatchObject([{ id }])
})
