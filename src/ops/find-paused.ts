import { handlerNames } from '../declaration.ts'
import type { LedgerTable } from '../ledger/items.ts'
import { HANDLER } from '../options.ts'
import type { MaybeWarned } from './handler-names.ts'
import {
  answersTo,
  areDeclared,
  consumerPart,
  handlersOf,
  hasHandler,
  suggest,
  undeclaredError,
} from './handler-names.ts'
import { openEntries, scanLedger } from './ledger/open-lists.ts'
import { type CheckedSystem, covers, ledgers } from './system.ts'
import { type Deployed, readDeployed } from './wiring.ts'

export type KnownNames = MaybeWarned & {
  /** Whether a handler of this name is known. If not, the name may be wrong, and then nothing stops. */
  readonly confirmed: boolean
  /** The handlers that are known: those that are declared, or else those that last ran. */
  readonly handlers: readonly string[]
}

/**
 * Finds the ledgers that need the pause of a handler or consumer: all of them if its consumer is unknown. Throws
 * `INVALID_SETTING` if the deployment declares that consumer's handlers, and no version has had this one.
 */
export async function findPaused(
  system: CheckedSystem,
  name: string,
): Promise<KnownNames & { readonly fitting: readonly LedgerTable[] }> {
  const deployed = await readDeployed(system, new Set())
  const consumer = consumerPart(name)
  const all = await Promise.all(
    ledgers(system).map(async (ledger) => ({ ledger, handlers: await handlersIn(deployed, ledger, name) })),
  )
  const handlers = [...new Set(all.flatMap((one) => one.handlers))].sort()
  const owners = deployed.consumers.filter((one) => one.name === consumer || answersTo(one, name))
  const isDeployed = handlers.some((handler) => covers(name, handler))
  // During a deployment, a handler that is no longer declared may still run.
  const versions = [...owners.flatMap(({ manifests = [] }) => manifests), ...deployed.others]
  const hasRun = versions.some((one) => hasHandler(one, name))
  const confirmed = isDeployed || hasRun
  if (!confirmed && areDeclared(owners)) throw undeclaredError(name, handlers, 'Nothing was paused.')
  const fitting = all.filter(
    ({ ledger, handlers }) =>
      handlers.some((handler) => covers(consumer, handler)) ||
      owners.some((one) => one.ledgerTable === ledger.tableName),
  )
  const warning = `No sign that ${name} ${hasRun ? 'is still deployed' : 'has handled an event'}. If the name is wrong, nothing stops.${suggest(name, handlers)}`
  return {
    fitting: (fitting.length > 0 ? fitting : all).map(({ ledger }) => ledger),
    confirmed,
    handlers,
    ...(!isDeployed && { warnings: [warning] }),
  }
}

async function handlersIn(
  { consumers, others }: Deployed,
  ledger: LedgerTable,
  name: string,
): Promise<readonly string[]> {
  const own = consumers.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
  const workers = others.filter((one) => one.ledger.tableName === ledger.tableName)
  const lastRun = [...Map.groupBy(workers, (one) => one.name).values()].flatMap(([newest]) => newest ?? [])
  const known = [...own.flatMap(handlersOf), ...lastRun.flatMap(handlerNames)]
  const isRecorded = consumers.some((one) => answersTo(one, name)) || others.some((one) => covers(one.name, name))
  const isWhole = own.every((one) => handlersOf(one).length > 0)
  return known.length > 0 && isWhole && isRecorded ? known : [...known, ...(await handlersOnRows(ledger, name))]
}

/** Older versions store no manifest, so only a sample of their rows has their names. It has `name` if that has an open failure. */
async function handlersOnRows(ledger: LedgerTable, name: string): Promise<readonly string[]> {
  const names = new Set<string>()
  const isWhole = await scanLedger(ledger, (row) => names.add(row.name))
  for (const list of isWhole ? [] : (['retrying', 'dead'] as const)) {
    const first = await openEntries(ledger, { list, handler: name, pageSize: 10 }, new Set()).next()
    if (!first.done) names.add(first.value.name)
  }
  return [...names].filter((one) => HANDLER.test(one))
}
