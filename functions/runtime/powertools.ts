import { Logger } from '@aws-lambda-powertools/logger'
import { injectLambdaContext } from '@aws-lambda-powertools/logger/middleware'
import { Metrics } from '@aws-lambda-powertools/metrics'
import { logMetrics } from '@aws-lambda-powertools/metrics/middleware'
import type { Request } from '@middy/core'
import {
  isGauge,
  METRICS,
  METRICS_NAMESPACE,
  type MetricKey,
  metricDimensions,
  type Telemetry,
} from '../../src/base/telemetry.ts'

export type Powertools = {
  readonly logger: Logger
  readonly telemetry: Telemetry
  /**
   * The middy middleware. It adds the request id to log lines, and writes the metrics when an invocation ends, even if
   * the invocation fails.
   */
  readonly middleware: Readonly<Record<'before' | 'after' | 'onError', (request: Request) => void>>
}

/**
 * Creates the logger and the metrics of Powertools. The metrics are EMF lines in the log. They have the namespace and
 * dimensions that the alarms expect.
 */
export function createPowertools(
  service: string,
  tableName: string,
  logger: Logger = new Logger({ serviceName: service }),
): Powertools {
  const { service: serviceName, ...defaultDimensions } = metricDimensions(service, tableName)
  const metrics = new Metrics({ namespace: METRICS_NAMESPACE, serviceName, defaultDimensions, logger })
  // Never log the Lambda event, even if POWERTOOLS_LOGGER_LOG_EVENT is set, because it contains event payloads.
  const logging = injectLambdaContext(logger, { logEvent: false })
  const publishing = logMetrics(metrics)

  /**
   * Aggregates metrics during an invocation, so that each is emitted only once. Counters are summed, and gauges keep
   * their maximum.
   */
  const totals = new Map<MetricKey, number>()

  const end = (hook: 'after' | 'onError', request: Request): void => {
    for (const [metric, value] of totals) {
      const { name, unit } = METRICS[metric]
      // Omit counters that are 0, because custom metrics cost money. Always emit gauges, because an alarm needs the 0
      // to return to OK.
      if (value !== 0 || isGauge(metric)) metrics.addMetric(name, unit, value)
    }
    totals.clear()

    // Publish only if there are metrics. Otherwise Powertools would log a warning.
    if (metrics.hasStoredMetrics()) publishing[hook]?.(request)
    logging[hook]?.(request)
  }

  return {
    logger,
    telemetry: {
      count: (metric, value = 1) => {
        const before = totals.get(metric) ?? 0
        totals.set(metric, isGauge(metric) ? Math.max(before, value) : before + value)
      },
    },
    middleware: {
      before: (request) => {
        logging.before?.(request)
        publishing.before?.(request)
      },
      after: (request) => end('after', request),
      onError: (request) => end('onError', request),
    },
  }
}
