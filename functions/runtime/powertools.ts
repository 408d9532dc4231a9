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
  /** For middy. Adds the request id to log lines, and writes the metrics when an invocation ends, even if it fails. */
  readonly middleware: Readonly<Record<'before' | 'after' | 'onError', (request: Request) => void>>
}

/**
 * Creates the logger and the metrics of Powertools. The metrics are EMF lines in the log. They have the namespace and
 * dimensions that the alarms expect.
 */
export function createPowertools(service: string, tableName: string): Powertools {
  const logger = new Logger({ serviceName: service })
  const { service: serviceName, ...defaultDimensions } = metricDimensions(service, tableName)
  const metrics = new Metrics({ namespace: METRICS_NAMESPACE, serviceName, defaultDimensions, logger })
  // Overrides POWERTOOLS_LOGGER_LOG_EVENT, because a batch contains the data of its events.
  const logging = injectLambdaContext(logger, { logEvent: false })
  const publishing = logMetrics(metrics)
  /** The counts of one invocation, so that each metric is written once. Of a gauge, the largest value counts. */
  const totals = new Map<MetricKey, number>()

  const end = (hook: 'after' | 'onError', request: Request): void => {
    for (const [metric, value] of totals) {
      const { name, unit } = METRICS[metric]
      // A count of 0 is left out, because each metric costs money. Without the 0 of a gauge, an alarm would not see that
      // it has fallen.
      if (value !== 0 || isGauge(metric)) metrics.addMetric(name, unit, value)
    }
    totals.clear()
    // Powertools would log a warning for each invocation without metrics.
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
