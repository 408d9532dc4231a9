import { readPauseEnds } from '../../ledger/dynamo-pauses.ts'
import { queueHash } from '../../table/sent.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import type { SentEvent, Versions } from './classify-delivery.ts'
import { unroutedNotes } from './unrouted.ts'
import { historyOf } from './version-history.ts'
import { readWiring, type WiredConsumer, type Wiring } from './wiring.ts'

/** A consumer as `verify` follows it. */
export type Recipient = Omit<WiredConsumer, 'manifests'> &
  Versions & {
    /** Why its events cannot be followed. */
    readonly unknown: 'except' | 'denied' | undefined
    /** Whether a row of its ledger is its own. Several consumers and workers can share the table. */
    readonly owns: (handler: string) => boolean
  }

export type Recipients = Pick<Wiring, 'others' | 'routes'> & {
  readonly all: readonly Recipient[]
  /** A note for each that handles a type which no route sends to it. */
  readonly unrouted: readonly string[]
  /** Those that have, or had, the queue with this hash. `region`: that of the outbox row. */
  readonly of: (hash: string, region: string | undefined) => readonly Recipient[]
}

/** Reads the manifests and pauses of all consumers. If IAM denies that for a consumer, its `unknown` says so. */
export async function readRecipients(system: CheckedSystem, except: readonly string[] = []): Promise<Recipients> {
  const denied: Unchecked = new Set()
  const wiring = await readWiring(system, denied)
  const { consumers, others } = wiring
  const read = async (consumer: WiredConsumer): Promise<Recipient> => {
    const { name, ledger, manifests } = consumer
    const isExcepted = except.includes(name)
    const pauseEnds = isExcepted ? [] : manifests && (await ifAllowed(readPauseEnds(ledger), name, denied))
    const names = namesOf(consumer)
    const foreign = [
      ...consumers.filter((one) => one !== consumer && one.ledgerTable === ledger.tableName).flatMap(namesOf),
      ...others.filter((one) => one.ledger.tableName === ledger.tableName).map((one) => one.name),
    ]
    // Before its first manifest, only the system's name of a consumer is known, and its rows may have another one.
    const owns = (handler: string): boolean =>
      names.includes(consumerIn(handler)) || (manifests?.length === 0 && !foreign.includes(consumerIn(handler)))
    const unknown = isExcepted ? 'except' : pauseEnds === undefined ? 'denied' : undefined
    return { ...consumer, manifests: manifests ?? [], names, pauseEnds: pauseEnds ?? [], unknown, owns }
  }
  const all = await Promise.all(consumers.map(read))
  const regions = new Map<string | undefined, ReadonlyMap<string, readonly Recipient[]>>()
  return {
    all,
    others,
    routes: wiring.routes,
    unrouted: unroutedNotes(wiring),
    of: (hash, region) => {
      if (!regions.has(region)) regions.set(region, byQueue(all, region))
      return regions.get(region)?.get(hash) ?? []
    },
  }
}

/** The consumers whose ledger the role may not read. */
export function deniedAmong({ all }: Recipients): readonly Recipient[] {
  return all.filter(({ unknown }) => unknown === 'denied')
}

export function deniedText({ name, ledgerTable }: Pick<Recipient, 'name' | 'ledgerTable'>): string {
  return `the events of ${name}: that needs dynamodb:Query and dynamodb:BatchGetItem on table ${ledgerTable}`
}

const consumerIn = (handler: string): string => handler.slice(0, handler.indexOf('/'))

function namesOf({ name, manifests = [], handlers = [] }: WiredConsumer): readonly string[] {
  const known = [...manifests.map((one) => one.name), ...handlers.map(consumerIn)]
  return known.length === 0 ? [name] : [...new Set(known)]
}

/** Consumers that share a queue and a ledger have the same manifests and rows. So only the first of them counts. */
function byQueue(all: readonly Recipient[], region: string | undefined): ReadonlyMap<string, readonly Recipient[]> {
  const queues = new Map<string, readonly Recipient[]>()
  for (const recipient of all)
    for (const hash of recipient.queueUrls.map((url) => queueHash(url, region))) {
      const before = queues.get(hash) ?? []
      if (!before.some(({ ledgerTable }) => ledgerTable === recipient.ledgerTable))
        queues.set(hash, [...before, recipient])
    }
  return queues
}

/**
 * Why a delivery cannot be followed. `other-destination`: a bus, or a queue of no consumer of the system. `not-recorded`:
 * its row does not say where it was sent. `too-old`: the ledger may have forgotten it. `decoded`: only the consumer's
 * `decode` knows its id and type. `ignored`: one version ignores its type, and another one handles it.
 */
export type UnknownReason =
  | 'other-destination'
  | 'not-recorded'
  | 'except'
  | 'denied'
  | 'too-old'
  | 'decoded'
  | 'ignored'

/** Why the ledger of a consumer cannot say what became of an event. Undefined if it can. */
export function whyUnknown(
  { first }: Pick<SentEvent, 'first'>,
  recipient: Recipient,
  now: number,
): UnknownReason | undefined {
  const { decodedUntil, shortestKeepSeconds } = historyOf(recipient)
  if (recipient.current?.decodeFirst || decodedUntil >= first) return 'decoded'
  return now - first > shortestKeepSeconds * 1000 ? 'too-old' : undefined
}
