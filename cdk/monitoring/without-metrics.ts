import type { CfnEventSourceMapping, EventSourceMapping, Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import { NO_METRICS_VARIABLE } from '../../src/deployment/settings.ts'

/** Only for the functions of this package. In a user's function, the variable would also turn off the user's metrics. */
export function turnOffMetrics(...functions: readonly (LambdaFunction | undefined)[]): void {
  for (const one of functions) one?.addEnvironment(NO_METRICS_VARIABLE, 'true')
}

/** AWS does not say whether these metrics cost extra. */
export function turnOffEventCounts(mapping: EventSourceMapping): void {
  ;(mapping.node.defaultChild as CfnEventSourceMapping).metricsConfig = { metrics: [] }
}
