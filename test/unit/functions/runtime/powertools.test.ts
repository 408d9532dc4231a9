import middy from '@middy/core'
import type { Context } from 'aws-lambda'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createPowertools } from '../../../../functions/runtime/powertools.ts'
import { NO_METRICS_VARIABLE } from '../../../../src/deployment/settings.ts'
import { listenToOutput } from '../../../support/output.ts'

afterEach(() => vi.restoreAllMocks())

const CONTEXT = { functionName: 'relay', awsRequestId: 'request-1' } as Context

function createInstruments(service: string, table: string) {
  const { middleware, ...powertools } = createPowertools(service, table)
  const instrument = <Event>(handler: (event: Event) => Promise<unknown>) => middy<Event>(handler).use(middleware)
  return { ...powertools, instrument }
}

describe('Powertools on middy', () => {
  it('writes the metrics of an invocation in one line, in the namespace and dimensions of the alarms', async () => {
    const lines = listenToOutput()
    const { telemetry, instrument } = createInstruments('outbox', 'orders-outbox')
    const handler = instrument(async (event: number) => {
      telemetry.count('sent', event)
      telemetry.count('sent', 1)
      telemetry.count('refused', 0)
      telemetry.count('pendingRows', 0)
      for (const age of [7, 3]) telemetry.count('oldestPendingMs', age)
      return 'done'
    })
    expect(await handler(2, CONTEXT)).toBe('done')
    const Metrics = [
      { Name: 'Sent', Unit: 'Count' },
      { Name: 'PendingRows', Unit: 'Count' },
      { Name: 'OldestPendingMs', Unit: 'Milliseconds' },
    ]
    const CloudWatchMetrics = [{ Namespace: 'DynamoDBOutbox', Dimensions: [['service', 'Table']], Metrics }]
    const _aws = { Timestamp: expect.any(Number), CloudWatchMetrics }
    // Counts add up and are left out if 0. Of a gauge the largest value counts, 0 too.
    const values = { Sent: 3, PendingRows: 0, OldestPendingMs: 7 }
    expect(lines()).toEqual([{ _aws, service: 'outbox', Table: 'orders-outbox', ...values }])
    await handler(1, CONTEXT)
    expect(lines().map(({ Sent }) => Sent)).toEqual([3, 2])
  })

  it('writes logs, but no metrics, in a function of an outbox with metrics: false', async () => {
    vi.stubEnv(NO_METRICS_VARIABLE, 'true')
    onTestFinished(() => void vi.unstubAllEnvs())
    const lines = listenToOutput()
    const { telemetry, logger, instrument } = createInstruments('outbox', 't')
    await instrument(async () => {
      telemetry.count('pendingRows', 3)
      logger.warn('late')
    })({}, CONTEXT)
    expect(lines()).toMatchObject([{ message: 'late' }])
  })

  it('writes nothing for an invocation that counted nothing', async () => {
    const lines = listenToOutput()
    await createInstruments('outbox', 't').instrument(async () => 1)({}, CONTEXT)
    expect(lines()).toEqual([])
  })

  it('writes the metrics of an invocation that fails, and lets it fail', async () => {
    const lines = listenToOutput()
    const { telemetry, instrument } = createInstruments('outbox', 't')
    const handler = instrument(async () => {
      telemetry.count('markFailed')
      throw new Error('no table')
    })
    await expect(handler({}, CONTEXT)).rejects.toThrow('no table')
    expect(lines()).toMatchObject([{ MarkFailed: 1 }])
  })

  it('logs with the request’s id', async () => {
    const lines = listenToOutput()
    const { logger, instrument } = createInstruments('outbox', 't')
    await instrument(async () => logger.warn('destination did not accept events', { entries: 3 }))({}, CONTEXT)
    const line = { level: 'WARN', service: 'outbox', message: 'destination did not accept events', entries: 3 }
    expect(lines()).toMatchObject([{ ...line, function_request_id: 'request-1' }])
  })
})
