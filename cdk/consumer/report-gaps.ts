import { Annotations, Stack, Stage, Token } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import type { ConsumerOutline, Selection } from '../../src/deployment/declaration.ts'
import { findGaps, type Gap, type KnownConsumer, type OwnParts } from '../../src/deployment/gaps.ts'
import { deployedStack } from '../stacks.ts'
import { lacksTimeout, outboxTableOf } from './consumer-function.ts'

/* Passes what the constructs know to `findGaps`. This runs at synthesis, when all routes and grants are there. */

type Consumer = Construct & {
  readonly handler: IFunction
  readonly ledgerTable: ITable
  readonly consumerName: string | undefined
  readonly outline: ConsumerOutline | undefined
  readonly ownParts?: OwnParts
}

const DENIED = 'dynamodb-outbox:emits-no-events'

/** Remembers that `addConsumer` had `emitsEvents: false`. */
export function noteDenied(consumer: Construct): void {
  consumer.node.addMetadata(DENIED, true)
}

/** Reports the gaps of a consumer's function and ledger. `all`: the consumers of the app. */
export function reportConsumerGaps(consumer: Consumer, all: readonly Consumer[]): void {
  const peers = peersOf(consumer, all)
  const isGranted = outboxTableOf(consumer.handler) !== undefined
  const isDenied = consumer.node.metadata.some(({ type }) => type === DENIED)
  const own: Partial<KnownConsumer> = {
    ...consumer.ownParts,
    isGranted,
    deniedBy: isGranted ? undefined : isDenied ? 'emitsEvents' : 'outbox',
    lacksTimeout: lacksTimeout(consumer.handler),
  }
  const tables = peers.map(({ ledgerTable }) => namesOf(ledgerTable))
  const consumers = peers.map((peer, n) => ({
    ...toKnownConsumer(peer),
    ledger: String(tables.findIndex((names) => names.some((name) => tables[n]?.includes(name)))),
    ...(peer === consumer && own),
  }))
  annotate(consumer, findGaps({ tool: 'cdk', consumers }), consumers[peers.indexOf(consumer)])
}

/** Reports the gaps in the routes of an outbox. `all`: the consumers of the app. */
export function reportRouteGaps<Routed extends Consumer>(
  { tableName }: ITable,
  routes: readonly Selection[],
  all: readonly Routed[],
  routesTo: (consumer: Routed) => readonly Selection[],
): void {
  const consumers = all.map(
    (consumer): KnownConsumer => ({
      ...toKnownConsumer(consumer),
      ownOutbox: consumer.ownParts?.ownOutbox === true,
      isGranted: outboxTableOf(consumer.handler) === tableName,
      routes: routesTo(consumer),
    }),
  )
  // A type that is known only at deployment may be any type.
  const taking = routes.map((route) =>
    Token.isUnresolved(route.type) || [route.type].flat().some(Token.isUnresolved) ? {} : route,
  )
  const gaps = findGaps({ tool: 'cdk', consumers, routes: taking })
  for (const [n, consumer] of all.entries()) annotate(consumer, gaps, consumers[n])
}

function toKnownConsumer({ consumerName, node, outline }: Consumer): KnownConsumer {
  return { name: consumerName ?? node.id, outline }
}

/** The consumers that run beside this one. If a name repeats, the app has copies of a system, one in each stack. */
function peersOf(consumer: Consumer, all: readonly Consumer[]): readonly Consumer[] {
  const inStage = all.filter((one) => Stage.of(one) === Stage.of(consumer))
  const names = inStage.flatMap(({ outline }) => outline?.name ?? [])
  const stackOf = (one: Construct): Stack => deployedStack(Stack.of(one))
  return new Set(names).size === names.length ? inStage : inStage.filter((one) => stackOf(one) === stackOf(consumer))
}

/** A table may be imported again, by its ARN, its generated name or its fixed name. */
function namesOf(table: ITable): readonly string[] {
  const fixed: unknown = Stack.of(table).resolve(Object(table.node.defaultChild).tableName)
  return [table.tableArn, table.tableName, ...(typeof fixed === 'string' ? [fixed] : [])]
}

/** Shows those gaps that are about `own`. A warning fails `cdk synth --strict`, and info does not. */
function annotate(scope: Construct, gaps: readonly Gap[], own: KnownConsumer | undefined): void {
  for (const { id, level, text } of gaps.filter(({ consumer }) => consumer === own)) {
    if (level === 'info') Annotations.of(scope).addInfo(text)
    else Annotations.of(scope).addWarningV2(`dynamodb-outbox:${id}`, text)
  }
}
