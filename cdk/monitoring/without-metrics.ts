import type { CfnEventSourceMapping, EventSourceMapping, Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import { NO_METRICS_VARIABLE } from '../../src/deployment/settings.ts'

/**
 * Disables custom metrics by setting an environment variable. Use it only on this package's functions: in a user's
 * function, the variable would also disable the user's own metrics.
 */
export function turnOffMetrics(...functions: readonly (LambdaFunction | undefined)[]): void {
  for (const one of functions) one?.addEnvironment(NO_METRICS_VARIABLE, 'true')
}

/** Disables the event source mapping's `EventCount` metrics, because AWS does not document whether they cost extra. */
export function turnOffEventCounts(mapping: EventSourceMapping): void {
  ;(mapping.node.defaultChild as CfnEventSourceMapping).metricsConfig = { metrics: [] }
}
