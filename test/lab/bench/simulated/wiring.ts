import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { App, Duration, Stack } from 'aws-cdk-lib'
import { Code, Function as LambdaFunction, Runtime } from 'aws-cdk-lib/aws-lambda'
import { TransactionalOutbox, type TransactionalOutboxProps } from '../../../../cdk/index.ts'
import { TemplateStack } from '../../../../cdk/template/template-stack.ts'
import type { FilterPattern } from '../../../../src/testing/index.ts'
import { REGION } from '../events.ts'

export type Role = 'relay' | 'sweeper' | 'consumer'

export type Mapping = {
  readonly role: Role
  /** The name of a queue. Undefined for the stream. */
  readonly queue: string | undefined
  readonly batchSize: number
  readonly maxConcurrency: number | undefined
  readonly filters: readonly FilterPattern[]
}

/** What the constructs deploy for an outbox with one consumer. */
export type Wiring = {
  /** In `variables`, a queue stands with its name. */
  readonly functions: Readonly<
    Record<
      Role,
      { readonly timeoutMs: number; readonly memoryMb: number; readonly variables: Readonly<Record<string, string>> }
    >
  >
  readonly queues: readonly { readonly name: string; readonly visibilitySeconds: number }[]
  readonly mappings: readonly Mapping[]
  readonly sweepEveryMs: number
  /** AWS bills each metric of an alarm. */
  readonly alarms: number
  readonly dashboards: number
  /** The verifier is not simulated. Without events, it costs only its three metrics and its alarms, and about a cent. */
  readonly hasVerifier: boolean
}

type Properties = {
  readonly Metrics?: readonly { readonly MetricStat?: object }[]
  readonly Timeout: number
  readonly MemorySize: number
  readonly Environment: { readonly Variables: Readonly<Record<string, string>> }
  readonly FifoQueue?: boolean
  readonly VisibilityTimeout?: number
  readonly FunctionName: string
  readonly EventSourceArn: string
  readonly BatchSize: number
  readonly FilterCriteria?: { readonly Filters: readonly { readonly Pattern: string }[] }
  readonly MaximumBatchingWindowInSeconds?: number
  readonly ParallelizationFactor?: number
  readonly ScalingConfig?: { readonly MaximumConcurrency: number }
  readonly ScheduleExpression: string
}
type Resources = Readonly<Record<string, { readonly Type: string; readonly Properties: Properties }>>

/** Synthesizes the constructs and reads their settings, so that the simulation follows every change of them. */
export function readWiring(props?: TransactionalOutboxProps): Wiring {
  return wiringOf(synthesize(props))
}

export function wiringOf(raw: Resources): Wiring {
  const nameOf = (id: string): string =>
    id === 'AWS::Region' ? REGION : raw[id]?.Properties?.FifoQueue ? `${id}.fifo` : id
  const resolved: Resources = JSON.parse(JSON.stringify(raw), (_, value) => {
    const id = value?.Ref ?? value?.['Fn::GetAtt']?.[0]
    return id === undefined ? (value?.['Fn::Join']?.[1].join('') ?? value) : nameOf(id)
  })
  const all = (type: string) =>
    Object.entries(resolved).flatMap(([id, { Type, Properties }]) =>
      Type === `AWS::${type}` ? [{ id, ...Properties }] : [],
    )
  const queues = all('SQS::Queue').map(({ id, VisibilityTimeout = 30 }) => ({
    name: nameOf(id),
    visibilitySeconds: VisibilityTimeout,
  }))
  const { verifier, simulated = [] } = Object.groupBy(all('Lambda::Function'), ({ id }) =>
    id.includes('Verifier') ? 'verifier' : 'simulated',
  )
  const functions = simulated.map(({ id, Timeout, MemorySize, Environment }) => [
    roleOf(id),
    { timeoutMs: Timeout * 1000, memoryMb: MemorySize, variables: Environment.Variables },
  ])
  const mappings = all('Lambda::EventSourceMapping').map((mapping): Mapping => {
    const { id, MaximumBatchingWindowInSeconds, ParallelizationFactor = 1, ScalingConfig } = mapping
    if (MaximumBatchingWindowInSeconds || ParallelizationFactor > 1)
      throw new Error(`${id} has a setting that is not simulated`)
    return {
      role: roleOf(mapping.FunctionName),
      queue: queues.find(({ name }) => name === mapping.EventSourceArn)?.name,
      batchSize: mapping.BatchSize,
      maxConcurrency: ScalingConfig?.MaximumConcurrency,
      filters: mapping.FilterCriteria?.Filters.map(({ Pattern }) => JSON.parse(Pattern)) ?? [],
    }
  })
  const [, minutes] = /^rate\((\d+) minutes?\)$/.exec(all('Scheduler::Schedule')[0]?.ScheduleExpression ?? '') ?? []
  if (minutes === undefined) throw new Error('the sweeper has a schedule that is not simulated')
  return {
    functions: Object.fromEntries(functions),
    queues,
    mappings,
    sweepEveryMs: Number(minutes) * 60_000,
    alarms: all('CloudWatch::Alarm').flatMap(({ Metrics }) => Metrics?.filter((one) => one.MetricStat) ?? [{}]).length,
    dashboards: all('CloudWatch::Dashboard').length,
    hasVerifier: verifier !== undefined,
  }
}

/** The same wiring with so many consumers, each with a queue of its own. */
export function withConsumers(wiring: Wiring, count: number): Wiring {
  const first = wiring.mappings.find(({ role }) => role === 'consumer') as Mapping
  const queue = wiring.queues.find(({ name }) => name === first.queue) as Wiring['queues'][number]
  const names = Array.from({ length: count - 1 }, (_, n) => `${n + 2}-${queue.name}`)
  return {
    ...wiring,
    queues: [...wiring.queues, ...names.map((name) => ({ ...queue, name }))],
    mappings: [...wiring.mappings, ...names.map((name) => ({ ...first, queue: name }))],
  }
}

export function consumerQueues({ mappings }: Pick<Wiring, 'mappings'>): string[] {
  return mappings.flatMap(({ role, queue }) => (role === 'consumer' && queue !== undefined ? queue : []))
}

function roleOf(id: string): Role {
  const [role] = /relay|sweeper|consumer/.exec(id.toLowerCase()) ?? []
  if (role === undefined) throw new Error(`the function ${id} is not simulated`)
  return role as Role
}

/** Like the template, but with these settings of the outbox. */
function stackWith(app: App, props: TransactionalOutboxProps): Stack {
  const stack = new Stack(app, 'Outbox')
  const handler = new LambdaFunction(stack, 'ConsumerFunction', {
    code: Code.fromInline(' '),
    handler: 'index.handler',
    runtime: Runtime.NODEJS_26_X,
    memorySize: 512,
    timeout: Duration.seconds(30),
  })
  new TransactionalOutbox(stack, 'Outbox', props).addConsumer('Consumer', { handler })
  return stack
}

function synthesize(props: TransactionalOutboxProps | undefined): Resources {
  execFileSync(process.execPath, ['functions/build.ts', '--quiet'])
  const outdir = mkdtempSync(join(tmpdir(), 'outbox-bench-'))
  try {
    const app = new App({ outdir, builtinCloudFormationValidation: false })
    const { stackName } = props === undefined ? new TemplateStack(app, 'Outbox') : stackWith(app, props)
    return app.synth().getStackByName(stackName).template.Resources
  } finally {
    rmSync(outdir, { recursive: true, force: true })
  }
}
