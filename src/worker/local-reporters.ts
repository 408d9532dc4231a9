import type { Reporter } from '../handler/task/local-report.ts'

/*
 * The test kit observes a consumer through its Lambda context. A worker has none, so it finds the kit by its ledger table.
 * The state is global, because an app and the test kit can load different copies of this package.
 */
const REPORTERS = Symbol.for('dynamodb-outbox.local-reporters')
const shared = globalThis as { [REPORTERS]?: Map<string, Reporter> }

/** Returns undefined unless the ledger table belongs to a test kit. */
export function localReporterOf(ledgerTable: string): Reporter | undefined {
  return shared[REPORTERS]?.get(ledgerTable)
}

/** Gives `report` to the workers that start on a ledger table, until the returned function is called. */
export function setLocalReporter(ledgerTable: string, report: Reporter): () => void {
  shared[REPORTERS] ??= new Map()
  shared[REPORTERS].set(ledgerTable, report)
  return () => void shared[REPORTERS]?.delete(ledgerTable)
}
