import { pluralize } from '../../base/words.ts'
import { DENIAL_PERIOD_MS, readDenials } from '../../ledger/store/dynamo-denials.ts'
import type { CheckedSystem } from '../system.ts'
import type { Deployment, Finding } from './deployment.ts'

/** A denial that lasts is noted again in each period in which an event is retried. */
const CURRENT_MS = 2 * DENIAL_PERIOD_MS

/** Reads what IAM has lately denied to consumers and workers. `readVersions` reports a ledger that cannot be read. */
export async function readLedgerDenials(system: CheckedSystem): Promise<NonNullable<Deployment['denials']>> {
  const { dynamo: client, clock, consumers, ledgerTables = [] } = system
  const tables = new Set([...consumers.map(({ ledgerTable }) => ledgerTable), ...ledgerTables])
  const ofTable = async (tableName: string) => {
    const denials = await readDenials({ client, tableName, clock }).catch(() => [])
    return denials.map((denial) => ({ ...denial, ledgerTable: tableName }))
  }
  return (await Promise.all(Array.from(tables, ofTable))).flat()
}

export function checkDenials({ denials = [], now }: Deployment): readonly Finding[] {
  return denials.map(({ ledgerTable, action, at }) => ({
    ...(now - at <= CURRENT_MS ? { severity: 'error' } : { severity: 'warning', advice: true, note: true }),
    resource: `ledger table ${ledgerTable}`,
    wrong: `denied ${action} to a consumer or worker ${pluralize(Math.max(1, Math.round((now - at) / 60_000)), 'minute')} ago`,
    effect: 'Its events wait, and SQS deletes a message at the end of its retention period.',
    property: 'the role of the function',
    command: `allow ${action} to the role whose log says "ledger unavailable". See docs/reference/permissions.md. If you have done that since, wait ten minutes`,
  }))
}
