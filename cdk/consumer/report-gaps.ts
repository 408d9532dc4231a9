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
 * A *gap* is a misconfiguration that would otherwise show only after deployment. `findGaps` has the checks, and knows
 * nothing of the CDK. This file describes the app's constructs to it as plain facts (`KnownConsumer`), and adds each gap
 * to its consumer's construct as an annotation. `findGaps` leaves out a check whose facts are missing, so two calls can
 * share the work:
 *
 *   once for each   the facts are about                             a typical gap
 *   consumer        its function, and the ledgers of its peers      no timeout; one rate limit in two ledgers
 *   outbox          its routes, and who may write to it             an emitted event type that matches no route
 *
 * Both run at synthesis, after all routes and grants have been added. `all` is every consumer of the app.
 */

type Consumer = NamedConsumer & { readonly handler: IFunction; readonly ownParts?: OwnParts }

const DENIED = 'dynamodb-outbox:emits-no-events'

/** Records in the construct's metadata that `addConsumer` was called with `emitsEvents: false`. */
export function markEmitsNoEvents(consumer: Construct): void {
  consumer.node.addMetadata(DENIED, true)
}

/** Reports the gaps of one consumer's function and ledger table. */
export function reportConsumerGaps(consumer: Consumer, all: readonly Consumer[]): void {
  const facts = new Map<Consumer, KnownConsumer>()
  for (const [peer, ledger] of labelLedgers(peersOf(consumer, all), all))
    facts.set(peer, { ...basicFacts(peer), ledger, ...(peer === consumer && functionFacts(consumer)) })

  const gaps = findGaps({ tool: 'cdk', consumers: [...facts.values()] })
  annotate(consumer, gapsAbout(facts.get(consumer), gaps))
}

/** Reports the gaps between one outbox's routes and the consumers. */
export function reportRouteGaps<Routed extends Consumer>(
  { tableName }: ITable,
  routes: readonly RouteFilter[],
  all: readonly Routed[],
  routesTo: (consumer: Routed) => readonly RouteFilter[],
): void {
  const facts = new Map<Consumer, KnownConsumer>()
  for (const consumer of all)
    facts.set(consumer, {
      ...basicFacts(consumer),
      ownOutbox: consumer.ownParts?.ownOutbox === true,
      isGranted: outboxTableOf(consumer.handler) === tableName,
      routes: routesTo(consumer),
    })

  const gaps = findGaps({ tool: 'cdk', consumers: [...facts.values()], routes: routes.map(widenIfUnresolved) })
  for (const consumer of all) annotate(consumer, gapsAbout(facts.get(consumer), gaps))
}

function basicFacts({ consumerName, node, outline }: Consumer): KnownConsumer {
  return { name: consumerName ?? node.id, outline }
}

function functionFacts({ handler, ownParts, node }: Consumer): Partial<KnownConsumer> {
  const isGranted = outboxTableOf(handler) !== undefined
  // If the function may not write events, the message names the prop to change.
  const emitsNoEvents = node.metadata.some(({ type }) => type === DENIED)
  const denyingProp = emitsNoEvents ? 'emitsEvents' : 'outbox'
  return { ...ownParts, isGranted, deniedBy: isGranted ? undefined : denyingProp, lacksTimeout: lacksTimeout(handler) }
}

/** An unresolved token could resolve to any event type, so a route with such a `type` counts as matching all events. */
function widenIfUnresolved(route: RouteFilter): RouteFilter {
  const hasToken = Token.isUnresolved(route.type) || [route.type].flat().some(Token.isUnresolved)
  return hasToken ? {} : route
}

/**
 * Returns the consumers that are deployed together with `consumer`, including itself: normally all in its CDK stage.
 * But if a name occurs twice there, other than among namesakes, we assume that each stack is its own environment, such
 * as dev and prod.
 */
function peersOf(consumer: Consumer, all: readonly Consumer[]): readonly Consumer[] {
  const inStage = all.filter((one) => Stage.of(one) === Stage.of(consumer))
  const withoutLaterNamesakes = inStage.filter((one) => withNamesakes(one, all)[0] === one)
  const names = withoutLaterNamesakes.flatMap(({ outline }) => outline?.name ?? [])
  const areNamesUnique = new Set(names).size === names.length
  if (areNamesUnique) return inStage

  const stackOf = (one: Construct): Stack => topLevelStack(Stack.of(one))
  return inStage.filter((one) => stackOf(one) === stackOf(consumer))
}

/**
 * Gives each peer a label that is equal for peers with the same ledger: the path of the first peer that uses it.
 *
 * A table has no single identifier at synthesis, because one consumer may create it and another import it by name. So
 * two peers have the same ledger if they know it by a common name or ARN. Namesakes have one ledger by definition, so
 * their names for it count too.
 */
function labelLedgers(peers: readonly Consumer[], all: readonly Consumer[]): ReadonlyMap<Consumer, string> {
  const users = peers.map((peer) => ({
    peer,
    tableNames: withNamesakes(peer, all).flatMap(({ ledgerTable }) => namesOfTable(ledgerTable)),
  }))

  const labels = new Map<Consumer, string>()
  for (const { peer, tableNames } of users) {
    const first = users.find((other) => other.tableNames.some((name) => tableNames.includes(name)))
    labels.set(peer, (first?.peer ?? peer).node.path)
  }
  return labels
}

/** A gap names its consumer by the same object of facts that `findGaps` was given. */
function gapsAbout(facts: KnownConsumer | undefined, gaps: readonly Gap[]): readonly Gap[] {
  return gaps.filter(({ consumer }) => consumer === facts)
}

/** Warnings fail `cdk synth --strict`, but info messages do not. */
function annotate(scope: Construct, gaps: readonly Gap[]): void {
  for (const { id, level, text } of gaps) {
    if (level === 'info') Annotations.of(scope).addInfo(text)
    else Annotations.of(scope).addWarningV2(`dynamodb-outbox:${id}`, text)
  }
}
