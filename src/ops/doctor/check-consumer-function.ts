import { describeShortTimeout, ON_MANAGED_INSTANCES } from '../../deployment/declaration.ts'
import { consumerSettingsIn, trustsMapping, VARIABLES } from '../../deployment/settings.ts'
import type { ConsumerFacts, Finding } from './deployment.ts'

/**
 * Checks the timeout, capacity provider and environment of a consumer's Lambda function. None of these problems loses
 * events, so they are reported only as advice.
 */
export function checkConsumerFunction(consumer: ConsumerFacts): readonly Finding[] {
  const { name, handlerName, handler, timeLimit, ownFunction, mappings, queue } = consumer
  if (handler === undefined) return []

  const advise = (finding: Pick<Finding, 'wrong' | 'effect' | 'property' | 'command' | 'note'>): Finding => {
    return { severity: 'warning', advice: true, resource: `consumer ${name} (${handlerName})`, ...finding }
  }

  const findings: Finding[] = []
  if (describeShortTimeout(timeLimit, handler.timeoutSeconds) !== undefined)
    findings.push(
      advise({
        wrong: `ends after ${handler.timeoutSeconds} s, but ${timeLimit?.handler} has timeoutSeconds: ${timeLimit?.seconds}`,
        effect: 'The handler’s time limit never applies. If the handler hangs, Lambda ends its whole batch.',
        property: 'timeout of the function',
        command: 'give the function a longer timeout, or lower the limit',
      }),
    )

  if (handler.onManagedInstances)
    findings.push(
      advise({
        note: true,
        wrong: 'runs on Lambda Managed Instances',
        effect: ON_MANAGED_INSTANCES,
        property: 'capacity provider of the function',
        command: 'pass ctx.signal to every call of your handlers, or use a function without a capacity provider',
      }),
    )

  const { environment, environmentError } = handler
  if (environmentError !== undefined) return findings

  const property = 'environment of the function'
  if (ownFunction && consumerSettingsIn(environment) === undefined && !environment[VARIABLES.ledgerTable])
    findings.push(
      advise({
        wrong: `has no valid ${VARIABLES.consumer}`,
        effect: 'It handles no event, unless its code names the ledger and the dead-letter queue.',
        property,
        command: 'set that variable to the output of the stack whose name ends with Settings',
      }),
    )

  // The `batchItemFailures` variable makes the consumer return failed messages instead of throwing. Recommend it only
  // if every event source mapping has `ReportBatchItemFailures`. Without that setting, Lambda would delete the failed
  // messages.
  const readers = mappings.filter((one) => one.sourceArn === queue?.arn)
  if (!trustsMapping(environment) && readers.length > 0 && readers.every(({ reportsFailures }) => reportsFailures))
    findings.push(
      advise({
        wrong: `lacks ${VARIABLES.batchItemFailures}=true, although its mapping reports partial batch failures`,
        effect: 'Each retry and each wait counts as an error of the function, and Lambda polls more slowly.',
        property,
        // Tell the user to put both settings in their deployment code. If `ReportBatchItemFailures` was turned on by
        // `doctor --fix`, the next deployment would turn it off again.
        command: `where you deploy the function, set both ReportBatchItemFailures and ${VARIABLES.batchItemFailures}=true. The variable alone loses events`,
      }),
    )

  return findings
}
