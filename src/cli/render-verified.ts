import { COUNT_NAMES } from '../ops/state-names.ts'
import type { UnknownReason } from '../ops/verify/deliveries.ts'
import { MOST_EVENTS, MOST_GROUPS, type OvertakenGroup, type UnaccountedEvent } from '../ops/verify/findings.ts'
import type { UnrepairedReason } from '../ops/verify/repair.ts'
import type { VerifyResult } from '../ops/verify/verify.ts'
import { count, duration, shellWord } from '../ops/words.ts'
import { renderLines, renderTable, renderUnchecked } from './render.ts'

type Asked = {
  readonly action: 'repair' | 'accept' | undefined
  readonly yes: boolean
  readonly afterSeconds: number
}

const UNKNOWN = {
  'other-destination': 'went to a bus, or to a queue of no known consumer',
  'not-recorded': 'were sent by an older version, or are not sent to all destinations yet',
  except: 'are for a consumer in --except',
  denied: 'are in a ledger that you may not read',
  'too-old': 'are older than the ledger remembers',
  decoded: 'get their id and type from `decode`',
  ignored: 'have a type that one version ignores and another one handles',
} satisfies Record<UnknownReason, string>

const UNREPAIRED = {
  removed: 'the deployment no longer has the handler. Deploy it again, or accept the loss with --accept',
  gone: 'the outbox table no longer has the event. Accept the loss with --accept',
  refused: 'the queue did not accept the event, or an earlier one of its group',
} satisfies Record<UnrepairedReason, string>

const MOST_LISTED = 50

const deliveries = (amount: number): string => count(amount, 'delivery', 'deliveries')

export function renderVerified(result: VerifyResult, asked: Asked, width: number): string {
  const { unaccounted, events, noted, notes = [] } = result
  return [
    renderEvents(noted?.events ?? events, noted?.count ?? unaccounted, width),
    renderLines(countLines(result, asked), width),
    renderLines(
      notes.map((note) => `Note: ${note}`),
      width,
    ),
    renderUnchecked(result, width),
    renderLines(verdictLines(result, asked), width),
    asked.action === 'repair' ? renderOvertaken(result.overtaken ?? [], asked, width) : '',
  ].join('')
}

function renderEvents(events: readonly UnaccountedEvent[], all: number, width: number): string {
  if (events.length === 0) return ''
  const columns = [{ head: 'event' }, { head: 'consumer' }, { head: 'owed by', wide: true as const }]
  const rows = events
    .slice(0, MOST_LISTED)
    .map(({ id, consumer, handlers }) => [id, consumer, handlers.join(', ') || '?'])
  const more = `… and ${(all - rows.length).toLocaleString('en')} more (--json lists ${all > events.length ? `the first ${events.length.toLocaleString('en')}` : 'all'})\n`
  return renderTable(columns, rows, width) + (all > rows.length ? more : '')
}

function countLines(result: VerifyResult, { afterSeconds }: Asked): readonly (string | false)[] {
  const { checked, unaccounted, waiting, accepted = 0, unknownBecause = {}, skipped } = result
  const young = afterSeconds === 0 ? '' : `sent in the last ${duration(afterSeconds * 1000)}, `
  return [
    `Checked ${deliveries(checked)}: ${unaccounted.toLocaleString('en')} unaccounted.`,
    waiting > 0 &&
      `Still ${COUNT_NAMES.excused}: ${waiting.toLocaleString('en')} (${young}retrying, waiting, paused, or behind such an event).`,
    accepted > 0 && `Accepted: ${accepted.toLocaleString('en')}.`,
    ...Object.entries(unknownBecause).map(
      ([why, amount]) => `Cannot be followed: ${amount.toLocaleString('en')} (they ${UNKNOWN[why as UnknownReason]}).`,
    ),
    ...Object.entries(skipped).map(
      ([handler, events]) =>
        `${handler} did not get ${count(events, 'event')} that a version without it took. To send such events, use \`replay --missing --handler ${handler}\`.`,
    ),
  ]
}

function verdictLines(result: VerifyResult, { action }: Asked): readonly (string | false)[] {
  const { ok, unaccounted, waiting, unknown, repaired, unrepaired = {}, noted } = result
  const isCut = (noted?.count ?? unaccounted) > MOST_EVENTS && action !== undefined
  const cut = isCut && 'The numbers for each handler below cover only the first 1,000.'
  if (noted !== undefined && noted.count > 0)
    return [`${deliveries(noted.count)} accepted. An event that is still in its queue runs as usual.`, cut]
  if (ok && waiting + unknown === 0) return ['Every event is accounted for.']
  if (ok) return ['No event is unaccounted, among those that were looked up.']
  if (unaccounted === 0) return ['No loss was found, but not everything could be checked.']
  if (repaired !== undefined)
    return [
      `${deliveries(repaired)} sent again. Run \`verify\` again when the handlers have run.`,
      ...Object.entries(unrepaired).map(
        ([why, amount]) => `${amount} not sent: ${UNREPAIRED[why as UnrepairedReason]}.`,
      ),
      cut,
    ]
  const next = {
    repair: `${deliveries(unaccounted)} would be sent again. Add --yes to do it.`,
    accept: `${deliveries(unaccounted)} would be accepted. Add --yes to do it.`,
    none: 'To send them again, run `verify --repair`. To stop reporting them, `verify --accept --reason <text>`.',
  }
  const doubt = 'That is no proof of a loss: a long backlog looks the same. `status` shows the queues.'
  return [doubt, next[action ?? 'none'], cut]
}

/** The commands are not wrapped, so that you can copy them. */
function renderOvertaken(groups: readonly OvertakenGroup[], { yes }: Asked, width: number): string {
  if (groups.length === 0) return ''
  const which = groups.length < MOST_GROUPS ? count(groups.length, 'group') : `${MOST_GROUPS} or more groups`
  const warning = `! In ${which}, later events ${yes ? 'run' : 'would run'} before the repaired ones. If a handler keeps only the latest state, restore it after the repair:`
  const replay = ({ consumer, source, group, handlers }: OvertakenGroup): string => {
    const into = handlers.every((name) => name.startsWith(`${consumer}/`)) ? '' : ` --into ${shellWord(consumer)}`
    return `  dynamodb-outbox replay --source ${shellWord(source)} --group ${shellWord(group)} --handler ${handlers.join(' ')}${into} --again --yes\n`
  }
  return renderLines([warning], width) + groups.map(replay).join('')
}
