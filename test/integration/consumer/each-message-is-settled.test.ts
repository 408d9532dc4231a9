import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { OutboxError, permanentError } from '../../../src/base/errors.ts'
import { type Handler, type HandlerContext, type HandlerOptions, on } from '../../../src/handler/define/handler.ts'
import { eventId } from '../../support/identity.ts'
import { proves } from '../../support/project/cases.ts'
import { bodyOf, createConsumerKit, FUNCTION_MS, rowNames, START } from '../../support/setups/consumer-kit.ts'

const EVENT = { group: 'a', n: 1 } as const

type Act = (context: HandlerContext, run: number) => unknown

/** Creates a handler that calls `act` and counts its runs in `state.runs`. */
function handler(name: string, act: Act = () => undefined, options: HandlerOptions = {}) {
  const state = { runs: 0 }
  const made: Handler = on('order.placed', name, (_, context) => act(context, ++state.runs), options)
  return Object.assign(made, { state })
}
const failing = (name: string, times = Number.POSITIVE_INFINITY, options?: HandlerOptions) =>
  handler(name, (_, run) => (run <= times ? Promise.reject(new Error('broken')) : undefined), options)

/** Creates a consumer with these handlers, sends it one event, and runs it until the queue is empty. */
async function drained(...handlers: readonly Handler[]) {
  const kit = createConsumerKit({ handlers })
  await kit.send(EVENT)
  await kit.drain()
  return kit
}

describe('a message with two handlers', () => {
  it('reruns only the handler that failed', proves('two-handlers-one-fails'), async () => {
    const [sure, shaky] = [handler('sure'), failing('shaky', 2)]
    const kit = await drained(shaky, sure)
    expect([sure.state.runs, shaky.state.runs]).toEqual([1, 3])
    // The two retry delays are 5 s and 10 s.
    expect(kit.clock.now()).toBe(START + 15_000)
    expect(kit.counts.get('handled')).toBe(2)
  })

  it('is redelivered after the shorter retry delay if both handlers fail', async () => {
    const backoff = { firstSeconds: 60 }
    const kit = createConsumerKit({ handlers: [failing('late', 1, { backoff }), failing('early', 1)] })
    await kit.send(EVENT)
    await kit.invoke()
    expect(kit.comesBackAt()).toBe(START + 5000)
  })

  it(
    'keeps retrying one handler after the other has run out of attempts',
    proves('dead-while-other-retries'),
    async () => {
      const [doomed, shaky] = [failing('doomed', undefined, { maxAttempts: 1 }), failing('shaky', 3)]
      const kit = await drained(doomed, shaky)
      expect([doomed.state.runs, shaky.state.runs]).toEqual([1, 4])
      expect(kit.deadLetters()).toMatchObject([{ rerun: { handlers: ['shop/doomed'] } }])
      expect(kit.counts.get('deadSuppressed')).toBe(3)
    },
  )

  it('produces two DLQ messages if both handlers run out of attempts', proves('two-dead-of-one-message'), async () => {
    const doomed = ['one', 'two'].map((name) => failing(name, undefined, { maxAttempts: 1 }))
    const kit = await drained(...doomed)
    const names = [...kit.deadLetters(), ...kit.deadLetters()].map(({ rerun }) => rerun?.handlers[0])
    expect(names.toSorted()).toEqual(['shop/one', 'shop/two'])
  })
})

describe('handler failures', () => {
  it('a transient OutboxError, such as UNAVAILABLE, does not count as a failed attempt', async () => {
    const codes = ['TRANSACTION_BUSY', 'OUTCOME_UNKNOWN', 'UNAVAILABLE', 'CLAIM_LOST'] as const
    const busy = handler('reserve', (_, run) => {
      const code = codes[run - 1]
      if (code !== undefined) throw new OutboxError(code, 'later')
    })
    const kit = await drained(busy)
    expect(busy.state.runs).toBe(5)
    expect(kit.clock.now()).toBe(START + (5 + 10 + 20 + 40) * 1000)
    expect(kit.row(EVENT, 'reserve')).toMatchObject({ status: 'done', attempts: 0 })
    expect(kit.counts.get('deferred')).toBe(4)
    expect(kit.counts.get('failed')).toBeUndefined()
  })

  it('a schema violation dead-letters the event and names the invalid field', async () => {
    const validate = () => ({ issues: [{ message: 'got 4711', path: ['items', 0, 'total'] }] })
    const schema = { '~standard': { version: 1 as const, vendor: 'test', validate } }
    const kit = await drained(on({ type: 'order.placed', schema }, 'reserve', () => {}))
    expect(kit.deadLetters()).toMatchObject([
      { rerun: { reason: 'the data does not fit the schema at data.items[0].total' } },
    ])
  })
})

it.each([
  [
    'a plain object with a name and a message',
    { name: 'StripeError', message: 'card declined' },
    'StripeError: card declined',
  ],
  ['a plain object with only a message', { message: 'no name' }, 'Error: no name'],
  ['a string', 'text', 'text'],
])('the ledger stores a readable message if a handler throws %s', async (_, thrown, reason) => {
  const kit = await drained(handler('reserve', () => Promise.reject(thrown), { maxAttempts: 1 }))
  expect(kit.row(EVENT, 'reserve')?.failure).toBe(reason)
})

describe('dead-lettering', () => {
  it(
    'resumes after a crash at any step, without duplicating the DLQ message',
    proves('crash-while-dead-lettering'),
    async () => {
      for (const step of ['before-copy', 'after-copy', 'after-mark'] as const) {
        const doomed = handler('reserve', () => Promise.reject(permanentError('broken')))
        const kit = createConsumerKit({ handlers: [doomed] })
        await kit.send(EVENT)
        const reached = Promise.withResolvers<void>()
        const crash = (): Promise<never> => {
          reached.resolve()
          return new Promise(() => {})
        }
        const { queue, ledger } = kit.options
        const dying = kit.consumerWith({
          queue: {
            ...queue,
            deadLetter: async (copy) => {
              if (step === 'before-copy') return crash()
              const outcome = await queue.deadLetter(copy)
              return step === 'after-copy' ? crash() : outcome
            },
          },
          ledger: {
            ...ledger,
            markDead: async (exhausted) => {
              await ledger.markDead(exhausted)
              return crash()
            },
          },
        })
        void kit.invoke(10, dying)
        await reached.promise
        await kit.drain()
        expect(doomed.state.runs, `step ${step}`).toEqual(1)
        expect(kit.left(), `step ${step}`).toEqual(0)
        expect(kit.deadLetters()).toHaveLength(1)
        expect(kit.row(EVENT, 'reserve')?.status).toBe('dead')
      }
    },
  )

  it('waits out a short DLQ outage without counting an attempt', async () => {
    let down = true
    const doomed = failing('reserve', undefined, { maxAttempts: 1 })
    const kit = createConsumerKit({
      handlers: [doomed],
      sqs: {
        failRequest: (action) =>
          down && action === 'SendMessage' && doomed.state.runs > 0
            ? { code: 'ServiceUnavailable', message: '', senderFault: false }
            : undefined,
      },
    })
    await kit.send(EVENT)
    for (let tries = 0; tries < 6; tries++) {
      await kit.invoke()
      await kit.clock.advance((kit.comesBackAt() ?? 0) - kit.clock.now())
    }
    expect(kit.row(EVENT, 'reserve')).toMatchObject({ status: 'failed', attempts: 1 })
    down = false
    await kit.drain()
    expect(doomed.state.runs).toEqual(1)
    expect(kit.deadLetters().length).toEqual(1)
    expect(kit.left()).toEqual(0)
  })

  it('omits message attributes that would exceed the SQS size limit', async () => {
    const kit = createConsumerKit({ handlers: [handler('reserve')] })
    const MessageAttributes = {
      color: { DataType: 'String', StringValue: 'é' },
      raw: { DataType: 'Binary', BinaryValue: new Uint8Array(5) },
    }
    const foreignBytes = Buffer.byteLength('colorStringérawBinary') + 5
    const send = (n: number, bytes: number) =>
      kit.sqs.client.send(
        new SendMessageCommand({
          QueueUrl: kit.sqs.queueUrl,
          MessageBody: 'x'.repeat(bytes - foreignBytes),
          MessageAttributes,
          MessageGroupId: `g${n}`,
          MessageDeduplicationId: String(n),
        }),
      )
    await send(1, 1000)
    await send(2, 1_048_576 - 80)
    await send(3, 1_048_576)
    await kit.drain()
    expect(kit.left()).toBe(0)
    const records = kit.sqs.deadLetters.receive(10).map(({ attributes }) => Object.keys(attributes))
    expect(records).toEqual([['color', 'raw', 'outbox'], ['outbox'], []])
  })

  it('returns a redriven message to the DLQ if its handler no longer exists', async () => {
    const kit = createConsumerKit({ handlers: [handler('sure')] })
    await kit.send({ ...EVENT, rerun: { round: 1, handlers: ['shop/gone'] } })
    await kit.drain()
    await kit.redriveAll()
    await kit.drain()
    expect(kit.counts.get('unknownHandler')).toBe(2)
    expect(kit.deadLetters()).toMatchObject([{ rerun: { round: 3, handlers: ['shop/gone'] } }])
  })
})

describe('handler selection', () => {
  it(
    'an event without a handler becomes a dead letter, unless its type is ignored',
    proves('unhandled-type'),
    async () => {
      for (const ignore of [[], ['order.shipped']]) {
        const sure = handler('sure')
        const kit = createConsumerKit({ handlers: [sure], consumer: { ignore } })
        await kit.send({ ...EVENT, type: 'order.shipped' }, { group: 'a', n: 2 })
        await kit.drain()
        expect(sure.state.runs).toEqual(1)
        expect(kit.left()).toEqual(0)
        expect(kit.counts.get('unhandledType')).toBe(ignore.length === 0 ? 1 : undefined)
        expect(kit.deadLetters().map(({ rerun }) => rerun?.reason)).toEqual(
          ignore.length === 0 ? ['no handler takes this type'] : [],
        )
      }
    },
  )

  it(
    'an event of an unknown type is retried for ten minutes, in case a deployment adds its handler',
    proves('new-type-in-canary'),
    async () => {
      const kit = createConsumerKit({ handlers: [handler('sure')] })
      await kit.send({ group: 'a', n: 1, type: 'order.shipped' }, { group: 'b', n: 2, type: 'order.lost' })
      expect(await kit.invoke()).toMatchObject({ received: 2, kept: 2 })
      await kit.clock.advance(5000)
      let shipped = 0
      const deployed = kit.consumerWith({ handlers: [on('order.shipped', 'ship', () => shipped++)] })
      expect(await kit.invoke(10, deployed)).toMatchObject({ received: 2, kept: 1 })
      await kit.drain()
      expect(shipped).toEqual(1)
      expect(kit.deadLetters().length).toEqual(1)
      expect(kit.clock.now()).toEqual(START + 600_000)
    },
  )

  it('a dead letter without a handler can be redriven once a handler is deployed', async () => {
    const kit = createConsumerKit({ handlers: [handler('sure')] })
    await kit.send({ ...EVENT, type: 'order.shipped' })
    await kit.drain()
    await kit.redriveAll()
    let shipped = 0
    const deployed = kit.consumerWith({ handlers: [on('order.shipped', 'ship', () => shipped++)] })
    expect(await kit.invoke(10, deployed)).toMatchObject({ received: 1, kept: 0 })
    expect(shipped).toEqual(1)
    expect(kit.deadLetters()).toEqual([])
  })

  it('a replay reruns only the selected handler', proves('replay-to-done-handler'), async () => {
    const [one, two] = [handler('one'), handler('two')]
    const kit = await drained(one, two)
    const replay = { ...EVENT, rerun: { round: START, handlers: ['shop/two'] } }
    await kit.send(replay, replay)
    await kit.drain()
    expect([one.state.runs, two.state.runs]).toEqual([1, 2])
  })

  it('a replay runs no handler of a different consumer or event type', async () => {
    const [one, two] = [handler('one'), on('order.shipped', 'two', () => {})]
    const kit = createConsumerKit({ handlers: [one, two] })
    await kit.send({ ...EVENT, rerun: { round: START, handlers: ['other/one', 'shop/two'] } })
    await kit.drain()
    expect(one.state.runs).toEqual(0)
    expect(kit.left()).toEqual(0)
    expect(kit.deadLetters()).toEqual([])
    await kit.send({ ...EVENT, rerun: { round: START, handlers: ['shop/gone'] } })
    await kit.send({ ...EVENT, n: 2, rerun: { round: START, attempts: 8, handlers: ['other/one'] } })
    await kit.drain()
    expect(kit.counts.get('unknownHandler')).toBe(2)
    expect(kit.deadLetters()).toMatchObject([
      { rerun: { handlers: ['shop/gone'] } },
      { rerun: { handlers: ['other/one'] } },
    ])
  })

  it('two consumers can share a ledger and have handlers of the same name', proves('same-handler-name'), async () => {
    const sure = handler('sure')
    const kit = await drained(sure)
    await kit.send(EVENT)
    const mail = kit.consumerWith({ name: 'mail' })
    await kit.invoke(10, ({ Records }, context) =>
      mail(
        {
          Records: Records.map((one) => ({
            ...one,
            eventSourceARN: `${one.eventSourceARN}`.replace(/[^:]*$/, 'mail.fifo'),
          })),
        },
        context,
      ),
    )
    expect(sure.state.runs).toBe(2)
  })

  it('one function can pass each batch to two consumers', async () => {
    const sure = handler('sure')
    const kit = createConsumerKit({ handlers: [sure] })
    const [shop, mail] = [kit.consumerWith({}), kit.consumerWith({ name: 'mail' })]
    await kit.send(EVENT)
    await kit.invoke(10, (...given) => shop(...given).then(() => mail(...given)))
    expect(sure.state.runs).toBe(2)
  })
})

describe("a consumer's queue", () => {
  it(
    'can mix CloudEvents, EventBridge, SNS and custom messages, with each event handled once',
    proves('own-format'),
    async () => {
      const TopicArn = 'arn:aws:sns:eu-west-1:123456789012:payments'
      const bodies = [
        { kind: 'paid', number: 7 },
        { id: 'e-1', source: 'aws.s3', 'detail-type': 'Object Created', detail: { key: 'a.jpg' } },
        { Type: 'Notification', MessageId: 'n-1', TopicArn, Message: '{"paid":7}' },
        { nobody: 'knows this' },
      ].map((body) => JSON.stringify(body))
      const handled: string[] = []
      const types = ['order.placed', 'paid', 'Object Created', 'payments']
      const kit = createConsumerKit({
        sqs: { queueName: 'queue' },
        handlers: types.map((type) => on(type, 'note', (event) => void handled.push(`${event.type} ${event.id}`))),
        consumer: {
          decode: (body) => {
            const { kind, number, ...data } = JSON.parse(body)
            return kind && { id: String(number), source: 'old-shop', type: kind, data }
          },
        },
      })
      for (const MessageBody of [...bodies, ...bodies, bodyOf(EVENT), bodyOf(EVENT)])
        await kit.sqs.client.send(new SendMessageCommand({ QueueUrl: kit.sqs.queueUrl, MessageBody }))
      await kit.drain()
      const id = eventId(rowNames(EVENT))
      expect(handled.toSorted()).toEqual(['Object Created e-1', `order.placed ${id}`, 'paid 7', 'payments n-1'])
      const letters = kit.deadLetters()
      expect(letters.length).toEqual(2)
      expect(letters[0]?.rerun?.reason).toEqual('the body is not a CloudEvents 1.0 event')
    },
  )
})

describe('a consumer', () => {
  it('retries a message with exponential backoff while the ledger is down', proves('ledger-unreachable'), async () => {
    const sure = handler('sure')
    const kit = createConsumerKit({ handlers: [sure] })
    await kit.send(EVENT)
    const delays: number[] = []
    for (let tries = 0; tries < 10; tries++) {
      kit.store.faults.push('outage')
      expect(await kit.invoke()).toMatchObject({ received: 1, kept: 1 })
      const delay = (kit.comesBackAt() ?? 0) - kit.clock.now()
      delays.push(delay / 1000)
      await kit.clock.advance(delay)
    }
    expect(delays).toEqual([5, 10, 20, 40, 80, 160, 300, 300, 300, 300])
    expect(sure.state.runs).toEqual(0)
    expect(kit.store.all().length).toEqual(0)
    expect(kit.counts.get('ledgerUnavailable')).toEqual(10)
    await kit.invoke()
    expect(sure.state.runs).toEqual(1)
    expect(kit.left()).toEqual(0)
    expect(kit.row(EVENT, 'sure')).toMatchObject({ status: 'done', attempts: 0 })
  })

  it("stores a handler's result once a short ledger outage has ended", async () => {
    const sure = handler('sure', () => void kit.store.faults.push('outage', 'outage', 'outage'))
    const kit = createConsumerKit({ handlers: [sure] })
    await kit.send(EVENT)
    const answer = kit.invoke()
    await kit.pass(FUNCTION_MS)
    expect(await answer).toMatchObject({ kept: 0 })
    expect(kit.row(EVENT, 'sure')).toMatchObject({ status: 'done', attempts: 0 })
  })

  it('runs a handler again if the result cannot be stored before the Lambda timeout', async () => {
    const sure = handler('sure', (_, run) => void kit.store.faults.push(...Array(run === 1 ? 99 : 0).fill('outage')))
    const kit = createConsumerKit({ handlers: [sure] })
    await kit.send(EVENT)
    const answer = kit.invoke()
    await kit.pass(FUNCTION_MS)
    expect(await answer).toMatchObject({ kept: 1 })
    kit.store.faults.length = 0
    await kit.drain()
    expect(sure.state.runs).toBe(2)
    expect(kit.counts.get('takenOver')).toBe(1)
    expect(kit.row(EVENT, 'sure')).toMatchObject({ status: 'done', attempts: 0 })
  })

  it('counts no attempt if the request to claim an interrupted event times out', async () => {
    const sure = handler('sure', (_, run) => void kit.store.faults.push(...Array(run === 1 ? 99 : 0).fill('outage')))
    const kit = createConsumerKit({ handlers: [sure] })
    const unheard = kit.consumerWith({
      ledger: {
        ...kit.ledger,
        claim: async (request) => {
          const outcome = await kit.ledger.claim(request)
          if (!request.alone || outcome.status !== 'claimed') return outcome
          kit.store.faults.push('outage', 'outage', 'outage')
          return { status: 'unavailable', reason: 'TimeoutError', claim: outcome.claim }
        },
      },
    })
    await kit.send(EVENT)
    const first = kit.invoke()
    await kit.pass(FUNCTION_MS)
    await first
    kit.store.faults.length = 0
    await kit.clock.advance((kit.comesBackAt() ?? 0) - kit.clock.now())
    const second = kit.invoke(10, unheard)
    await kit.pass(FUNCTION_MS)
    expect(await second).toMatchObject({ received: 1, kept: 1 })
    expect(kit.row(EVENT, 'sure')).toMatchObject({ status: 'failed', attempts: 0 })
    await kit.drain()
    expect(sure.state.runs).toBe(2)
    expect(kit.row(EVENT, 'sure')).toMatchObject({ status: 'done', attempts: 0 })
  })

  it(
    'does not overwrite the result of another process that has taken over the event',
    proves('late-worker'),
    async () => {
      for (const [second, kept] of [
        ['failed', 1],
        ['done', 0],
      ] as const) {
        const gate = Promise.withResolvers<void>()
        const paused = handler('sure', (_, run) => {
          if (run === 1) return gate.promise
          return second === 'failed' ? Promise.reject(new Error('broken')) : undefined
        })
        const kit = createConsumerKit({ handlers: [paused] })
        await kit.send(EVENT)
        const late = kit.invoke()
        while (paused.state.runs === 0) await new Promise((resolve) => setImmediate(resolve))
        await kit.clock.advance((kit.comesBackAt() ?? 0) - kit.clock.now())
        await kit.invoke()
        const row = kit.row(EVENT, 'sure')
        expect(row?.status).toBe(second)
        gate.resolve()
        expect(await late).toMatchObject({ kept })
        expect(kit.row(EVENT, 'sure')).toEqual(row)
        expect(kit.counts.get('claimLost')).toBe(1)
      }
    },
  )
})
