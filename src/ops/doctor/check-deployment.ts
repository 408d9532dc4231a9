import { OLDEST_NODE } from '../../base/node-version.ts'
import { VARIABLES } from '../../deployment/settings.ts'
import { OUTBOX_TABLE } from '../../table/definition.ts'
import { SWEEPER_LATE_MS } from '../../table/heartbeat.ts'
import { checkAlarms } from './check-alarms.ts'
import { checkConcurrency, checkReservation } from './check-concurrency.ts'
import { checkConsumerFunction } from './check-consumer-function.ts'
import { checkDenials } from './check-denials.ts'
import { checkHints } from './check-hints.ts'
import { checkQueueMappings, checkRelayMapping } from './check-mappings.ts'
import { checkQueues } from './check-queues.ts'
import { checkStates, hasUnusableKey } from './check-states.ts'
import { checkLedgerTable, checkOutboxTable, hasRightKeys } from './check-tables.ts'
import { checkVerifier } from './check-verifier.ts'
import {
  type ConsumerFacts,
  DEPLOY_AGAIN,
  type Deployment,
  type Finding,
  type FunctionFacts,
  missingFinding,
  OWN_TOOL,
  shellFix,
  uncheckedFinding,
} from './deployment.ts'

/**
 * Checks the deployed AWS resources against what this package version needs. Returns errors first, then warnings, or an
 * empty array if everything is fine.
 * @hidden
 */
export function checkDeployment(deployment: Deployment): readonly Finding[] {
  const { names, outboxTable, consumers } = deployment
  const findings = [
    ...(names.outboxTable === undefined ? [] : checkOutboxTable(names.outboxTable, outboxTable)),
    ...checkRelayMapping(deployment),
    ...checkHints(deployment),
    ...checkConcurrency(deployment),
    ...checkStates(deployment),
    ...checkFunctions(deployment),
    ...consumers.flatMap((consumer) => [
      ...whereDeployed(consumer, checkProcess(consumer)),
      ...checkQueues(consumer),
      ...whereDeployed(consumer, [...checkQueueMappings(consumer), ...checkConsumerFunction(consumer)]),
      ...whereDeployed(consumer, checkReservation(consumer, deployment)),
      ...checkLedgerTable(consumer.ledgerName, consumer.ledger),
    ]),
    ...checkDenials(deployment),
    ...checkVerifier(deployment),
    ...checkAlarms(deployment),
    ...(deployment.unchecked ?? []).map(uncheckedFinding),
  ]

  return findings.sort((a, b) => Number(a.severity === 'warning') - Number(b.severity === 'warning'))
}

/**
 * Adapts the fix instructions for a consumer function that the user deploys with another tool, such as SAM. The
 * instructions then refer to that tool, because redeploying the outbox stack would not change the function.
 */
function whereDeployed({ ownFunction }: ConsumerFacts, findings: readonly Finding[]): readonly Finding[] {
  if (!ownFunction) return findings

  return findings.map((finding) => {
    const { command, shell } = finding
    const inPlace = command === shell ? `change it in ${OWN_TOOL}. This lasts only until its next deployment: ` : ''
    const again = command.replace(DEPLOY_AGAIN, `deploy the function again with ${OWN_TOOL}`)
    return { ...finding, ownFunction, command: inPlace + again }
  })
}

function checkProcess({ name, handlerName, handler }: ConsumerFacts): readonly Finding[] {
  if (!handler?.sharesProcess) return []
  return [
    {
      severity: 'error',
      resource: `consumer ${name} (${handlerName})`,
      wrong: 'runs several invocations in one process',
      effect: 'If one event crashes the process, other events lose an attempt too.',
      property: 'perExecutionEnvironmentMaxConcurrency: 1 of the function’s capacity provider',
      command: `set PerExecutionEnvironmentMaxConcurrency=1 in the capacity provider settings of ${handlerName}`,
    },
  ]
}

/** When AWS stops patching each Lambda runtime on which this package runs, in epoch milliseconds. */
const DEPRECATED: Readonly<Record<string, number>> = {
  'nodejs26.x': Date.UTC(2029, 3, 30),
}
const NODE = /^nodejs(\d+)\.x$/

/** Relay, sweeper and consumers must exist, run on a supported runtime, and use the right tables and queues. */
function checkFunctions(deployment: Deployment): readonly Finding[] {
  const { names, relay, sweeper, consumers, now } = deployment
  const outbox = { [VARIABLES.outboxTable]: names.outboxTable ?? '' }
  return [
    ...checkFunction({ title: 'relay', name: names.relay, facts: relay, expected: outbox, now }),
    ...checkFunction({ title: 'sweeper', name: names.sweeper, facts: sweeper, expected: outbox, now }),
    ...consumers.flatMap((consumer) => {
      const { name, handlerName, handler, ledgerName, queueUrl, deadLetterQueueUrl } = consumer
      const findings = checkFunction({
        title: `consumer ${name}`,
        name: handlerName,
        facts: handler,
        expected: {
          [VARIABLES.ledgerTable]: ledgerName,
          [VARIABLES.queueUrl]: queueUrl,
          [VARIABLES.deadLetterQueueUrl]: deadLetterQueueUrl,
        },
        now,
      })
      return whereDeployed(consumer, findings)
    }),
    ...(sweeper === undefined ? [] : checkSweeps(deployment)),
  ]
}

type FunctionToCheck = {
  readonly title: string
  /** The Lambda function's name. If the operator did not provide it, the function is not checked. */
  readonly name: string | undefined
  readonly facts: FunctionFacts | undefined
  readonly expected: Readonly<Record<string, string>>
  readonly now: number
}

function checkFunction({ title, name, facts, expected, now }: FunctionToCheck): readonly Finding[] {
  if (name === undefined) return []

  const resource = `${title} (${name})`
  if (facts === undefined)
    return [missingFinding(resource, 'Its events are not processed.', 'TransactionalOutbox, OutboxConsumer.handler')]

  // `checkStates` reports that key.
  if (hasUnusableKey(facts)) return checkRuntime(resource, facts, now)

  if (facts.environmentError !== undefined) {
    const advice = 'allow kms:Decrypt on the key of its variables, then try again'
    const unread = uncheckedFinding({ resource: `environment of ${resource}`, reason: facts.environmentError, advice })
    return [unread, ...checkRuntime(resource, facts, now)]
  }

  // Report only variables with a wrong value. A missing variable is fine, because a consumer can set its table and
  // queue names in code.
  const wrong = Object.keys(expected).filter(
    (variable) => ![undefined, expected[variable]].includes(facts.environment[variable]),
  )
  return [...wrong.map((variable) => otherName(resource, name, variable)), ...checkRuntime(resource, facts, now)]
}

function otherName(resource: string, name: string, variable: string): Finding {
  return {
    severity: 'error',
    resource,
    wrong: `has a different ${variable} than its stack`,
    effect: 'It uses another table or queue than the rest of the outbox.',
    property: 'environment of the function',
    ...shellFix(
      `aws lambda get-function-configuration --function-name ${name} --query Environment`,
      `${DEPLOY_AGAIN}. If the variable was changed by hand, change it back yourself. To see the current value`,
    ),
  }
}

function checkRuntime(resource: string, { name, runtime }: FunctionFacts, now: number): readonly Finding[] {
  if (Number(NODE.exec(runtime)?.[1]) < OLDEST_NODE)
    return [
      {
        severity: 'error',
        resource,
        wrong: `runs on ${runtime}, but this version of dynamodb-outbox needs Node.js ${OLDEST_NODE} or newer`,
        effect: 'With this version, the function throws before it processes an event.',
        ...runtimeFix(name, now),
      },
    ]

  if (now < (DEPRECATED[runtime] ?? Number.POSITIVE_INFINITY)) return []

  return [
    {
      severity: 'warning',
      resource,
      wrong: `runs on ${runtime}, which AWS no longer patches`,
      effect: 'It gets no security fixes, and later AWS blocks updates of the function.',
      ...runtimeFix(name, now),
    },
  ]
}

/** Once Node.js 26 is deprecated too, this release cannot know which runtimes are still patched. */
function runtimeFix(name: string, now: number): Pick<Finding, 'property' | 'command' | 'shell'> {
  if (now >= (DEPRECATED['nodejs26.x'] ?? 0))
    return {
      property: 'runtime of the function',
      command: `test its code on a Node.js runtime that AWS still patches, then deploy it with that one. If this package has created the function, upgrade the package, and ${DEPLOY_AGAIN}`,
    }

  return {
    property: 'runtime: Runtime.NODEJS_26_X of the function',
    ...shellFix(
      `aws lambda update-function-configuration --function-name ${name} --runtime nodejs26.x`,
      'test its code on Node.js 26, then',
    ),
  }
}

function checkSweeps({ names, outboxTable, sweptAt, now }: Deployment): readonly Finding[] {
  // The sweeper records its runs in the outbox table, so they are unknown if that table is unusable.
  if (!hasRightKeys(outboxTable, OUTBOX_TABLE)) return []
  if (sweptAt !== undefined && now - sweptAt <= SWEEPER_LATE_MS) return []

  return [
    {
      severity: 'error',
      resource: `sweeper (${names.sweeper})`,
      wrong:
        sweptAt === undefined ? 'has never run here' : `last ran ${Math.round((now - sweptAt) / 60_000)} minutes ago`,
      effect: 'Events that the relay misses are not delivered, and the alarm OldestPending does not work.',
      property: 'TransactionalOutbox (its schedule)',
      ...shellFix(
        'aws scheduler list-schedules --query "Schedules[].[Name,State]"',
        'after a first deployment, wait two minutes. Otherwise read its log (see "SweeperErrors" in docs/operate/runbook.md), and recreate its schedule if that is missing from',
      ),
    },
  ]
}
