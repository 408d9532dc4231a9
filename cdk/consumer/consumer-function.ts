import { Annotations, Duration } from 'aws-cdk-lib'
import type { CfnFunction, IFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { invalidSetting } from '../../src/base/options.ts'
import { ON_MANAGED_INSTANCES } from '../../src/deployment/declaration.ts'
import { VARIABLES } from '../../src/deployment/settings.ts'

/** A function that is defined in this app. `instanceof` would fail if the app contains two copies of the CDK. */
type OwnFunction = IFunction & {
  readonly addEnvironment: (key: string, value: string) => unknown
  readonly timeout?: Duration
}

function isOwn(handler: IFunction): handler is OwnFunction {
  return 'addEnvironment' in handler && typeof handler.addEnvironment === 'function'
}

/** Lambda's default timeout. */
const DEFAULT_TIMEOUT = Duration.seconds(3)
/** For a timeout that is not known. Six times this covers the longest one: 1,800 s, or 5,400 s on Managed Instances. */
const ASSUMED_TIMEOUT = Duration.minutes(15)
/**
 * With 30 minutes, a function that cannot start for 14 days uses up 672 receives. After 1,000, SQS gives a message up.
 */
const SHORTEST_VISIBILITY_SECONDS = 1800

/** Undefined for an imported function, a version or an alias. */
export function timeoutOf(handler: IFunction): Duration | undefined {
  if (!isOwn(handler)) return undefined
  const timeout = handler.timeout ?? DEFAULT_TIMEOUT
  return timeout.isUnresolved() ? undefined : timeout
}

/** Whether the function has Lambda's default timeout. False if that is not known. An aspect may set it until synthesis. */
export function lacksTimeout(handler: IFunction): boolean {
  // A version or an alias has its function in `lambda`, and a `SingletonFunction` in `lambdaFunction`.
  const own: IFunction = Reflect.get(handler, 'lambda') ?? Reflect.get(handler, 'lambdaFunction') ?? handler
  const resource = own.node.defaultChild as CfnFunction | undefined
  return resource?.cfnResourceType === 'AWS::Lambda::Function' && resource.timeout === undefined
}

/**
 * The default visibility timeout: six times the function's timeout, as AWS recommends, and at least 30 minutes. It only
 * matters if the function cannot start or crashes.
 */
export function visibilityFor(handler: IFunction): Duration {
  const seconds = 6 * (timeoutOf(handler) ?? ASSUMED_TIMEOUT).toSeconds()
  return Duration.seconds(Math.max(seconds, SHORTEST_VISIBILITY_SECONDS))
}

/**
 * Returns an error if several invocations share a process, as on Lambda Managed Instances. After a crash, it would
 * not be clear which event caused it. With one invocation, it says what still differs there. This runs at synthesis, because a function can get its capacity provider later.
 */
export function sharedProcess(scope: Construct, handler: IFunction): readonly string[] {
  // A version or an alias has its function in `lambda`.
  const { lambda = handler } = handler as { readonly lambda?: IFunction }
  const { capacityProviderConfig: config } = (lambda.node.defaultChild ?? {}) as ManagedFunction
  const instances = config?.lambdaManagedInstancesCapacityProviderConfig
  if (instances === undefined) return []
  Annotations.of(scope).addInfo(`The function runs on Lambda Managed Instances. ${ON_MANAGED_INSTANCES}`)
  if (instances.perExecutionEnvironmentMaxConcurrency === 1) return []
  return ['The function runs several invocations in one process. Set perExecutionEnvironmentMaxConcurrency to 1.']
}

type ManagedFunction = {
  readonly capacityProviderConfig?: {
    readonly lambdaManagedInstancesCapacityProviderConfig?: { readonly perExecutionEnvironmentMaxConcurrency?: number }
  }
}

/** The outbox table in the environment of each function. */
const outboxTables = new WeakMap<IFunction, string>()

/** The name of the outbox table to which the constructs let this function write. */
export function outboxTableOf(handler: IFunction): string | undefined {
  return outboxTables.get(handler)
}

/** Sets the variables of a function. If the CDK cannot change the function, adds a warning that lists them. */
export function setEnvironment(scope: Construct, handler: IFunction, environment: Record<string, string>): void {
  const earlier = outboxTables.get(handler)
  const table = environment[VARIABLES.outboxTable] ?? earlier
  if (table !== undefined) outboxTables.set(handler, table)
  if (isOwn(handler)) {
    // Otherwise the events of one outbox would go to the other.
    if (earlier !== undefined && earlier !== table)
      throw invalidSetting(
        `${scope.node.path}: the function`,
        'already writes to another outbox. Use `grantEnqueue` for the second one, and `createOutbox({ tableName })`',
      )
    for (const [name, value] of Object.entries(environment)) handler.addEnvironment(name, value)
    return
  }
  Annotations.of(scope).addWarningV2(
    'dynamodb-outbox:consumer-environment',
    `The function is imported, a version or an alias. Set its environment variables yourself: ${Object.keys(environment).join(', ')}. OUTBOX_TABLE is the name of the outbox table. For a consumer, \`environment\` has all values.`,
  )
}

const CONSUMER = 'dynamodb-outbox:consumer'

/** Remembers that the function serves this consumer. Returns the path of the consumer that it served before. */
export function registerConsumer(scope: Construct, handler: IFunction): string | undefined {
  const earlier = handler.node.metadata.find(({ type }) => type === CONSUMER)?.data
  handler.node.addMetadata(CONSUMER, scope.node.path)
  return typeof earlier === 'string' ? earlier : undefined
}
