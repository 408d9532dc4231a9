import { pluralize } from '../../base/words.ts'
import type { DeployedOutbox } from '../../deployment/deployed-names.ts'
import { VERIFIER } from '../../deployment/deployed-settings.ts'
import { VARIABLES } from '../../deployment/settings.ts'
import { CAPACITY_SHARE, maxVerifiableRows, paceOf } from '../../deployment/verifier-pace.ts'
import { KEEP_RELAYED_SECONDS } from '../../table/row.ts'
import type { Deployment, Finding, TableFacts } from './deployment.ts'

const ADVICE = { severity: 'warning', advice: true } as const

/** Checks that the verifier's scan can finish in time, while leaving most of each table's read capacity to the app. */
export function checkVerifier(deployment: Deployment): readonly Finding[] {
  const { verifier, names, relay, outboxTable, consumers } = deployment
  if (verifier === undefined || outboxTable === undefined) return []

  const ledgers = new Map(consumers.flatMap(({ ledger }) => (ledger ? [[ledger.name, ledger] as const] : [])))
  const keepSeconds = Number(relay?.environment[VARIABLES.keepRelayedSeconds]) || KEEP_RELAYED_SECONDS
  // More memory, or events with fewer handlers, make a scan faster than estimated.
  const hasKeptUp = verifier.passDays !== undefined && verifier.passDays <= 1
  return [
    ...(hasKeptUp ? [] : checkSize(outboxTable, keepSeconds, handlersPerEvent(names))),
    ...checkCapacity('outbox', outboxTable),
    ...[...ledgers.values()].flatMap((ledger) => checkCapacity('ledger', ledger)),
  ]
}

/** The most handlers that one event can have. A consumer whose handlers are not declared counts as one. */
function handlersPerEvent({ consumers }: DeployedOutbox): number {
  const undeclared = consumers.reduce((sum, { handlers, takes }) => sum + (takes ? 0 : (handlers?.length ?? 1)), 0)
  const subscriptions = consumers.flatMap(({ takes = {} }) => Object.values(takes).flat())
  const ofTypes = Array.from(Map.groupBy(subscriptions, (type) => type).values(), ({ length }) => length)
  return Math.max(1, undeclared + Math.max(0, ...ofTypes))
}

/** Warns if the outbox table is too large for the verifier with its default memory size. */
function checkSize({ name, load }: TableFacts, keepSeconds: number, handlers: number): readonly Finding[] {
  const maxRows = maxVerifiableRows(keepSeconds, handlers)
  if (load === undefined || load.rows <= maxRows) return []

  const rate = Math.floor(maxRows / keepSeconds / 10) * 10
  return [
    {
      ...ADVICE,
      resource: `outbox table ${name}`,
      wrong: `has ${load.rows.toLocaleString('en')} rows, more than the verifier reads in ${VERIFIER.lateDays} days with its default memory. That is enough for about ${rate} events a second, with ${pluralize(handlers, 'handler')} for each`,
      effect: 'Its check does not end in time, so you are told late or never about lost events.',
      property: 'memorySize of TransactionalOutbox',
      command:
        'raise memorySize to 1769, which also applies to the sweeper. If it has that already, give each service its own outbox. See "Which limit you reach first" in docs/reference/performance.md',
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
