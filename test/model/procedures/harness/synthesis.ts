import { Stack as CdkStack, Duration } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import type { CfnEventSourceMapping } from 'aws-cdk-lib/aws-lambda'
import { Topic } from 'aws-cdk-lib/aws-sns'
import type { IConstruct } from 'constructs'
import { OutboxConsumer, SnsDestination, TransactionalOutbox } from '../../../../cdk/index.ts'
import { omitUndefined } from '../../../../src/base/members.ts'
import { longestTimeLimit, outlineOf } from '../../../../src/deployment/declaration.ts'
import { createApp, someFunction } from '../../../support/cdk/cdk.ts'
import type { Resources } from '../../../support/cdk/routed-functions.ts'
import { type DeployedConsumer, optionsOf, type Stack, typesOf } from './stack.ts'

const ACCOUNT = '000000000000'

/** The logical ids of a consumer's resources. It has no `ledger` if it uses a table that it did not create. */
export type ConsumerIds = Readonly<Record<'handler' | 'mapping' | 'queue' | 'deadLetters', string>> & {
  readonly ledger?: string
}

export type Synthesized = {
  readonly resources: Resources
  readonly consumers: Readonly<Record<string, ConsumerIds>>
}

/** Seeds and tests deploy the same few stacks many times. */
const cache = new Map<string, Synthesized>()

/** Builds the stack from the real constructs. Throws what `cdk synth` would throw. */
export function synthesize(stack: Stack, region: string): Synthesized {
  const consumers = Object.entries(stack.consumers).map(([id, one]) => {
    const holds = one.handlers.map(({ onDeadLetter }) => onDeadLetter)
    return [id, { ...one, handlers: [outlineOf(one), longestTimeLimit(one), holds] }]
  })
  const key = JSON.stringify([region, stack.outboxTable, stack.takeOverRegions, stack.keepRelayedDays, consumers])
  const synthesized = cache.get(key) ?? build(stack, region)
  cache.set(key, synthesized)
  return synthesized
}

function build({ outboxTable, takeOverRegions = [], keepRelayedDays, consumers }: Stack, region: string): Synthesized {
  const stack = new CdkStack(createApp(), 'Shop', { env: { account: ACCOUNT, region } })
  const tableStreamArn = `arn:aws:dynamodb:${region}:${ACCOUNT}:table/${outboxTable}/stream/1`
  const outbox = new TransactionalOutbox(stack, 'Outbox', {
    table: TableV2.fromTableAttributes(stack, 'Table', { tableName: outboxTable, tableStreamArn }),
    ...(takeOverRegions.length > 0 && { takeOverRegions: [...takeOverRegions] }),
    ...(keepRelayedDays && { keepRelayed: Duration.days(keepRelayedDays) }),
    alarms: false,
    dashboard: false,
  })
  // The routes of `Stack.routes` are code, and are added later. This one lets a stack without consumers synthesize.
  if (Object.keys(consumers).length === 0) addTopicRoute(outbox, 'unused', ['unused'])
  const created = new Map<string, OutboxConsumer>()
  for (const [id, one] of Object.entries(consumers)) created.set(id, addConsumer(outbox, id, one, created))

  const { Resources: resources } = Template.fromStack(stack, { skipCyclicalDependenciesCheck: true }).toJSON()
  const idOf = ({ node }: IConstruct): string => stack.getLogicalId(node.defaultChild as never)
  const idsOf = ({ node, handler, mapping, queue, deadLetterQueue, ledgerTable }: OutboxConsumer): ConsumerIds => ({
    handler: idOf(handler),
    mapping: idOf(mapping),
    queue: idOf(queue),
    deadLetters: idOf(deadLetterQueue),
    ...(node.children.includes(ledgerTable) && { ledger: idOf(ledgerTable) }),
  })
  return { resources, consumers: Object.fromEntries(Array.from(created, ([id, one]) => [id, idsOf(one)])) }
}

function addConsumer(
  outbox: TransactionalOutbox,
  id: string,
  wanted: DeployedConsumer,
  others: ReadonlyMap<string, OutboxConsumer>,
): OutboxConsumer {
  const { ledgerTable: imported, ledgerOf, ledgerDays, fifo, consumerName, emitsEvents, route, topic } = wanted
  const stack = CdkStack.of(outbox)
  const shared = ledgerOf === undefined ? undefined : others.get(ledgerOf)
  if (ledgerOf !== undefined && shared === undefined)
    throw new Error(`${id} uses the ledger of ${ledgerOf}, which is gone`)
  const props = {
    handler: someFunction(stack, `${id}-function`, { timeout: Duration.seconds(30) }),
    ...omitUndefined({
      consumer: wanted.isDeclared === false ? undefined : optionsOf(wanted),
      ledgerTable:
        imported === undefined ? shared?.ledgerTable : TableV2.fromTableName(stack, `${id}-ledger`, imported),
      ledgerRetention: ledgerDays === undefined ? undefined : Duration.days(ledgerDays),
      consumerName,
      fifo,
    }),
  }
  const writes = emitsEvents ?? wanted.handlers.some(({ emits }) => emits !== undefined)
  const consumer =
    route === false || topic !== undefined
      ? new OutboxConsumer(stack, id, { ...props, alarms: false, ...(writes && { outbox }) })
      : outbox.addConsumer(id, { ...props, ...route, ...omitUndefined({ emitsEvents }) })
  if (topic !== undefined) addTopicRoute(outbox, topic, typesOf(wanted))
  if (wanted.isEnabled === false) (consumer.mapping.node.defaultChild as CfnEventSourceMapping).enabled = false
  return consumer
}

function addTopicRoute(outbox: TransactionalOutbox, name: string, type: string[]): void {
  const stack = CdkStack.of(outbox)
  const topic =
    (stack.node.tryFindChild(`${name}-topic`) as Topic | undefined) ??
    Topic.fromTopicArn(stack, `${name}-topic`, `arn:aws:sns:${stack.region}:${ACCOUNT}:${name}.fifo`)
  outbox.addRoute({ type, to: new SnsDestination(topic, { name }) })
}
