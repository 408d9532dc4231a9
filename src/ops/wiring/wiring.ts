import { handlerNames } from '../../deployment/declaration.ts'
import { hashOfTypes } from '../../deployment/declared-types.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { type Manifest, readManifests } from '../../ledger/manifests/dynamo-manifests.ts'
import { isSameQueue } from '../../table/sent.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import { readRoutes } from '../store/dynamo-routes.ts'
import {
  type CheckedSystem,
  type ConsumerResources,
  consumerPart,
  ledgerNamed,
  ledgers,
  selectsHandler,
} from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { namesakesOf } from './namesakes.ts'

/**
 * A consumer's AWS resources, and its versions. `nextVersion` says which handlers it has now. `manifests` and `lastRun`
 * say what has run, which is outdated from each deployment until the next message.
 */
export type WiredConsumer = ConsumerResources & {
  readonly ledger: LedgerTable
  /**
   * The stored handler list (manifest) of each consumer version that has run, most recently seen first. Undefined if
   * IAM denies reading the ledger.
   */
  readonly manifests: readonly Manifest[] | undefined
  /**
   * The version that ran last. After a rollback, it is the newest one whose handlers match the deployment's
   * configuration. Only a version that has run has known settings, such as `ignore` and the ledger's retention.
   */
  readonly lastRun: Manifest | undefined
  /**
   * The version that gets the next message. Its handlers and types are the declared ones, even if they have never run,
   * and its other settings are those of `lastRun`. Unless `hasDeclaredTypes`, it is simply `lastRun`.
   */
  readonly nextVersion: Manifest | undefined
  /** When `lastRun` was found to be deployed, in epoch milliseconds. Undefined unless the deployment shows that. */
  readonly deployedAt?: number | undefined
  /** True if the deployment lists each handler's types (`takes`), or names a version that has run (`takesHash`). */
  readonly hasDeclaredTypes: boolean
  /**
   * True if the deployed handlers' event types are unknown. The deployment's configuration lists only handler names,
   * and the deployed version has not yet run and recorded its types in the ledger.
   */
  readonly hasUnknownTypes: boolean
  /** The consumer's current and former queues. A deployment may have replaced a queue that still contained messages. */
  readonly queueUrls: readonly string[]
  /** The other consumers with this name and ledger. Absent if there are none. */
  readonly namesakes?: readonly WiredConsumer[]
}

export type Wiring = {
  readonly consumers: readonly WiredConsumer[]
  /**
   * The stored handler lists (manifests) that belong to none of the `consumers`, such as those of workers. Within each
   * ledger, the most recently seen comes first.
   */
  readonly others: readonly (Manifest & { readonly ledger: LedgerTable })[]
  /**
   * The relay's routes, as the sweepers stored them in the outbox table on their last run. Undefined if they are
   * unknown. No warning is added to `unchecked` for that, so callers must report it themselves.
   */
  readonly routes: readonly RouteOutline[] | undefined
}

/**
 * Reads the consumers' handlers (see {@link readDeployedConsumers}) and the relay's routes. The routes cost two extra
 * queries.
 */
export async function readWiring(system: CheckedSystem, unchecked: Unchecked): Promise<Wiring> {
  const [deployed, routes] = await Promise.all([readDeployedConsumers(system, unchecked), readRoutes(system)])
  return { ...deployed, routes }
}

export type DeployedConsumers = Omit<Wiring, 'routes'>

/**
 * Reads which handlers have run, with one query per ledger. If IAM denies a query, a warning is added to `unchecked`.
 */
export async function readDeployedConsumers(system: CheckedSystem, unchecked: Unchecked): Promise<DeployedConsumers> {
  const read = async (ledger: LedgerTable) => {
    const what = `the handlers in table ${ledger.tableName}: that needs dynamodb:Query`
    return [ledger.tableName, await ifAllowed(readManifests(ledger), what, unchecked)] as const
  }
  const stored = new Map(await Promise.all(ledgers(system).map(read)))

  const wired = system.consumers.map((consumer): WiredConsumer => {
    const all = stored.get(consumer.ledgerTable)
    const manifests = all && ownManifests(system, consumer, all)
    const queueUrls = [...new Set([consumer.queueUrl, ...(manifests ?? []).flatMap(({ queueUrl }) => queueUrl ?? [])])]

    const matching = manifests?.find((manifest) => isDeclared(consumer, manifest))
    const lastRun = matching ?? manifests?.[0]
    const declared = declaredVersion(consumer, lastRun) ?? (consumer.takesHash === undefined ? undefined : matching)
    const hasUnknownTypes = consumer.handlers !== undefined && (declared ?? matching) === undefined

    const ledger = ledgerNamed(system, consumer.ledgerTable)
    const next = { nextVersion: declared ?? lastRun, hasDeclaredTypes: declared !== undefined, hasUnknownTypes }
    const isDeployed = matching !== undefined && hashOfTypes(matching) === hashOfTypes(declared ?? matching)
    const deployedAt = isDeployed ? system.clock.now() : undefined
    return { ...consumer, ...next, deployedAt, ledger, manifests, lastRun, queueUrls }
  })

  const consumers = wired.map((consumer): WiredConsumer => {
    const namesakes = namesakesOf(wired, consumer)
    return namesakes.length === 0 ? consumer : { ...consumer, namesakes }
  })

  const owned = new Set(consumers.flatMap(({ manifests = [] }) => manifests))
  const others = [...stored].flatMap(([tableName, all = []]) =>
    all
      .filter((manifest) => !owned.has(manifest))
      .map((manifest) => ({ ...manifest, ledger: ledgerNamed(system, tableName) })),
  )
  return { consumers, others }
}

/**
 * Selects the manifests (stored handler lists) that belong to a consumer. Normally they name the consumer's queue. A
 * deployment may have replaced that queue, so a manifest also matches if it has the consumer's name and no consumer
 * uses its queue now.
 */
function ownManifests(
  { consumers }: CheckedSystem,
  consumer: ConsumerResources,
  all: readonly Manifest[],
): readonly Manifest[] {
  const isOn = ({ queueUrl }: Manifest, one: ConsumerResources): boolean =>
    queueUrl !== undefined && isSameQueue(queueUrl, one.queueUrl)
  const names = new Set([
    consumer.name,
    ...(consumer.handlers ?? []).map(consumerPart),
    ...all.filter((manifest) => isOn(manifest, consumer)).map(({ name }) => name),
  ])
  const isFormer = (manifest: Manifest): boolean =>
    manifest.queueUrl !== undefined && names.has(manifest.name) && !consumers.some((one) => isOn(manifest, one))

  return all.filter((manifest) => isOn(manifest, consumer) || isFormer(manifest))
}

function isDeclared({ handlers, takesHash }: ConsumerResources, manifest: Manifest): boolean {
  if (handlers?.toSorted().join() !== handlerNames(manifest).sort().join()) return false
  return takesHash === undefined || takesHash === hashOfTypes(manifest)
}

const NEVER_RUN = { version: '', ignore: [], keepSeconds: 0, firstSeen: 0, lastSeen: 0 }

/**
 * Describes the deployed consumer version in the same format as a version recorded in the ledger (a manifest). The
 * handlers come from the deployment's configuration, and the other fields from `lastRun`. Returns undefined unless the
 * configuration lists every handler's event types.
 */
function declaredVersion(
  { handlers = [], takes = {}, decodeFirst }: ConsumerResources,
  lastRun: Manifest | undefined,
): Manifest | undefined {
  const [name] = handlers.map(consumerPart)
  if (name === undefined || !handlers.every((one) => selectsHandler(name, one) && Object.hasOwn(takes, one)))
    return undefined

  const outlines = handlers.map((one) => ({ name: one.slice(name.length + 1), types: takes[one] ?? [] }))
  return { ...(lastRun ?? NEVER_RUN), name, handlers: outlines, ...(decodeFirst && { decodeFirst }) }
}
