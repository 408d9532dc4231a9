import { CfnDeletionPolicy, CfnResource } from 'aws-cdk-lib'
import type { CfnEventSourceMapping } from 'aws-cdk-lib/aws-lambda'
import { VARIABLES } from '../../src/deployment/settings.ts'
import { warn } from './declared-consumer.ts'
import { type Consumer, directRoutesTo, hasCreatedLedger, shareOutbox, withNamesakes } from './namesakes.ts'

/*
 * While a handler moves from one consumer to a newer namesake, it is in both. Would anything spoil that move?
 * The newer consumer gets a warning:
 *
 *   1. if it differs from the old one in a setting that the handler depends on
 *   2. if it takes over all handlers, and removing the old consumer would delete the ledger that both use
 */

/** Call this at synthesis. `all` is every consumer of the app. */
export function checkMove(consumer: Consumer, all: readonly Consumer[]): void {
  const namesakes = withNamesakes(consumer, all)
  const older = namesakes.slice(0, namesakes.indexOf(consumer))

  for (const old of older.filter((one) => isMove(one, consumer))) {
    const differing = Object.entries(SETTINGS).flatMap(([name, isKept]) => (isKept(old, consumer) ? [] : name))
    if (differing.length > 0)
      warn(
        consumer,
        'move-settings',
        `This consumer shares handlers with ${old.node.path}, but differs in ${differing.join(', ')}. Give it the old one's settings, unless you mean to change them.`,
      )

    if (deletesLedger(old) && takesOverAll(old, consumer))
      warn(
        consumer,
        'move-ledger',
        `This consumer takes over all handlers of ${old.node.path}, whose ledger is deleted with it. Deploy that one with \`removalPolicy: RemovalPolicy.RETAIN\` before you remove it.`,
      )
  }
}

/**
 * Two namesakes can also share a handler permanently, so that it gets the events of a topic or a second outbox too. So
 * without a common outbox, it counts as a move only while the new consumer's event source mapping is disabled.
 */
function isMove(old: Consumer, next: Consumer): boolean {
  const isDisabled = (next.mapping.node.defaultChild as CfnEventSourceMapping).enabled === false
  if (!isDisabled && !shareOutbox(old, next)) return false

  const taken = subscriptionsOf(next)
  return subscriptionsOf(old).some((subscription) => taken.includes(subscription))
}

function takesOverAll(old: Consumer, next: Consumer): boolean {
  const taken = subscriptionsOf(next)
  return subscriptionsOf(old).every((subscription) => taken.includes(subscription))
}

/** Whether removing the consumer from the app deletes its ledger table. */
function deletesLedger(consumer: Consumer): boolean {
  const table = consumer.ledgerTable.node.defaultChild
  const isDeleted = CfnResource.isCfnResource(table) && table.cfnOptions.deletionPolicy === CfnDeletionPolicy.DELETE
  return isDeleted && hasCreatedLedger(consumer)
}

/** Each pair of a handler and an event type, such as `ship order.placed`. */
function subscriptionsOf({ outline }: Consumer): readonly string[] {
  return outline?.handlers.flatMap(({ name, types }) => types.map((type) => `${name} ${type}`)) ?? []
}

/** For each setting, whether the handlers find it unchanged in their new consumer. */
const SETTINGS: Readonly<Record<string, (old: Consumer, next: Consumer) => boolean>> = {
  '`source`': (old, next) => !shareOutbox(old, next) || sourcesOf(old) === sourcesOf(next),
  '`fifo`': (old, next) => old.queue.fifo === next.queue.fifo,
  '`ledgerRetention`': (old, next) => keepDaysOf(old) === keepDaysOf(next),
  "the ledger's `encryptionKey`": (old, next) => !old.ledgerTable.encryptionKey || !!next.ledgerTable.encryptionKey,
}

const keepDaysOf = ({ environment }: Consumer): string => environment[VARIABLES.ledgerKeepDays] ?? '30'

/** The sources that the consumer's routes select, as text for comparison. A route for all sources counts as `''`. */
function sourcesOf(consumer: Consumer): string {
  const sources = directRoutesTo(consumer).flatMap(({ source = '' }) => source)
  return JSON.stringify([...new Set(sources)].sort())
}
