import { COUNT_NAMES } from '../ops/state-names.ts'
import { MOST_EVENTS, MOST_GROUPS, type OvertakenGroup, type UnaccountedEvent } from '../ops/verify/findings.ts'
import type { VerifyResult } from '../ops/verify/verify.ts'
import { deliveries, restoreCommand, skippedTexts, unknownTexts, unrepairedTexts } from '../ops/verify/words.ts'
import { count, duration } from '../ops/words.ts'
import { type Block, exact, notChecked, table, toPaste } from './report.ts'

type Asked = {
  readonly action: 'repair' | 'accept' | undefined
  readonly yes: boolean
  readonly afterSeconds: number
  /** The command with the flags that decide what is checked. Without them, the next step would see other events. */
  readonly command: string
}

const MOST_LISTED = 50

export function describeVerified(result: VerifyResult, asked: Asked): Block {
  const { unaccounted, events, noted, notes = [] } = result
  return [
    describeEvents(noted?.events ?? events, noted?.count ?? unaccounted),
    countLines(result, asked),
    notes.map((note) => `Note: ${note}`),
    notChecked(result),
    verdictLines(result, asked),
    asked.action === 'repair' && describeOvertaken(result.overtaken ?? [], asked),
  ]
}

function describeEvents(events: readonly UnaccountedEvent[], all: number): Block {
  if (events.length === 0) return ''
  const columns = [{ head: 'event' }, { head: 'consumer' }, { head: 'owed by', wide: true as const }]
  const rows = events
    .slice(0, MOST_LISTED)
    .map(({ id, consumer, handlers }) => [id, consumer, handlers.join(', ') || '?'])
  const more = `… and ${(all - rows.length).toLocaleString('en')} more (--json lists ${all > events.length ? `the first ${events.length.toLocaleString('en')}` : 'all'})`
  return [table(columns, rows), all > rows.length && exact(more)]
}

function countLines(result: VerifyResult, { afterSeconds }: Asked): Block {
  const { checked, unaccounted, waiting, accepted = 0 } = result
  const young = afterSeconds === 0 ? '' : `sent in the last ${duration(afterSeconds * 1000)}, `
  return [
    `Checked ${deliveries(checked)}: ${unaccounted.toLocaleString('en')} unaccounted.`,
    waiting > 0 &&
      `Still ${COUNT_NAMES.excused}: ${waiting.toLocaleString('en')} (${young}retrying, waiting, paused, or behind such an event).`,
    accepted > 0 && `Accepted: ${accepted.toLocaleString('en')}.`,
    ...unknownTexts(result),
    ...skippedTexts(result),
  ]
}

function verdictLines(result: VerifyResult, { action, afterSeconds, command }: Asked): Block {
  const { ok, unaccounted, waiting, unknown, repaired, noted } = result
  const isCut = (noted?.count ?? unaccounted) > MOST_EVENTS && action !== undefined
  const cut = isCut && 'The numbers for each handler below cover only the first 1,000.'
  if (noted !== undefined && noted.count > 0)
    return [`${deliveries(noted.count)} accepted. An event that is still in its queue runs as usual.`, cut]
  if (ok && waiting + unknown === 0) return ['Every event is accounted for.']
  const young =
    waiting > 0 &&
    afterSeconds > 0 &&
    `Events of the last ${duration(afterSeconds * 1000)} were not looked up. To check them too, as after a purge, use --after-seconds 0.`
  if (ok) return ['No event is unaccounted, among those that were looked up.', young]
  if (unaccounted === 0) return ['No loss was found, but not everything could be checked.', young]
  if (repaired !== undefined)
    return [
      `${deliveries(repaired)} sent again. When the handlers have run, check again:`,
      toPaste(command),
      ...unrepairedTexts(result),
      cut,
    ]
  const next = {
    repair: `${deliveries(unaccounted)} would be sent again. Add --yes to do it.`,
    accept: `${deliveries(unaccounted)} would be accepted. Add --yes to do it.`,
    none: [
      'To send them again, start with this dry run:',
      toPaste(`${command} --repair`),
      'To stop reporting them, use --accept with --reason instead.',
    ],
  }
  const doubt = 'That is no proof of a loss: a long backlog looks the same. `status` shows the queues.'
  return [doubt, next[action ?? 'none'], cut, young]
}

function describeOvertaken(groups: readonly OvertakenGroup[], { yes }: Asked): Block {
  if (groups.length === 0) return ''
  const which = groups.length < MOST_GROUPS ? count(groups.length, 'group') : `${MOST_GROUPS} or more groups`
  const warning = `! In ${which}, later events ${yes ? 'run' : 'would run'} before the repaired ones. If a handler keeps only the latest state, restore it after the repair:`
  return [warning, groups.map((group) => toPaste(restoreCommand(group)))]
}
