import { VERIFIER } from '../../deployment/deployed-settings.ts'
import { VARIABLES } from '../../deployment/settings.ts'
import { CAPACITY_SHARE, maxVerifiableRows, paceOf } from '../../deployment/verifier-pace.ts'
import { KEEP_RELAYED_SECONDS } from '../../table/row.ts'
import type { Deployment, Finding, TableFacts } from './deployment.ts'

const ADVICE = { severity: 'warning', advice: true } as const

/** Checks that the verifier's scan can finish in time, while leaving most of each table's read capacity to the app. */
export function checkVerifier({ verifier, relay, outboxTable, consumers }: Deployment): readonly Finding[] {
  if (verifier === undefined || outboxTable === undefined) return []

  const ledgers = new Map(consumers.flatMap(({ ledger }) => (ledger ? [[ledger.name, ledger] as const] : [])))
  const keepSeconds = Number(relay?.environment[VARIABLES.keepRelayedSeconds]) || KEEP_RELAYED_SECONDS
  return [
    ...checkSize(outboxTable, maxVerifiableRows(keepSeconds), verifier.passDays),
    ...checkCapacity('outbox', outboxTable),
    ...[...ledgers.values()].flatMap((ledger) => checkCapacity('ledger', ledger)),
  ]
}

/**
 * Warns if the outbox table is too large for the verifier. The row limit assumes the default memory size, and more
 * memory makes the scan faster. So there is no warning if the last scan took a day or less (`passDays`).
 */
function checkSize({ name, load }: TableFacts, maxRows: number, passDays: number | undefined): readonly Finding[] {
  if (load === undefined || load.rows <= maxRows || (passDays !== undefined && passDays <= 1)) return []
  return [
    {
      ...ADVICE,
      resource: `outbox table ${name}`,
      wrong: `has ${load.rows.toLocaleString('en')} rows, more than the verifier reads in ${VERIFIER.lateDays} days with its default memory`,
      effect: 'Its check does not end in time, so you are told late or never about lost events.',
      property: 'keepRelayed and memorySize of TransactionalOutbox',
      command:
        'keep relayed events for fewer days, or raise memorySize to 1769 or more, which also applies to the sweeper',
    },
  ]
}

function checkCapacity(kind: 'outbox' | 'ledger', { name, load }: TableFacts): readonly Finding[] {
  const { readCapacity = 0 } = load ?? {}
  const pace = load && paceOf(kind, load)
  if (pace === undefined || pace <= readCapacity * CAPACITY_SHARE) return []

  return [
    {
      ...ADVICE,
      resource: `${kind} table ${name}`,
      wrong: `has ${readCapacity} read units a second, and the verifier needs up to ${Math.ceil(pace)} of them to read it in a day`,
      effect: 'While the verifier runs, other reads of this table may be throttled.',
      property: 'billing of the table',
      command: `give the table ${Math.ceil(pace / CAPACITY_SHARE)} read units, or on-demand capacity without a maximum`,
    },
  ]
}
