import type { Command } from 'commander'
import { given } from '../../base/options.ts'
import { findTimer } from '../../ops/find/dynamo-timer.ts'
import { type GroupRef, isGroup } from '../../ops/forget/forget.ts'
import { showEvent } from '../../ops/show/show-event.ts'
import { type GroupView, showGroup } from '../../ops/show/show-group.ts'
import type { OutboxSystem } from '../../ops/system.ts'
import { shellWord } from '../../ops/words.ts'
import { systemCommand } from '../command.ts'
import { addEventName, type NameFlags, notFound, readEventName, searchOptions } from '../event-name.ts'
import { asFlags, type SystemOptions, sameSystem } from '../find-system.ts'
import { wholeNumber, withoutLineEnd } from '../flags.ts'
import { EXIT, type ExitCode, type Io, printJson, showProgress, usageError } from '../io.ts'
import { renderEvent } from '../render-event.ts'
import { renderGroup } from '../render-group.ts'

type Options = NameFlags & {
  readonly timer?: string
  readonly data?: boolean
  readonly page: string
  readonly limit: string
  readonly after?: string
}

const LIMIT = '50'
const TIMER_ENDED = 'No event is scheduled under this timer. Its last event has expired.'

export function showCommand(io: Io): Command {
  const about = {
    name: 'show',
    summary: 'show where an event is, or all events of a group',
    examples: [
      'show 3fa9c1d2',
      'show shop order/17',
      'show shop --group customer-9',
      'show shop --group customer-9 --sequence 42 --data',
    ],
  }
  const command = systemCommand<Options>(about, io, async ({ system, options, args }) => {
    const paging = {
      page: wholeNumber('--page', options.page, 1),
      pageSize: wholeNumber('--limit', options.limit, 1, 1000),
    }
    const search = searchOptions(io, options)
    const { timer, key, group, sequence } = options
    const [source = '', short] = args
    if (timer !== undefined && (short ?? key ?? group ?? sequence) !== undefined)
      throw usageError('--timer takes only a source, and no key or group.')
    if (options.after !== undefined && (group === undefined || sequence !== undefined))
      throw usageError('--after needs --group without --sequence. For more causes and effects, use --page.')
    const ref = await (timer === undefined
      ? readEventName(system, args, options, search)
      : findTimer(system, { source, timer }))
    if (ref === undefined) throw usageError('Timer not found. It was never set, or it ended more than 30 days ago.')
    if (ref === 'expired') throw usageError(TIMER_ENDED)
    if (isGroup(ref)) return printGroup(system, ref, { ...options, ...paging }, io)
    const progress = showProgress(io, 'rows and messages read')
    const request = { ...search, ...paging, ...given({ data: options.data }), onProgress: progress.seen }
    const view = await showEvent(system, ref, request).finally(progress.end)
    if (view === undefined) throw usageError(timer === undefined ? notFound(args, options) : TIMER_ENDED)
    if (options.json) printJson(io, view)
    else io.out(renderEvent(view, io.columns))
    return EXIT.ok
  })
  return addEventName(command, { onlyReads: true })
    .option('--timer <name>', 'after a source: the last event of this timer', withoutLineEnd)
    .option('--data', 'also show the event’s data')
    .option('--page <number>', 'the page of its causes and effects, or of a group', '1')
    .option('--limit <events>', 'events on a page', LIMIT)
    .option('--after <sequence>', 'with --group: the page after this event')
}

type GroupFlags = Omit<Options, 'page'> &
  SystemOptions & { readonly json?: boolean; readonly page: number; readonly pageSize: number }

async function printGroup(system: OutboxSystem, ref: GroupRef, flags: GroupFlags, io: Io): Promise<ExitCode> {
  const { page, pageSize: limit, data, scan: scanLedgers } = flags
  const after = flags.after === undefined ? undefined : String(wholeNumber('--after', flags.after, 0))
  const view = await showGroup(system, ref, { page, limit, signal: io.signal, ...given({ after, data, scanLedgers }) })
  if (flags.json) printJson(io, view)
  else
    io.out(
      renderGroup(view, { isFirst: page === 1 && after === undefined, next: nextCommand(view, flags) }, io.columns),
    )
  return EXIT.ok
}

/** Has all flags that name the system, so that you can copy it. */
function nextCommand({ source, group, next }: GroupView, flags: GroupFlags): string | undefined {
  if (next === undefined) return undefined
  const { limit, data, scan, outboxTable, consumer, workerSource = flags.pullSource, ledgerTable } = flags
  const own = asFlags({ group, after: next, limit: limit === LIMIT ? undefined : limit })
  const names = asFlags({
    'outbox-table': outboxTable,
    consumer,
    'worker-source': workerSource,
    'ledger-table': ledgerTable,
  })
  const all = `${own}${data ? ' --data' : ''}${scan ? ' --scan' : ''}${sameSystem(flags)}${names}`
  return `dynamodb-outbox show${source.startsWith('-') ? `${all} -- ${shellWord(source)}` : ` ${shellWord(source)}${all}`}`
}
