import type { Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { type ConsumerResources, consumerPart, selectsHandler } from '../system.ts'
import { nextHandlers } from './version-history.ts'

/*
 * Namesakes are consumers with one `name` in their code and one ledger, but with queues of their own. A handler keeps
 * its history when it moves between them, so its ledger rows do not say which queue it reads today.
 */

type NamesakeCandidate = ConsumerResources & {
  readonly nextVersion?: Manifest | undefined
  readonly hasDeclaredTypes?: boolean
}

/** Returns the consumer's handlers, or only those that may take `type`. It also works before the ledger is read. */
function handlersIn(consumer: NamesakeCandidate, type?: string): readonly string[] {
  const { handlers, takes, decodeFirst, nextVersion, hasDeclaredTypes } = consumer
  const wanted = decodeFirst || nextVersion?.decodeFirst ? undefined : type
  if (handlers === undefined || hasDeclaredTypes) return nextHandlers(consumer, wanted)
  return wanted === undefined ? handlers : handlers.filter((name) => takes?.[name]?.includes(wanted) ?? true)
}

function nameInCode(consumer: NamesakeCandidate): string | undefined {
  return handlersIn(consumer).map(consumerPart)[0]
}

/** Returns the namesakes of `consumer` among `all`. A consumer whose handlers are unknown has none. */
export function namesakesOf<Consumer extends NamesakeCandidate>(
  all: readonly Consumer[],
  consumer: NamesakeCandidate,
): readonly Consumer[] {
  const name = nameInCode(consumer)
  const isBeside = ({ ledgerTable, queueUrl }: NamesakeCandidate): boolean =>
    ledgerTable === consumer.ledgerTable && queueUrl !== consumer.queueUrl
  return name === undefined ? [] : all.filter((one) => isBeside(one) && nameInCode(one) === name)
}

/**
 * Whether the consumer has this handler now. `consumer` and `consumer/-` stand for any of its handlers. Handlers of
 * several types can share a name, and move separately, so pass `type` if it is known.
 */
export function runsHandler(consumer: NamesakeCandidate, name: string, type?: string): boolean {
  const wanted = isConsumerWide(name) ? consumerPart(name) : name
  return handlersIn(consumer, type).some((handler) => selectsHandler(wanted, handler))
}

/** Returns the consumer to send a handler's message to: `origin`, unless the handler has moved to a namesake. */
export function receiverOf<Consumer extends NamesakeCandidate>(
  all: readonly Consumer[],
  origin: Consumer,
  name: string,
  type?: string,
): Consumer {
  return [origin, ...namesakesOf(all, origin)].find((one) => runsHandler(one, name, type)) ?? origin
}

/** Returns `doctor`'s note for each handler that several consumers declare on different ledgers. */
export function splitLedgerNotes(consumers: readonly ConsumerResources[]): readonly string[] {
  const uses = consumers.flatMap(({ handlers = [], ledgerTable }) => handlers.map((name) => ({ name, ledgerTable })))
  const split = [...Map.groupBy(uses, ({ name }) => name)].flatMap(([name, own]) => {
    const tables = [...new Set(own.map(({ ledgerTable }) => ledgerTable))].sort()
    return tables.length > 1 ? { name, tables: tables.join(' and ') } : []
  })

  return Array.from(
    Map.groupBy(split, ({ tables }) => tables),
    ([tables, own]) => {
      const names = own.map(({ name }) => name).join(', ')
      return `Consumers with different ledgers, ${tables}, declare ${names}. An event that reaches both takes effect twice. If you are moving a handler, give the new consumer the old \`ledgerTable\`.`
    },
  )
}
