import { describe, expect, it, onTestFinished } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { discardRelated, forget } from '../../../src/ops/index.ts'
import { createPublisher, createSqsPublisher, type Publisher } from '../../../src/relay/index.ts'
import { startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { DAY } from '../../support/durations.ts'
import { silent } from '../../support/setups/pipeline.ts'

const WAIT = { timeoutMs: 60_000 }
const WHY = { by: 'ann', reason: 'a mistake' }

/** A consumer's queue that can fail, beside an idle webhook. No sweeper runs. */
async function start() {
  const aws = await startLocalAws({ speed: 3 })
  onTestFinished(() => aws.stop())
  const { dynamo, sqs, clock, outboxTable, ledgerTable } = aws
  const queue = await aws.createQueue('orders', { deadLetter: true })
  const handled: unknown[] = []
  const handlers = [on('placed', 'note', ({ data }) => void handled.push(data))]
  aws.startConsumer({ queue, name: 'shop', handlers, logger: silent })
  const real = createSqsPublisher({ client: sqs, queueUrl: queue.url })
  const fault = { isOn: false, failures: 0 }
  const publish: Publisher['publish'] = async (messages, signal) =>
    fault.isOn ? messages.map(() => ({ status: 'failed', reason: 'RequestThrottled' })) : real.publish(messages, signal)
  const webhook = createPublisher({ name: 'webhook', send: async () => ({ status: 'accepted' }) })
  const count = (metric: string): void => {
    if (metric === 'sendFailed') fault.failures += 1
  }
  const routes = [
    { type: 'placed', to: { ...real, publish } },
    { type: 'idle', to: webhook },
  ]
  await aws.startRelay({ routes, logger: silent, telemetry: { count } })
  const outbox = createOutbox({ client: dynamo, tableName: outboxTable, clock })
  const write = (key: string, more = {}) =>
    outbox.transact({ events: [{ source: 'shop', type: 'placed', key, data: key, ...more } as NewEvent] })
  /** Fails until the relay has given up on an event that `act` causes, and `meanwhile` has ended. */
  const failBriefly = async (act: () => Promise<unknown>, meanwhile?: () => Promise<unknown>): Promise<void> => {
    Object.assign(fault, { isOn: true, failures: 0 })
    const acted = act()
    await waitFor(() => fault.failures > 0, WAIT)
    await meanwhile?.()
    // A retry that is still running may have read its row before `meanwhile` changed it.
    for (const name of ['wake-ups', 'hand-overs.fifo'])
      await waitFor(() => aws.queue(`relay-1-${name}`).depth().invisible === 0, WAIT)
    fault.isOn = false
    await acted
    await aws.idle(WAIT)
  }
  const consumers = [{ name: 'shop', queueUrl: queue.url, deadLetterQueueUrl: queue.deadLetterUrl ?? '', ledgerTable }]
  return { aws, handled, write, failBriefly, system: { dynamo, sqs, clock, outboxTable, consumers } }
}

describe('in the test kit, a brief fault ends without a sweeper', () => {
  it('before, during and after skipToNextEvent, and idle() does not wait for the remaining retries', async () => {
    const { aws, handled, write, failBriefly } = await start()
    await failBriefly(() => write('before'))
    expect(aws.queue('relay-1-wake-ups').depth().delayed).toBeGreaterThan(0)
    await write('timer', { deliverAt: aws.clock.now() + DAY })
    await failBriefly(() => aws.skipToNextEvent(WAIT))
    await failBriefly(() => write('after', { group: 'g' }))
    expect(handled).toEqual(['before', 'timer', 'after'])
  })

  it('if SQS is down beside another kind of destination', async () => {
    const { aws, handled, write, failBriefly } = await start()
    aws.setSqsOutage(true)
    await failBriefly(
      () => write('a'),
      async () => {
        await waitFor(() => aws.queue('relay-1-wake-ups').depth().delayed > 0, WAIT)
        aws.setSqsOutage(false)
      },
    )
    expect(handled).toEqual(['a'])
  })
})

it.each([
  ['without a group', {}],
  ['in a group', { group: 'g' }],
])('an event %s is not handled if it is forgotten or discarded before its retry', async (_, more) => {
  const { aws, handled, write, failBriefly, system } = await start()
  await write('first', more)
  await aws.idle(WAIT)
  await failBriefly(
    () => write('forgotten', more),
    () => forget(system, { source: 'shop', key: 'forgotten' }, { ...WHY, undelivered: true }),
  )
  await failBriefly(
    () => write('discarded', more),
    () => discardRelated(system, { source: 'shop', key: 'discarded' }, WHY),
  )
  await write('last', more)
  await aws.idle(WAIT)
  expect(handled).toEqual(['first', 'last'])
})

it("a slow webhook that fails its first ten calls gets the event once, and before the relay's third retry", async () => {
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())
  let calls = 0
  const send = async (): Promise<{ status: 'accepted' }> => {
    if (++calls <= 10) throw new Error('unavailable')
    await aws.clock.sleep(1500)
    return { status: 'accepted' }
  }
  const routes = ['placed', 'idle'].map((type) => ({ type, to: createPublisher({ name: type, send }) }))
  await aws.startRelay({ routes, logger: silent })
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  await outbox.transact({ events: [{ source: 'shop', type: 'placed', data: {} }] })
  await aws.idle(WAIT)
  expect(calls).toBe(11)
  expect(aws.queue('relay-1-wake-ups').depth().delayed).toBeGreaterThanOrEqual(3)
})
