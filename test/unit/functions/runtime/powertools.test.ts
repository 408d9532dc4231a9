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

describe('the Powertools middleware for middy', () => {
  it('writes one EMF line per invocation, with the namespace and dimensions that the alarms use', async () => {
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
    // Counters are summed, and omitted if they are 0. A gauge reports its maximum, even if that is 0.
    const values = { Sent: 3, PendingRows: 0, OldestPendingMs: 7 }
    expect(lines()).toEqual([{ _aws, service: 'outbox', Table: 'orders-outbox', ...values }])
    await handler(1, CONTEXT)
    expect(lines().map(({ Sent }) => Sent)).toEqual([3, 2])
  })

  it('writes logs but no metrics if the outbox is deployed with metrics: false', async () => {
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

  it('writes nothing if an invocation records no metrics', async () => {
    const lines = listenToOutput()
    await createInstruments('outbox', 't').instrument(async () => 1)({}, CONTEXT)
    expect(lines()).toEqual([])
  })

  it('flushes the metrics of a failed invocation, and rethrows the error', async () => {
    const lines = listenToOutput()
    const { telemetry, instrument } = createInstruments('outbox', 't')
    const handler = instrument(async () => {
      telemetry.count('markFailed')
      throw new Error('no table')
    })
    await expect(handler({}, CONTEXT)).rejects.toThrow('no table')
    expect(lines()).toMatchObject([{ MarkFailed: 1 }])
  })

  it('includes the Lambda request id in logs', async () => {
    const lines = listenToOutput()
    const { logger, instrument } = createInstruments('outbox', 't')
    await instrument(async () => logger.warn('destination did not accept events', { entries: 3 }))({}, CONTEXT)
    const line = { level: 'WARN', service: 'outbox', message: 'destination did not accept events', entries: 3 }
    expect(lines()).toMatchObject([{ ...line, function_request_id: 'request-1' }])
  })
})
