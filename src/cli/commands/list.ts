import type { Command } from 'commander'
import { listRetries, type RetryList } from '../../ops/inspect/list-retries.ts'
import { listRows, type RowList } from '../../ops/inspect/list-rows.ts'
import { count, shellWord, time } from '../../ops/words.ts'
import { given } from '../../options.ts'
import { ROW_STATES } from '../../table/row.ts'
import { systemCommand } from '../command.ts'
import { wholeNumber } from '../flags.ts'
import { EXIT, type Io, printJson, showProgress, usageError } from '../io.ts'
import { consentToScan, renderEntries, renderNext, renderTable, renderUnchecked, widthOf } from '../render.ts'
import { namesText } from '../render-event.ts'

type Options = {
  readonly state: string
  readonly limit: string
  readonly scan?: boolean
  readonly handler?: string
  readonly after?: string
}

const STATES = [...ROW_STATES, 'retrying'].join(', ')

export function listCommand(io: Io): Command {
  return systemCommand<Options>(
    {
      name: 'list',
      summary: 'list the events in one state',
      examples: ['list --state pending', 'list --state retrying --limit 20', 'list --state relayed --scan --json'],
    },
    io,
    async ({ system, options }) => {
      const limit = wholeNumber('--limit', options.limit, 1)
      const { handler, after } = options
      if (options.state === 'retrying') {
        const retries = await listRetries(system, { limit, ...given({ handler, after }) })
        if (options.json) printJson(io, retries)
        else io.out(renderRetries(retries, io.columns))
        return retries.unchecked === undefined ? EXIT.ok : EXIT.incomplete
      }
      if ((handler ?? after) !== undefined) throw usageError('--handler and --after need --state retrying.')
      const state = ROW_STATES.find((name) => name === (options.state === 'pull' ? 'worker' : options.state))
      if (state === undefined) throw usageError(`--state must be one of ${STATES}.`)
      const indexed =
        state === 'pending' ||
        state === 'waiting' ||
        state === 'dead' ||
        (state === 'worker' && system.workerSources !== undefined)
      if (!indexed && !options.scan)
        throw usageError(
          `No index lists rows in the state ${state}. Add --scan to read the whole table${state === 'worker' ? ', or --worker-source to read the events of one source' : ''}.`,
        )
      if (system.outboxTable === undefined)
        throw usageError(
          'There is no outbox table in this account and Region. Use the account that has it, or name it with --outbox-table.',
        )
      const progress = showProgress(io, 'rows read')
      const list = await listRows(system, {
        state,
        limit,
        ...(options.scan ? { onEstimate: consentToScan(io) } : {}),
        signal: io.signal,
        onProgress: progress.seen,
      }).finally(progress.end)
      if (options.json) printJson(io, list)
      else io.out(renderRows(list, io.columns))
      if (state === 'dead' && !options.json)
        io.out('For events that a handler has given up: dynamodb-outbox dead-letters\n')
      return EXIT.ok
    },
  )
    .requiredOption('--state <state>', STATES)
    .option('--limit <rows>', 'show at most this many', '100')
    .option('--handler <consumer/handler>', 'only the retries of this handler')
    .option('--after <cursor>', 'the next page of retries')
    .option('--scan', 'read the whole table, if the state needs it')
}

export function renderRows({ rows, more }: RowList, width: number): string {
  if (rows.length === 0)
    return more ? 'Found no rows in this state, but there may be some.\n' : 'No rows in this state.\n'
  const isWaiting = rows[0]?.state === 'waiting'
  const head = ['event', isWaiting ? 'due' : 'created', 'type', 'source', 'key']
  const lines = rows.map(({ id, source = '', key = '', type = '', created, due }) => [
    shellWord(id),
    timeText(isWaiting ? due : created),
    ...[type, source, key].map((name) => name && shellWord(name)),
  ])
  return `${renderLines(head, lines, width)}${count(rows.length, 'row')}${more ? ', and there are more' : ''}.\n`
}

function timeText(ms: number | undefined): string {
  return ms === undefined ? '' : time(ms)
}

/** Prints one line per row. If the lines are too long, the names go below them. */
function renderLines(head: readonly string[], lines: readonly (readonly string[])[], width: number): string {
  if (widthOf(head, lines) <= width) {
    const columns = head.map((name) => ({ head: name }))
    return renderTable(columns, lines, width)
  }
  const entries = lines.map(([event = '', created = '', ...names]) => ({
    cells: [event, created],
    text: names.map((name, n) => `${head[n + 2]} ${name}`).join(', '),
  }))
  return renderEntries(head.slice(0, 2), entries, width)
}

function renderRetries(list: RetryList, width: number): string {
  const { items, next, unchecked } = list
  const entries = items
    .toSorted((a, b) => a.since - b.since)
    .map((retry) => ({
      cells: [shellWord(retry.id), time(retry.since), String(retry.attempts)],
      text: `${retry.handler}, ${retry.state === 'running' ? 'running' : `next try ${time(retry.nextAt)}`}: ${retry.reason}`,
      exact: namesText(retry),
    }))
  const summary =
    items.length === 0 && unchecked ? '' : `${count(items.length, 'event is', 'events are')} being retried.\n`
  return (
    renderEntries(['event', 'since', 'attempts'], entries, width) +
    summary +
    renderNext(next) +
    renderUnchecked(list, width)
  )
}
