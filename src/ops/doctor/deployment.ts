import type { DeclaredTimeLimit } from '../../deployment/declaration.ts'
import type { DeployedOutbox } from '../../deployment/deployed-names.ts'
import type { TableLoad } from '../../deployment/verifier-pace.ts'
import type { IndexFacts } from '../../table/definition.ts'
import { asFlags } from '../command-line.ts'

/** A deployment as plain data, for `checkDeployment`. A resource that does not exist is undefined. */
export type Deployment = {
  /** The current time, in ms. */
  readonly now: number
  readonly region: string
  readonly names: DeployedOutbox
  readonly outboxTable: TableFacts | undefined
  readonly relay: FunctionFacts | undefined
  readonly sweeper: FunctionFacts | undefined
  /** Mappings that feed the relay. */
  readonly relayMappings: readonly MappingFacts[]
  /** Those queues for hints that the relay's variables name, and that exist. Absent: not read. */
  readonly hintQueues?: readonly QueueFacts[]
  /** When the sweeper of this Region last ran, in ms. */
  readonly sweptAt: number | undefined
  /** Set if a verifier has run here. `passDays`: how long its last pass took, unless the next one is late. */
  readonly verifier?: { readonly passDays: number | undefined } | undefined
  readonly consumers: readonly ConsumerFacts[]
  readonly alarms: readonly AlarmFacts[]
  /** The topics of these alarms. */
  readonly topics?: readonly TopicFacts[]
  /** Parts that were not read. Each becomes a warning. */
  readonly unchecked?: readonly Unchecked[]
}

export type Unchecked = { readonly resource: string; readonly reason: string; readonly advice: string }

export type ConsumerFacts = {
  readonly name: string
  /** Undefined if the operator did not name the function. Then the function and its mapping are not checked. */
  readonly handlerName: string | undefined
  /** Another tool deploys the function. Then `mappings` are those of the queue, and the first one names the function. */
  readonly ownFunction?: true | undefined
  readonly timeLimit?: DeclaredTimeLimit | undefined
  readonly queueUrl: string
  readonly deadLetterQueueUrl: string
  readonly ledgerName: string
  readonly queue: QueueFacts | undefined
  readonly deadLetterQueue: QueueFacts | undefined
  readonly handler: FunctionFacts | undefined
  readonly ledger: TableFacts | undefined
  /** Mappings that feed the handler. */
  readonly mappings: readonly MappingFacts[]
}

export type TableFacts = {
  readonly name: string
  /** Names and types, such as `pk:S`. */
  readonly keys: readonly string[]
  /** The attribute of the time to live, if it is enabled. */
  readonly timeToLive: string | undefined
  readonly streamArn: string | undefined
  readonly streamView: string | undefined
  readonly indexes: readonly IndexFacts[]
  /** Whether it is a global table with a replica in another Region. */
  readonly hasReplicas?: boolean
  /** Whether it is a global table with multi-Region strong consistency. Such a table has no transactions. */
  readonly stronglyConsistentReplicas: boolean
  readonly load?: TableLoad
}

export type FunctionFacts = {
  readonly name: string
  readonly arn: string
  readonly runtime: string
  readonly timeoutSeconds: number
  /** Whether several invocations run in one process, as on Lambda Managed Instances. */
  readonly sharesProcess?: boolean
  /** Whether it runs on Lambda Managed Instances. */
  readonly onManagedInstances?: boolean
  /** Only the variables that this package reads. */
  readonly environment: Readonly<Record<string, string | undefined>>
  /** Why Lambda did not show the variables. */
  readonly environmentError?: string | undefined
}

export type MappingFacts = {
  readonly id: string
  readonly sourceArn: string
  /** With its version or alias. */
  readonly functionName?: string | undefined
  /** `Enabled`, `Disabled`, or a change between them, such as `Enabling`. */
  readonly state: string
  readonly startingPosition: string | undefined
  readonly reportsFailures: boolean
  readonly bisects: boolean
  readonly batchSize?: number | undefined
  readonly maxConcurrency?: number | undefined
  /** -1: no limit. */
  readonly retries: number | undefined
  readonly maxAgeSeconds: number | undefined
  readonly filters: readonly string[]
}

export type QueueFacts = {
  readonly url: string
  readonly arn: string
  readonly fifo: boolean
  readonly deduplicationScope: string | undefined
  readonly throughputLimit: string | undefined
  readonly visibilitySeconds: number
  readonly retentionSeconds: number
  readonly redrive: { readonly targetArn: string; readonly maxReceiveCount: number } | undefined
}

export type AlarmFacts = {
  readonly name: string
  readonly metric: string
  /** The values of its dimensions. */
  readonly of: readonly string[]
  /** The ARNs of its enabled actions, with those of composite alarms that contain it. Absent: not read. */
  readonly actions?: readonly string[]
}

/** An SNS topic, or the name of the error that reading it gave. Only confirmed subscriptions count. */
export type TopicFacts = { readonly arn: string } & (
  | { readonly subscriptions: number; readonly allowsAlarms: boolean; readonly key: string | undefined }
  | { readonly error: string }
)

/** A difference between a deployment and what this version needs. `resource` and `wrong` together are a sentence. */
export type Finding = {
  /**
   * `error`: events are late, handled wrongly, or not delivered. `warning`: everything works, but not well or not for
   * long.
   */
  readonly severity: 'error' | 'warning'
  /**
   * A warning that a sound system can have: an optional part is not set up, or a part could not be checked. `doctor` exits
   * with 1 for it only with `--strict`.
   */
  readonly advice?: true
  /** Advice that no change of a setting resolves, so `--strict` ignores it. */
  readonly note?: true
  readonly resource: string
  /** Printed instead of `resource`, if that lists names which the command repeats. */
  readonly label?: string
  readonly wrong: string
  /** What happens because of it. */
  readonly effect: string
  /** The property that sets it in the CDK. */
  readonly property: string
  /** How to fix it: a sentence, a command, or a sentence and then a command. */
  readonly command: string
  /** The end of `command`, if that can be pasted into a shell as it is. */
  readonly shell?: string
  /** What `--fix` does. Absent if AWS cannot change this in place. */
  readonly fix?: Fix
  /** Another tool deploys this function or mapping. Its next deployment undoes a fix that was made in place. */
  readonly ownFunction?: true
}

/** A fix with a command to paste. `before` says what else to do, and in which order. */
export function inShell(shell: string, before?: string): Pick<Finding, 'command' | 'shell'> {
  return { command: before === undefined ? shell : `${before}: ${shell}`, shell }
}

export const DEPLOY_AGAIN = 'deploy the stack again'
/** Where to change a function or a mapping that the stack does not deploy. */
export const OWN_TOOL = 'your own tool, such as SAM or Terraform'

/** Tables and functions of another Region or account can have the same names. */
export function inRegion(finding: Finding, region: string | undefined, profile?: string): Finding {
  const { command, shell } = finding
  const flag = asFlags({ region, profile })
  return shell === undefined ? finding : { ...finding, command: command + flag, shell: shell + flag }
}

/** What a fix says before its `shell`. This also runs in the browser. */
export function sentenceOf({ command, shell = '' }: Pick<Finding, 'command' | 'shell'>): string {
  return command.slice(0, command.length - shell.length).trimEnd()
}

/** The finding for a resource that does not exist. */
export function missing(resource: string, effect: string, property: string): Finding {
  return { severity: 'error', resource, wrong: 'does not exist', effect, property, command: DEPLOY_AGAIN }
}

/** The finding for a part that could not be read. */
export function notChecked({ resource, reason, advice }: Unchecked): Finding {
  const effect = 'It may have problems that are not listed here.'
  return {
    severity: 'warning',
    advice: true,
    resource,
    wrong: `could not be checked (${reason})`,
    effect,
    property: 'nothing to change in the constructs',
    command: advice,
  }
}

/** One change in place. It contains only the setting that is wrong, so all other settings stay as they are. */
export type Fix =
  | { readonly kind: 'time-to-live'; readonly table: string; readonly attribute: string }
  | { readonly kind: 'mapping'; readonly id: string; readonly change: MappingChange }
  | { readonly kind: 'queue'; readonly url: string; readonly attributes: Readonly<Record<string, string>> }

export type MappingChange = {
  readonly Enabled?: boolean
  readonly BatchSize?: number
  readonly FunctionResponseTypes?: ['ReportBatchItemFailures']
  readonly BisectBatchOnFunctionError?: boolean
  readonly MaximumRetryAttempts?: number
  readonly MaximumRecordAgeInSeconds?: number
  readonly FilterCriteria?: { readonly Filters: { readonly Pattern: string }[] }
}
