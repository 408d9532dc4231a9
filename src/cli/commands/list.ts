import type { Command } from 'commander'
import { listRows, type RowList } from '../../ops/inspect/list-rows.ts'
import { ROW_STATES } from '../../table/row.ts'
import { systemCommand } from '../command.ts'
import { EXIT, type Io, printJson, showProgress, usageError } from '../io.ts'
import { consentToScan, count, renderEntries, renderTable, shortId, time, widthOf } from '../render.ts'

type Options = { readonly state: string; readonly limit: string; readonly scan?: boolean }

export function listCommand(io: Io): Command {
  return systemCommand<Options>(
    {
      name: 'list',
      summary: 'list the events in one state, the longest waiting first',
      examples: ['list --state pending', 'list --state dead --limit 20', 'list --state relayed --scan --json'],
    },
    io,
    async ({ system, options }) => {
      const state = ROW_STATES.find((name) => name === options.state)
      if (state === undefined) throw usageError(`--state must be one of ${ROW_STATES.join(', ')}.`)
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
      const limit = Number(options.limit)
      if (!Number.isSafeInteger(limit) || limit < 1) throw usageError('--limit must be a whole number, at least 1.')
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
      return EXIT.ok
    },
  )
    .requiredOption('--state <state>', ROW_STATES.join(', '))
    .option('--limit <rows>', 'show at most this many', '100')
    .option('--scan', 'read the whole table, if the state needs it')
}

export function renderRows({ rows, more }: RowList, width: number): string {
  if (rows.length === 0) return 'No rows in this state.\n'
  const isWaiting = rows[0]?.state === 'waiting'
  const head = ['event', isWaiting ? 'due' : 'created', 'type', 'source', 'key']
  const lines = rows.map(({ id, source = '', key = '', type = '', created, due }) => [
    shortId(id),
    timeText(isWaiting ? due : created),
    type,
    source,
    key,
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
