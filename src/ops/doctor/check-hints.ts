import { HINT_QUEUES, type HintSetting, hintBatchSize } from '../../deployment/deployed-settings.ts'
import { VARIABLES } from '../../deployment/settings.ts'
import { checkHintMapping } from './check-mappings.ts'
import { type Deployment, type Finding, missingFinding } from './deployment.ts'

const PROPERTY = 'hints: true of TransactionalOutbox'

/**
 * What `doctor` says about each of the two SQS queues that the relay uses to invoke itself. `without` is the
 * consequence if the queue is missing, and `unread` if nothing polls it.
 */
const EFFECTS = {
  handOverQueueUrl: {
    without: 'A busy group delays the other events of its stream shard.',
    unread: 'Only the sweeper delivers busy groups, up to 3 minutes late.',
  },
  wakeUpQueueUrl: {
    without:
      'Timers that are set less than a minute ahead are late, and you pay for a sweeper that waits for the others. After a brief fault, events can be 3 minutes late.',
    unread: 'Only the sweeper fires timers, up to a minute late. After a brief fault, events can be 3 minutes late.',
  },
} satisfies Record<HintSetting, object>

/**
 * Checks the two SQS queues that the relay uses to invoke itself. One queue passes a group with a large backlog to a
 * separate invocation. The other invokes the relay when a timer is due.
 */
export function checkHints(deployment: Deployment): readonly Finding[] {
  const { relay, hintQueues } = deployment
  if (relay === undefined || relay.environmentError !== undefined || hintQueues === undefined) return []
  return (Object.keys(HINT_QUEUES) as HintSetting[]).flatMap((setting) => checkQueue(deployment, setting))
}

function checkQueue(deployment: Deployment, setting: HintSetting): readonly Finding[] {
  const { relay, sweeper, hintQueues, relayMappings } = deployment
  const { name, fifo } = HINT_QUEUES[setting]
  const { without, unread } = EFFECTS[setting]
  const variable = VARIABLES[setting]
  const resource = `queue for ${name}`
  const command = `deploy the stack with hints. Or create a ${fifo ? 'FIFO' : 'standard'} queue that invokes the relay, and set ${variable} of relay and sweeper: see docs/reference/own-resources.md`
  const found = (severity: Finding['severity'], wrong: string, effect: string): readonly Finding[] => [
    { severity, ...(severity === 'warning' && { advice: true }), resource, wrong, effect, property: PROPERTY, command },
  ]

  const url = relay?.environment[variable]
  if (!url) return found('warning', 'is not set', without)

  const queue = hintQueues?.find((one) => one.url === url)
  if (queue === undefined) return [missingFinding(resource, without, PROPERTY)]
  if (queue.fifo !== fifo) return found('error', 'is of the wrong kind', 'The relay does not start.')

  const mapping = relayMappings.find(({ sourceArn }) => sourceArn === queue.arn)
  if (mapping === undefined) return [missingFinding(`mapping for ${name}`, unread, PROPERTY)]

  const isShared =
    sweeper === undefined || sweeper.environmentError !== undefined || sweeper.environment[variable] === url
  return [
    ...checkHintMapping(
      deployment,
      `mapping for ${name}`,
      mapping,
      hintBatchSize(setting, mapping.maxConcurrency),
      unread,
    ),
    ...(isShared
      ? []
      : found('warning', 'is not the same for relay and sweeper', 'The sweeper repeats work of the relay.')),
  ]
}
