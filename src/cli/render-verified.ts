import { commandLine, type Flags } from '../ops/command-line.ts'
import { MAX_EVENTS, type OvertakenGroup, type UnaccountedEvent } from '../ops/verify/findings.ts'
import type { VerifyResult } from '../ops/verify/verify.ts'
import {
  countTexts,
  deliveries,
  excused,
  expiredText,
  groupNotice,
  headline,
  orderWarning,
  REPLAY_WARNING,
  repairTexts,
  worstFirst,
} from '../ops/verify/words.ts'
import { type Block, exact, firstOf, notChecked, notice, table, toPaste } from './report.ts'

type Asked = {
  readonly action: 'repair' | 'accept' | undefined
  readonly afterSeconds: number
  /** The flags that select what `verify` checks. Suggested commands repeat them, so that they cover the same events. */
  readonly flags: Flags
}

const MAX_LISTED = 50
const MAX_GROUPS = 10

export function describeVerified(result: VerifyResult, asked: Asked): Block {
  const { unaccounted, events, noted, notes = [], warnings = [] } = result
  const all = noted?.count ?? unaccounted
  return [
    headline(result),
    describeEvents(noted?.events ?? events, all),
    countTexts(result, asked.afterSeconds),
    notes.map((note) => `Note: ${note}`),
    notChecked(result),
    asked.action === 'repair' && describeOvertaken(result.overtaken ?? []),
    warnings.map((warning) => `! ${warning}`),
    asked.action === 'repair' ? describeRepair(result, asked) : describeVerdict(result, asked),
    describePurge(result, asked),
    all > MAX_EVENTS && asked.action !== undefined && 'The numbers for each handler below cover only the first 1,000.',
  ]
}

const verifyLine = ({ flags }: Asked, more: Flags = {}): string => commandLine('verify', [], { ...flags, ...more })

function describeEvents(events: readonly UnaccountedEvent[], all: number): Block {
  if (events.length === 0) return ''
  const listed = events.slice(0, MAX_LISTED)
  const hasExpired = listed.some(({ expired }) => expired !== undefined)
  const columns = [
    { head: 'event' },
    { head: 'consumer' },
    { head: 'not finished by', wide: true as const },
    ...(hasExpired ? [{ head: 'row has expired', wide: true as const }] : []),
  ]
  const rows = listed.map(({ id, consumer, handlers, expired }) =>
    [id, consumer, handlers.join(', ') || '?', expired ? expiredText(expired) : ''].slice(0, columns.length),
  )
  const more = `… and ${(all - rows.length).toLocaleString('en')} more (--json lists ${all > events.length ? `the first ${events.length.toLocaleString('en')}` : 'all'})`
  return [table(columns, rows), all > rows.length && exact(more)]
}

const DOUBT =
  'Unaccounted means that a handler should have finished the event, and has not. It may only be late: `status` shows whether its queue has a backlog.'

function describeVerdict(result: VerifyResult, asked: Asked): Block {
  const { unaccounted, noted } = result
  if (noted !== undefined && noted.count > 0)
    return `${deliveries(noted.count)} accepted. An event that is still in its queue runs as usual.`
  const repair = toPaste(verifyLine(asked, { repair: true }))
  if (unaccounted === 0) return withoutLoss(result)
  if (asked.action === 'accept')
    return [DOUBT, `${deliveries(unaccounted)} would be accepted, and never sent again. Add --yes to do it.`]
  return [
    DOUBT,
    'To send them again, start with this dry run:',
    repair,
    'Or give them up, so that no repair sends them. This is a dry run too:',
    toPaste(verifyLine(asked, { accept: true, reason: 'not needed' })),
  ]
}

/**
 * Suggests the `verify` command to run if an SQS queue was purged. `verify` normally assumes that recent events, and
 * events that seem to be in transit, will still arrive. After a purge, those may be lost too.
 */
function describePurge(result: VerifyResult, asked: Asked): Block {
  const { young, unaccounted, noted } = result
  const all = young ? { 'after-seconds': 0 } : {}
  if (asked.action !== 'repair' && unaccounted === 0 && !noted?.count && excused(result) > 0)
    return ['If a queue was purged, start with this dry run:', toPaste(verifyLine(asked, { ...all, repair: true }))]
  const next = verifyLine(asked, { ...all, repair: asked.action === 'repair' })
  return young && ['To look up the newest events too, as after a purge:', toPaste(next)]
}

function withoutLoss({ ok, waiting, unknown }: VerifyResult): string {
  if (!ok) return 'No loss was found, but not everything could be checked.'
  return waiting + unknown === 0
    ? 'Every event is accounted for.'
    : 'No event is unaccounted, among those that were looked up.'
}

function describeRepair(result: VerifyResult, asked: Asked): Block {
  const { planned, repaired = 0, unaccounted } = result
  const counts = planned ?? { ...result, repaired }
  if (unaccounted === 0 && counts.resent === undefined && counts.notResent === undefined) return withoutLoss(result)
  const next = planned ? 'Add --yes to do it.' : ['Check again when the handlers have run:', toPaste(verifyLine(asked))]
  return [
    planned && unaccounted > 0 && DOUBT,
    repairTexts(counts, planned === undefined),
    counts.repaired + (counts.resent ?? 0) > 0 && next,
  ]
}

function describeOvertaken(groups: readonly OvertakenGroup[]): Block {
  return (
    groups.length > 0 && [
      `! ${orderWarning(groups.length)}`,
      `! ${REPLAY_WARNING}`,
      firstOf(worstFirst(groups), (first) => first.map(groupNotice).map(notice), MAX_GROUPS),
    ]
  )
}
