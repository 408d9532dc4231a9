import type { Command } from 'commander'
import { isGroup } from '../../ops/forget/forget.ts'
import { findTimer } from '../../ops/inspect/dynamo-timer.ts'
import { showEvent } from '../../ops/inspect/show-event.ts'
import { given } from '../../options.ts'
import { systemCommand } from '../command.ts'
import { addEventName, type NameFlags, notFound, readEventName, searchOptions } from '../event-name.ts'
import { wholeNumber, withoutLineEnd } from '../flags.ts'
import { EXIT, type Io, printJson, showProgress, usageError } from '../io.ts'
import { renderEvent } from '../render-event.ts'

type Options = NameFlags & {
  readonly timer?: string
  readonly data?: boolean
  readonly page: string
  readonly limit: string
}

const TIMER_ENDED = 'No event waits under this timer. Its last event has expired.'

export function showCommand(io: Io): Command {
  const about = {
    name: 'show',
    summary: 'show one event: where it is, what handlers did, what it caused',
    examples: ['show 3fa9c1d2', 'show shop order/17', 'show shop --group customer-9 --sequence 42 --data'],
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
    const ref = await (timer === undefined
      ? readEventName(system, args, options, search)
      : findTimer(system, { source, timer }))
    if (ref === undefined) throw usageError('Timer not found. It was never set, or it ended more than 30 days ago.')
    if (ref === 'expired') throw usageError(TIMER_ENDED)
    if (isGroup(ref)) throw usageError('`show` needs --sequence with --group.')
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
    .option('--page <number>', 'the page of its causes and effects', '1')
    .option('--limit <events>', 'events on such a page', '50')
}
