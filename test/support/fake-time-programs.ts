import { afterEach, expect, it, vi } from 'vitest'
import type * as ConsumerEntry from '../../src/consumer/index.ts'
import type * as MainEntry from '../../src/index.ts'
import type * as TestingEntry from '../../src/testing/index.ts'

type Api = typeof MainEntry & typeof ConsumerEntry & typeof TestingEntry

const fakeTimers = () => vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] })

/** Tests as users write them, in which fake time passes the deadline while a request is on its way. */
export function testWithFakeTime(api: Api): void {
  afterEach(() => void vi.useRealTimers())

  function invoke(options: { clock?: TestingEntry.Clock }) {
    const handle = vi.fn()
    const consumer = api.createConsumer({
      ...options,
      name: 'shop',
      handlers: [api.on('t', 'note', handle)],
      ledger: api.createLedger({ ...options, client: api.createFakeDynamo().client, tableName: 'ledger' }),
      queue: { setVisibility: async (_, entries) => entries.map(() => 'changed'), deadLetter: vi.fn() },
    })
    const body = JSON.stringify({ specversion: '1.0', id: 'e1', source: 'shop', type: 't', data: {} })
    const response = consumer({ Records: [api.sqsRecord({ body })] }, { getRemainingTimeInMillis: () => 30_000 })
    return { handle, response }
  }

  /** Starts the kit under fake timers, and skips two minutes during the first claim. */
  async function startSkippingKit() {
    const aws = await api.startLocalAws()
    fakeTimers()
    const skip = vi.fn().mockImplementationOnce(() => vi.advanceTimersByTimeAsync(120_000))
    aws.dynamo.middlewareStack.add((next) => async (request) => {
      const response = await next(request)
      if (JSON.stringify(request.input).includes('INSERT')) await skip()
      return response
    })
    return Object.assign(aws, { skip })
  }

  it('a consumer handles its event although the test advances a manual clock by a minute', async () => {
    const clock = api.createManualClock()
    const { handle, response } = invoke({ clock })
    await clock.advance(60_000)
    expect(await response).toEqual({ batchItemFailures: [] })
    expect(handle).toHaveBeenCalledOnce()
  })

  it('a consumer handles its event although the test runs all fake timers', async () => {
    fakeTimers()
    const { handle, response } = invoke({})
    await vi.runAllTimersAsync()
    expect(await response).toEqual({ batchItemFailures: [] })
    expect(handle).toHaveBeenCalledOnce()
  })

  it('processOnce handles its event although the test skips its lease', async () => {
    await using aws = await startSkippingKit()
    const ledger = api.createLedger({ client: aws.dynamo, tableName: aws.ledgerTable })
    const outcome = await api.processOnce(ledger, { consumer: 'shop', handler: 'note', eventId: 'e1' }, () => 7)
    expect(outcome).toEqual({ status: 'handled', result: 7 })
    expect(aws.skip).toHaveBeenCalled()
  })

  it('runHandler runs its handler although the test skips its deadline', async () => {
    await using aws = await startSkippingKit()
    const handle = vi.fn()
    await aws.runHandler(api.on('t', 'note', handle), { data: {} })
    expect(handle).toHaveBeenCalledOnce()
    expect(aws.skip).toHaveBeenCalled()
  })

  it("deliverTo runs a handler at the first delivery although the test skips the consumer's deadline", async () => {
    await using aws = await startSkippingKit()
    const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
    const handle = vi.fn()
    await aws.deliverTo({ name: 'shop', handlers: [api.on('t', 'note', handle)], logger })
    const outbox = api.createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
    await outbox.transact({ events: [{ source: 'shop', type: 't', data: {} }] })
    await api.waitFor(() => handle.mock.calls.length + logger.warn.mock.calls.length > 0)
    expect(logger.warn).not.toHaveBeenCalled()
    expect(handle).toHaveBeenCalledOnce()
    expect(aws.skip).toHaveBeenCalled()
  })
}
