import type { DeclaredTimeLimit } from '../../deployment/declaration.ts'
import type { DeployedOutbox } from '../../deployment/deployed-names.ts'
import type { TableLoad } from '../../deployment/verifier-pace.ts'
import type { IndexFacts } from '../../table/definition.ts'
import { asFlags } from '../command-line.ts'

/** A deployment as plain data, for `checkDeployment`. A resource that does not exist is undefined. */
export type Deployment = {
  /** The current time, in epoch milliseconds. */
  readonly now: number
  readonly region: string
  readonly names: DeployedOutbox
  readonly outboxTable: TableFacts | undefined
  readonly relay: FunctionFacts | undefined
  readonly sweeper: FunctionFacts | undefined
  /** The relay's event source mappings. */
  readonly relayMappings: readonly MappingFacts[]
  /**
   * The SQS queues that the relay uses to invoke itself, for busy groups and for timers. Lists those that are
   * configured and exist. Absent if `doctor` did not read them.
   */
  readonly hintQueues?: readonly QueueFacts[]
  /** When the sweeper of this Region last ran, in epoch milliseconds. */
  readonly sweptAt: number | undefined
  /**
   * Set if the verifier has ever run. `passDays` is how long its last full scan took. It is undefined if no scan has
   * finished, or if the next one is overdue.
   */
  readonly verifier?: { readonly passDays: number | undefined } | undefined
  /** The functions that the alarms name as verifiers, if they could be read. */
  readonly verifierFunctions?: readonly FunctionFacts[]
  readonly consumers: readonly ConsumerFacts[]
  /** The reserved concurrency of each function, if it has one, or the name of the error if it could not be read. */
  readonly reservations?: readonly { readonly name: string; readonly reserved?: number; readonly error?: string }[]
  /** The IAM actions that ledgers have lately denied to consumers and workers, and when. */
  readonly denials?: readonly { readonly ledgerTable: string; readonly action: string; readonly at: number }[]
  readonly alarms: readonly AlarmFacts[]
  /** The SNS topics that the alarms notify. */
  readonly topics?: readonly TopicFacts[]
  /** Resources that `doctor` could not read. It reports a warning for each. */
  readonly unchecked?: readonly UncheckedResource[]
}

export type UncheckedResource = {
  readonly resource: string
  readonly reason: string
  readonly advice: string
  /** Set if `doctor --strict` passes without this check. */
  readonly note?: true
}

export type ConsumerFacts = {
  readonly name: string
  /**
   * The name of the consumer's Lambda function. If the operator did not provide it, `doctor` checks neither the
   * function nor its event source mapping.
   */
  readonly handlerName: string | undefined
  /**
   * Set if the user deploys the consumer's Lambda function with another tool, such as SAM. `doctor` then finds the
   * function through the queue: it lists the queue's event source mappings in `mappings`, and checks the function that
   * the first one invokes.
   */
  readonly ownFunction?: true | undefined
  readonly timeLimit?: DeclaredTimeLimit | undefined
  readonly queueUrl: string
  readonly deadLetterQueueUrl: string
  readonly ledgerName: string
  readonly queue: QueueFacts | undefined
  readonly deadLetterQueue: QueueFacts | undefined
  readonly handler: FunctionFacts | undefined
  readonly ledger: TableFacts | undefined
  /** The event source mappings of the consumer's function. */
  readonly mappings: readonly MappingFacts[]
}

export type TableFacts = {
  readonly name: string
  /** The names and types of the key attributes, such as `pk:S`. */
  readonly keys: readonly string[]
  /** The TTL attribute, if TTL is enabled. */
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
  /** The function's environment variables, limited to those that this package uses. */
  readonly environment: Readonly<Record<string, string | undefined>>
  /** The error code, if Lambda could not return the environment variables. */
  readonly environmentError?: string | undefined
  /** Lambda's `State`, such as `Active`. */
  readonly state?: LambdaStatus | undefined
  /** Lambda's `LastUpdateStatus`, such as `Successful`. */
  readonly lastUpdate?: LambdaStatus | undefined
}

/** A status of a function, with the code and the text of Lambda's reason for it. */
export type LambdaStatus = {
  readonly name: string
  readonly code?: string | undefined
  readonly reason?: string | undefined
}

export type MappingFacts = {
  readonly id: string
  readonly sourceArn: string
  /** The target function's name, including any version or alias. */
  readonly functionName?: string | undefined
  /** `Enabled`, `Disabled`, or a change between them, such as `Enabling`. */
  readonly state: string
  readonly startingPosition: string | undefined
  readonly reportsFailures: boolean
  readonly bisects: boolean
  readonly batchSize?: number | undefined
  readonly maxConcurrency?: number | undefined
  /** `MaximumRetryAttempts`. -1 means unlimited. */
  readonly retries: number | undefined
  readonly maxAgeSeconds: number | undefined
  readonly filters: readonly string[]
  /** True if a KMS key encrypts the filters. Lambda does not list them then, so `filters` is empty. */
  readonly encryptsFilters?: boolean | undefined
}

export type QueueFacts = {
  readonly url: string
  readonly arn: string
  readonly fifo: boolean
  readonly deduplicationScope: string | undefined
  readonly throughputLimit: string | undefined
  readonly visibilitySeconds: number
  readonly retentionSeconds: number
  /** The approximate number of messages, visible or in flight. */
  readonly messages?: number
  readonly redrive: { readonly targetArn: string; readonly maxReceiveCount: number } | undefined
}

export type AlarmFacts = {
  readonly name: string
  readonly metric: string
  /** The metric's dimension values, such as a table or queue name. */
  readonly of: readonly string[]
  /**
   * The ARNs of the alarm's enabled actions, including those of composite alarms that contain it. Absent if they were
   * not read.
   */
  readonly actions?: readonly string[]
  /** The verifier's function, if this alarm names it. The SSM parameter does not have that name. */
  readonly verifier?: string
}

/**
 * An SNS topic's settings, or the error name if it could not be read. `subscriptions` counts only confirmed
 * subscriptions.
 */
export type TopicFacts = { readonly arn: string } & (
  | { readonly subscriptions: number; readonly allowsAlarms: boolean; readonly key: string | undefined }
  | { readonly error: string }
)

/**
 * A problem that `doctor` has found in a deployment. `resource` followed by `wrong` forms a sentence, such as "queue
 * orders" + "has no redrive policy".
 */
export type Finding = {
  /**
   * `error`: events are delayed, handled incorrectly, or not delivered. `warning`: the system works, but is degraded or
   * will have problems later.
   */
  readonly severity: 'error' | 'warning'
  /**
   * Marks a warning that a healthy system can have: an optional feature is not set up, or something could not be
   * checked. Such a warning does not make `doctor` exit with 1, unless the user passes `--strict`.
   */
  readonly advice?: true
  /**
   * Marks a warning that is purely informational, because no setting can resolve it, or it may be intended. It never
   * makes `doctor` fail, even with `--strict`.
   */
  readonly note?: true
  readonly resource: string
  /**
   * A shorter text to print instead of `resource`, such as "3 alarms". Used when `resource` is a long list of names
   * that the suggested command repeats anyway.
   */
  readonly label?: string
  readonly wrong: string
  /** The consequence of the problem. */
  readonly effect: string
  /** The CDK prop that controls the setting. */
  readonly property: string
  /** How to fix it: a sentence, a command, or a sentence and then a command. */
  readonly command: string
  /** The trailing part of `command` that can be pasted into a shell, if there is one. */
  readonly shell?: string
  /** The change that `doctor --fix` makes. Absent if AWS cannot make it in place, or if it could do harm. */
  readonly fix?: Fix
  /**
   * Set if another tool, such as SAM, deploys this function or mapping. That tool's next deployment would undo a fix
   * made directly in AWS.
   */
  readonly ownFunction?: true
}

/** Builds fix instructions that end with a shell command. `before` is optional text that precedes the command. */
export function shellFix(shell: string, before?: string): Pick<Finding, 'command' | 'shell'> {
  return { command: before === undefined ? shell : `${before}: ${shell}`, shell }
}

export const DEPLOY_AGAIN = 'deploy the stack again'
/**
 * The wording that `doctor` uses in fix instructions for a function or event source mapping that is deployed outside
 * the outbox stack.
 */
export const OWN_TOOL = 'your own tool, such as SAM or Terraform'

/**
 * Appends `--region` and `--profile` to the shell command that `doctor` suggests as a fix. Without them, the command
 * could change a resource of the same name in another Region or account.
 */
export function withRegionFlags(finding: Finding, region: string | undefined, profile?: string): Finding {
  const { command, shell } = finding
  const flag = asFlags({ region, profile })
  return shell === undefined ? finding : { ...finding, command: command + flag, shell: shell + flag }
}

/** Returns the fix instructions without the trailing shell command. Also used in the browser. */
export function fixTextOf({ command, shell = '' }: Pick<Finding, 'command' | 'shell'>): string {
  return command.slice(0, command.length - shell.length).trimEnd()
}

/** Builds the error that `doctor` reports for a resource that does not exist. */
export function missingFinding(resource: string, effect: string, property: string): Finding {
  const command = `if it was deleted by hand, recreate it with the same name and settings, because CloudFormation does not. Otherwise ${DEPLOY_AGAIN}`
  return { severity: 'error', resource, wrong: 'does not exist', effect, property, command }
}

/** Builds the warning that `doctor` reports for a resource that it could not read. */
export function uncheckedFinding({ resource, reason, advice, note }: UncheckedResource): Finding {
  const effect = 'It may have problems that are not listed here.'
  return {
    severity: 'warning',
    advice: true,
    ...(note && { note }),
    resource,
    wrong: `could not be checked (${reason})`,
    effect,
    property: 'nothing to change in the constructs',
    command: advice,
  }
}

/**
 * A change that `doctor --fix` applies directly to an AWS resource. It contains only the wrong setting, so the others
 * stay as they are.
 */
export type Fix =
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
