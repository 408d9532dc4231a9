import { SendMessageCommand } from '@aws-sdk/client-sqs'
import middy from '@middy/core'
import eventNormalizer from '@middy/event-normalizer'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { instrumentConsumer } from '../../../functions/middleware.ts'
import { EXIT_HOOK_KEY } from '../../../src/consumer/exit.ts'
import { type Consumer, createConsumer, on, permanentError } from '../../../src/consumer/index.ts'
import { listenToOutput } from '../../support/output.ts'
import { bodyOf, createConsumerKit, FUNCTION_MS } from '../../support/setups/consumer-kit.ts'

afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

const inRequest =
  (awsRequestId: string, handler: (event: never, context: never) => Promise<unknown>): Consumer =>
  (event, context) =>
    handler(event as never, { ...context, awsRequestId } as never) as never

describe('the middy middleware `instrumentConsumer`', () => {
  const handlers = [on('order.placed', 'ship', (_, { logger }) => logger.info('shipped', {}))]

  it('emits CloudWatch metrics and adds the Lambda request id to logs', async () => {
    vi.stubEnv('POWERTOOLS_LOGGER_LOG_EVENT', 'true')
    const lines = listenToOutput()
    const kit = createConsumerKit({ handlers })
    const { logger: _, telemetry: __, ...options } = kit.options
    const handler = middy(createConsumer(options)).use(instrumentConsumer())
    for (const n of [1, 2]) {
      await kit.send({ n })
      await kit.invoke(10, inRequest(`request-${n}`, handler))
    }
    const CloudWatchMetrics = [{ Namespace: 'DynamoDBOutbox', Dimensions: [['service', 'Table']] }]
    expect(lines()).toMatchObject(
      [1, 2].flatMap((n) => [
        { message: 'shipped', service: 'shop', handler: 'shop/ship', function_request_id: `request-${n}` },
        { _aws: { CloudWatchMetrics }, service: 'shop', Table: 'ledger', Handled: 1 },
      ]),
    )
  })

  it('keeps a custom logger and telemetry that were passed to the consumer', async () => {
    const lines = listenToOutput()
    const kit = createConsumerKit({ handlers })
    await kit.send({ n: 1 })
    await kit.invoke(10, inRequest('r', middy(kit.consumer).use(instrumentConsumer())))
    expect(kit.lines).toMatchObject([{ message: 'shipped' }])
    expect(kit.counts.get('handled')).toBe(1)
    expect(lines()).toMatchObject([{ Handled: 1 }])
  })

  it('flushes metrics before a hung handler forces the process to exit', async () => {
    const lines = listenToOutput()
    const hang = on('order.placed', 'hang', () => new Promise(() => {}), { timeoutSeconds: 1 })
    const kit = createConsumerKit({ handlers: [hang] })
    const handler = middy(kit.consumer, { timeoutEarlyInMillis: 0 }).use(instrumentConsumer())
    let atExit: unknown
    const exit = { [Symbol.for(EXIT_HOOK_KEY)]: () => (atExit = lines()) }
    await kit.send({ n: 1 })
    const invoked = kit.invoke(10, (event, context) => inRequest('r', handler)(event, { ...context, ...exit }))
    await kit.pass(5000)
    await invoked
    expect(atExit).toMatchObject([{ HandlerFailed: 1 }])
    expect(lines()).toHaveLength(1)
  })

  it('throws if it is given any options', () => {
    expect(() => Reflect.apply(instrumentConsumer, undefined, [{ name: 'shop' }])).toThrow('has no options')
  })
})

describe("a consumer behind middy's event normalizer", () => {
  const event = bodyOf({ n: 1, data: { text: '{"ü":1}' } })
  const sns = (Message: string) =>
    JSON.stringify({ Type: 'Notification', MessageId: 'm', TopicArn: 'arn:aws:sns:r:1:order.placed', Message })

  it.each([
    ['an event', event, { text: '{"ü":1}' }],
    ['an event from EventBridge', `{"id":"e","source":"s","detail-type":"t","detail":${event}}`, { text: '{"ü":1}' }],
    ['an event from SNS', sns(event), { text: '{"ü":1}' }],
    ['arbitrary JSON from SNS', sns('{"a":1}'), { a: 1 }],
    ['plain text from SNS', sns('hello'), 'hello'],
    ['a JSON array that a custom `decode` reads', '[1,2]', '[1,2]'],
  ])('keeps the original message body when dead-lettering %s', async (_, MessageBody, data) => {
    const seen: unknown[] = []
    const refuse = on('order.placed', 'refuse', (handled) => {
      seen.push(handled.data)
      throw permanentError('no')
    })
    const decode = (body: string) =>
      body.startsWith('[') ? { id: '1', source: 's', type: 'order.placed', data: body } : undefined
    const kit = createConsumerKit({ handlers: [refuse], consumer: { decode } })
    const message = { QueueUrl: kit.sqs.queueUrl, MessageBody, MessageGroupId: 'g', MessageDeduplicationId: 'd' }
    await kit.sqs.client.send(new SendMessageCommand(message))
    await kit.invoke(10, inRequest('r', middy(kit.consumer).use(eventNormalizer())))
    expect(seen).toEqual([data])
    expect(kit.deadLetters()).toMatchObject([{ body: MessageBody }])
    expect(kit.left()).toBe(0)
  })
})

describe("a consumer under middy's early timeout", () => {
  /**
   * Triggers middy's early timeout while the first of a group's two events is being handled. `steps` lists what
   * happened, in order.
   */
  async function timeOut() {
    const steps: string[] = []
    vi.spyOn(process, 'exit').mockImplementation((code) => steps.push(`exit ${code}`) as never)
    const started = Promise.withResolvers<void>()
    const slow = on('order.placed', 'slow', ({ sequence }, { signal }) => {
      steps.push(`handle ${sequence}`)
      started.resolve()
      return new Promise((resolve) => signal.addEventListener('abort', resolve))
    })
    const kit = createConsumerKit({ handlers: [slow] })
    await kit.send({ group: 'g', n: 1 }, { group: 'g', n: 2 })
    const timeoutEarlyResponse = () => steps.push('answer')
    // middy uses a real timer. Start it only once the handler is running, so that the test does not depend on machine
    // speed.
    const { kept } = await kit.invoke(10, async (event, context) => {
      const early = new AbortController()
      const running = Reflect.apply(kit.consumer, undefined, [event, context, { signal: early.signal }])
      await started.promise
      const handler = middy({ timeoutEarlyInMillis: FUNCTION_MS, timeoutEarlyResponse }).handler(
        (_, __, { signal }) => {
          signal.addEventListener('abort', () => early.abort())
          return running
        },
      )
      await handler(event, context as never)
      return running
    })
    return { steps, kept, lines: kit.lines }
  }

  it('exits the process on Lambda before middy can return a response', async () => {
    vi.stubEnv('AWS_LAMBDA_INITIALIZATION_TYPE', 'on-demand')
    expect((await timeOut()).steps.slice(0, 2)).toEqual(['handle 1', 'exit 1'])
  })

  it('aborts the running handler instead of exiting when outside Lambda', async () => {
    const { steps, kept, lines } = await timeOut()
    expect({ steps, kept }).toEqual({ steps: ['handle 1', 'answer'], kept: 2 })
    expect(lines[0]).toMatchObject({ level: 'error', message: expect.stringContaining('timeoutEarlyInMillis: 0') })
  })

  it('declares no third parameter, which Lambda would mistake for a callback', () => {
    expect(createConsumerKit({ handlers: [on('a', 'a', () => {})] }).consumer).toHaveLength(2)
  })
})
