import { HANDLER_NAME_PATTERN } from '../../base/handler-names.ts'
import { handlerNames } from '../../deployment/declaration.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { openEntries, scanLedger } from '../store/open-lists.ts'
import { type CheckedSystem, consumerPart, ledgers, selectsHandler } from '../system.ts'
import { consumersNamed } from '../wiring/consumer-of.ts'
import type { WithWarnings } from '../wiring/handler-names.ts'
import { areDeclared, handlersOf, hasHandler, knownHandlersText, undeclaredError } from '../wiring/handler-names.ts'
import { type DeployedConsumers, readDeployedConsumers } from '../wiring/wiring.ts'

export type KnownNames = WithWarnings & {
  /**
   * Whether a handler with this name is known. If not, the name may be misspelled, in which case the pause has no
   * effect.
   */
  readonly confirmed: boolean
  /**
   * The names of the known handlers. They come from the deployment's configuration, or else from the consumer version
   * that last ran.
   */
  readonly handlers: readonly string[]
}

/**
 * Finds the ledgers in which to store a pause, or returns all ledgers if the consumer is unknown.
 *
 * Throws `INVALID_SETTING` if the handler name is certainly wrong: the deployment's configuration lists the consumer's
 * handlers without it, and no earlier version has had it.
 */
export async function findPauseLedgers(
  system: CheckedSystem,
  name: string,
): Promise<KnownNames & { readonly fitting: readonly LedgerTable[] }> {
  const deployed = await readDeployedConsumers(system, new Set())
  const consumer = consumerPart(name)
  const owners = consumersNamed(deployed.consumers, name)
  // Accept the handlers of earlier versions too. During a deployment, a handler that was just removed may still be
  // running.
  const versions = [...owners.flatMap(({ manifests = [] }) => manifests), ...deployed.others]
  const hasRun = versions.some((one) => hasHandler(one, name))

  // Consumers record their handler names, but that list is outdated if its last write failed. So if `name` is not
  // listed, also look for it in the ledger rows.
  const isRecorded = hasRun || areDeclared(owners)
  const all = await Promise.all(
    ledgers(system).map(async (ledger) => {
      const { listed, isWhole } = listedIn(deployed, ledger)
      return { ledger, handlers: isWhole && isRecorded ? listed : [...listed, ...(await handlersOnRows(ledger, name))] }
    }),
  )
  const handlers = [...new Set(all.flatMap((one) => one.handlers))].sort()

  const isDeployed = handlers.some((handler) => selectsHandler(name, handler))
  const confirmed = isDeployed || hasRun
  if (!confirmed && areDeclared(owners)) throw undeclaredError(name, handlers, 'Nothing was paused.')

  const fitting = all.filter(
    ({ ledger, handlers }) =>
      handlers.some((handler) => selectsHandler(consumer, handler)) ||
      owners.some((one) => one.ledgerTable === ledger.tableName),
  )
  const warning = `No sign that ${name} ${hasRun ? 'is still deployed' : 'has handled an event'}. If the name is wrong, nothing stops.${knownHandlersText(handlers)}`
  return {
    fitting: (fitting.length > 0 ? fitting : all).map(({ ledger }) => ledger),
    confirmed,
    handlers,
    ...(!isDeployed && { warnings: [warning] }),
  }
}

/**
 * Lists the handlers that use a ledger, from the deployment's configuration or from the lists that consumers recorded
 * when they last ran. `isWhole` is true if the handlers of every consumer of the ledger are known.
 */
function listedIn(
  { consumers, others }: DeployedConsumers,
  ledger: LedgerTable,
): { readonly listed: readonly string[]; readonly isWhole: boolean } {
  const own = consumers.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
  const workers = others.filter((one) => one.ledger.tableName === ledger.tableName)
  const lastRun = [...Map.groupBy(workers, (one) => one.name).values()].flatMap(([newest]) => newest ?? [])
  const listed = [...own.flatMap(handlersOf), ...lastRun.flatMap(handlerNames)]
  return { listed, isWhole: listed.length > 0 && own.every((one) => handlersOf(one).length > 0) }
}

/**
 * Collects handler names from a sample of ledger rows, for `processOnce` and for consumers that have not recorded a
 * list of their handlers. The sample may miss the handler `name`, so this also looks for its retrying and dead events
 * in the GSI.
 */
async function handlersOnRows(ledger: LedgerTable, name: string): Promise<readonly string[]> {
  const names = new Set<string>()
  const isWhole = await scanLedger(ledger, (row) => names.add(row.name))
  for (const list of isWhole ? [] : (['retrying', 'dead'] as const)) {
    const first = await openEntries(ledger, { list, handler: name, pageSize: 10 }, new Set()).next()
    if (!first.done) names.add(first.value.name)
  }
  return [...names].filter((one) => HANDLER_NAME_PATTERN.test(one))
}
