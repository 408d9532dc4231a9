import type { Command } from 'commander'
import { NEVER } from '../../ledger/ledger-row.ts'
import { forget } from '../../ops/dead-letters/forget.ts'
import { type EventRef, resolveIds } from '../../ops/inspect/find-event.ts'
import { type EventView, showEvent } from '../../ops/inspect/show-event.ts'
import type { OutboxSystem } from '../../ops/system.ts'
import { given } from '../../options.ts'
import { addActOptions, ID_HELP, KEY_HELP, systemCommand, whoActs } from '../command.ts'
import { EXIT, type Io, printJson, showProgress, usageError } from '../io.ts'
import { consentToScan, count, renderFields, time } from '../render.ts'

type Options = { readonly data?: boolean; readonly scan?: boolean }

export function showCommand(io: Io): Command {
  return systemCommand<Options>(
    {
      name: 'show',
      summary: 'show one event: where it is, and what each handler did with it',
      examples: ['show 3fa9c1d2', 'show shop order/17', 'show shop "customer-9 42" --data'],
    },
    io,
    async ({ system, options, args }) => {
      const ref = await refOf(system, args)
      const progress = showProgress(io, 'rows and messages read')
      const view = await showEvent(system, ref, {
        ...given({ data: options.data }),
        ...(options.scan ? { onEstimate: consentToScan(io) } : {}),
        signal: io.signal,
        onProgress: progress.seen,
      }).finally(progress.end)
      if (view === undefined) throw usageError(NOT_FOUND)
      if (options.json) printJson(io, view)
      else io.out(renderEvent(view, io.columns))
      return EXIT.ok
    },
  )
    .argument('<id or source>', ID_HELP)
    .argument('[key]', KEY_HELP)
    .option('--data', 'also show the event’s data')
    .option('--scan', SCAN_HELP)
}

const SCAN_HELP = 'search the whole table for the id'
const NOT_FOUND =
  'Event not found. It was never written, or it has expired. To find a delivered event by its id, add --scan, or use its source and key.'

/** One argument is an id. Two arguments are source and key. */
async function refOf(system: OutboxSystem, args: readonly string[]): Promise<EventRef> {
  const [first = '', key] = args
  if (key !== undefined) return { source: first, key }
  const [id = first] = await resolveIds(system, [first])
  return { id }
}

function renderEvent({ id, row, body, handlers, deadLetters }: EventView, width: number): string {
  const parts = [
    renderFields([['event', id], ...(row === undefined ? NO_ROW : rowFields(row))], width),
    ...handlers.map((handler) => renderFields(handlerFields(handler), width)),
    ...deadLetters.map(({ handler, reason, since }) =>
      renderFields(
        [
          ['dead letter', handler],
          ['  since', time(since)],
          ['  failure', reason],
        ],
        width,
      ),
    ),
    ...(body === undefined ? [] : [`${body}\n`]),
  ]
  return parts.join('\n')
}

type Field = readonly [string, string]

const NO_ROW: readonly Field[] = [['row', 'not found: it has expired, or you need --scan']]

function rowFields(row: NonNullable<EventView['row']>): readonly Field[] {
  const optional = (name: string, value: string | undefined): Field[] => (value === undefined ? [] : [[name, value]])
  return [
    ['state', row.forgotten === undefined ? row.state : `${row.state}, data deleted ${time(row.forgotten)}`],
    ...optional('source', row.source),
    ...optional(row.group === undefined ? 'key' : 'group, number', row.key),
    ...optional('type', row.type),
    ...optional('created', row.created === undefined ? undefined : time(row.created)),
    ...optional('due', row.state === 'waiting' && row.due !== undefined ? time(row.due) : undefined),
    ...optional('expires', row.expires === undefined ? undefined : time(row.expires * 1000)),
    ...(row.redrives > 0 ? [['sent again', `${row.redrives} times`] as const] : []),
    ...(row.accepted.length > 0 ? [['accepted by', row.accepted.join(', ')] as const] : []),
    ...optional('failure', row.failure),
    ...row.history.map(act),
  ]
}

function handlerFields(entry: EventView['handlers'][number]): readonly Field[] {
  const { name, status, attempts, runs, changed, failure, due, history } = entry
  const next = due === NEVER ? 'none: the event goes to the dead-letter queue' : time(due)
  return [
    ['handler', name],
    ['  status', `${status} since ${time(changed)}`],
    ['  runs', `${runs}, and ${attempts} of them used up an attempt`],
    ...(status === 'failed' ? [['  next try', next] as const] : []),
    ...(failure === undefined ? [] : [['  reason', failure] as const]),
    ...history.map((one): Field => [`  ${act(one)[0]}`, act(one)[1]]),
  ]
}

function act({ action, at, by, reason }: NonNullable<EventView['row']>['history'][number]): Field {
  return [action, `${time(at)} by ${by}${reason === undefined ? '' : `: ${reason}`}`]
}

type ForgetFlags = {
  readonly yes?: boolean
  readonly undelivered?: boolean
  readonly scan?: boolean
  readonly by?: string
  readonly reason?: string
}

export function forgetCommand(io: Io): Command {
  const command = systemCommand<ForgetFlags>(
    {
      name: 'forget',
      summary: 'delete the data of one event (needs --yes)',
      examples: ['forget shop order/17', 'forget 3fa9c1d2 --reason "request 204" --yes'],
    },
    io,
    async ({ system, options, args }) => {
      const ref = await refOf(system, args)
      const scan = options.scan ? { onEstimate: consentToScan(io) } : {}
      if (!options.yes) {
        const view = await showEvent(system, ref, { ...scan, signal: io.signal })
        if (view === undefined) throw usageError(NOT_FOUND)
        if (options.json) printJson(io, { planned: view })
        else io.out(`${renderEvent(view, io.columns)}\nIts data would be deleted for good. Add --yes to do it.\n`)
        return EXIT.ok
      }
      const progress = showProgress(io, 'dead letters read')
      const report = await forget(system, ref, {
        ...scan,
        by: whoActs(options.by, io),
        ...given({ reason: options.reason, undelivered: options.undelivered }),
        signal: io.signal,
        onProgress: progress.seen,
      }).finally(progress.end)
      const isKnown = report.row === 'forgotten' || report.entries + report.messages > 0
      if (options.json) printJson(io, report)
      else {
        const row = report.row === 'forgotten' ? 'Deleted the data in the row' : 'The row does not exist any more'
        const others = `${count(report.entries, 'ledger row')} and ${count(report.messages, 'dead letter')}`
        io.out(`${row}. Also cleared: ${others}.\n`)
      }
      return isKnown ? EXIT.ok : EXIT.incomplete
    },
  )
    .argument('<id or source>', ID_HELP)
    .argument('[key]', KEY_HELP)
    .option('--undelivered', 'even if it was not delivered yet. It never will be')
    .option('--scan', SCAN_HELP)
  return addActOptions(command)
}
