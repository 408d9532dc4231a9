import { Annotations, Stack, Stage, Token } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import type { RouteFilter } from '../../src/deployment/declaration.ts'
import { findGaps, type Gap, type KnownConsumer, type OwnParts } from '../../src/deployment/gaps.ts'
import { topLevelStack } from '../stacks.ts'
import { lacksTimeout, outboxTableOf } from './consumer-function.ts'
import { type Consumer as NamedConsumer, namesOfTable, withNamesakes } from './namesakes.ts'

/*
 * Reports misconfigurations that would otherwise show only after deployment, using `findGaps`. This runs at synthesis,
 * after all routes and grants have been added.
 */

type Consumer = NamedConsumer & { readonly handler: IFunction; readonly ownParts?: OwnParts }

const DENIED = 'dynamodb-outbox:emits-no-events'

/** Records in the construct's metadata that `addConsumer` was called with `emitsEvents: false`. */
export function markEmitsNoEvents(consumer: Construct): void {
  consumer.node.addMetadata(DENIED, true)
}

/**
 * Adds CDK annotations for misconfigurations of a consumer's function or ledger table, such as a missing grant or
 * timeout. `all` lists every consumer in the app.
 */
export function reportConsumerGaps(consumer: Consumer, all: readonly Consumer[]): void {
  const peers = peersOf(consumer, all)
  const isGranted = outboxTableOf(consumer.handler) !== undefined
  const isDenied = consumer.node.metadata.some(({ type }) => type === DENIED)
  const denyingProp = isDenied ? 'emitsEvents' : 'outbox'
  const own: Partial<KnownConsumer> = {
    ...consumer.ownParts,
    isGranted,
    deniedBy: isGranted ? undefined : denyingProp,
    lacksTimeout: lacksTimeout(consumer.handler),
  }

  const tables = peers.map((peer) => withNamesakes(peer, all).flatMap(({ ledgerTable }) => namesOfTable(ledgerTable)))
  const firstWithSameLedger = (n: number): number =>
    tables.findIndex((names) => names.some((name) => tables[n]?.includes(name)))
  const consumers = peers.map((peer, n) => ({
    ...toKnownConsumer(peer),
    ledger: String(firstWithSameLedger(n)),
    ...(peer === consumer && own),
  }))

  annotate(consumer, findGaps({ tool: 'cdk', consumers }), consumers[peers.indexOf(consumer)])
}

/**
 * Adds CDK annotations for misconfigured routes, such as an emitted event type that matches no route. `all` lists every
 * consumer in the app.
 */
export function reportRouteGaps<Routed extends Consumer>(
  { tableName }: ITable,
  routes: readonly RouteFilter[],
  all: readonly Routed[],
  routesTo: (consumer: Routed) => readonly RouteFilter[],
): void {
  const consumers = all.map(
    (consumer): KnownConsumer => ({
      ...toKnownConsumer(consumer),
      ownOutbox: consumer.ownParts?.ownOutbox === true,
      isGranted: outboxTableOf(consumer.handler) === tableName,
      routes: routesTo(consumer),
    }),
  )

  // An unresolved token could resolve to any event type, so treat a route with such a `type` as matching all events.
  const taking = routes.map((route) =>
    Token.isUnresolved(route.type) || [route.type].flat().some(Token.isUnresolved) ? {} : route,
  )

  const gaps = findGaps({ tool: 'cdk', consumers, routes: taking })
  for (const [n, consumer] of all.entries()) annotate(consumer, gaps, consumers[n])
}

function toKnownConsumer({ consumerName, node, outline }: Consumer): KnownConsumer {
  return { name: consumerName ?? node.id, outline }
}

/**
 * Returns the consumers that are deployed together with `consumer`: normally all consumers in its CDK stage. If a
 * consumer name occurs twice in the stage, other than among namesakes, we assume that each stack is its own
 * environment, such as dev and prod, and return only the consumers in the same stack.
 */
function peersOf(consumer: Consumer, all: readonly Consumer[]): readonly Consumer[] {
  const inStage = all.filter((one) => Stage.of(one) === Stage.of(consumer))
  const names = inStage
    .filter((one) => withNamesakes(one, all)[0] === one)
    .flatMap(({ outline }) => outline?.name ?? [])
  const stackOf = (one: Construct): Stack => topLevelStack(Stack.of(one))
  return new Set(names).size === names.length ? inStage : inStage.filter((one) => stackOf(one) === stackOf(consumer))
}

/**
 * Adds a CDK annotation for each misconfiguration in `gaps` that concerns the consumer `own`. Warnings fail `cdk synth
 * --strict`, but info messages do not.
 */
function annotate(scope: Construct, gaps: readonly Gap[], own: KnownConsumer | undefined): void {
  for (const { id, level, text } of gaps.filter(({ consumer }) => consumer === own)) {
    if (level === 'info') Annotations.of(scope).addInfo(text)
    else Annotations.of(scope).addWarningV2(`dynamodb-outbox:${id}`, text)
  }
}
