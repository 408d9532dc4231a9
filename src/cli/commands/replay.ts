import type { Command } from 'commander'
import type { ScanEstimate } from '../../ops/inspect/list-rows.ts'
import { type ReplayOptions, type ReplaySummary, replay } from '../../ops/replay/replay.ts'
import { given } from '../../options.ts'
import { addActOptions, systemCommand, whoActs } from '../command.ts'
import { EXIT, type Io, printJson, showProgress, usageError } from '../io.ts'
import { consentToScan, count, scanText, time, wrap } from '../render.ts'

type Options = {
  readonly source: string
  readonly handler: readonly string[]
  readonly into?: string
  readonly missing?: boolean
  readonly type?: string
  readonly from?: string
  readonly to?: string
  readonly perSecond?: string
  readonly again?: boolean
  readonly scan?: boolean
  readonly yes?: boolean
  readonly by?: string
  readonly reason?: string
}

/** Without options, `replay` shows its price. With `--scan`, it counts the events. With `--yes`, it sends them. */
export function replayCommand(io: Io): Command {
  const about = {
    name: 'replay',
    summary: 'send delivered events again to one consumer (needs --yes)',
    examples: [
      'replay --source shop --handler stats/count',
      'replay --source shop --handler stats/count --scan',
      'replay --source shop --from 2026-01-01 --handler a/b --yes',
      'replay --source shop --missing --handler a/b --yes',
    ],
  }
  const command = systemCommand<Options>(about, io, async ({ system, options }) => {
    const { scan = false, yes = false } = options
    const consent = consentToScan(io)
    let estimate: ScanEstimate | undefined
    const progress = showProgress(io, 'rows read')
    const summary = await replay(system, {
      ...selectionOf(options),
      by: whoActs(options.by, io),
      ...given({ reason: options.reason, again: options.again, missing: options.missing }),
      dryRun: !yes,
      onEstimate: (given) => {
        estimate = given
        return (scan || yes) && consent(given)
      },
      signal: io.signal,
      onProgress: progress.seen,
    }).finally(progress.end)
    const plan = scan || yes ? undefined : estimate
    if (options.json) printJson(io, plan === undefined ? summary : { ...summary, estimate: plan })
    else io.out(plan === undefined ? `${wrap(sentence(summary, yes), io.columns)}\n` : planText(plan, io.columns))
    const isDone = summary.whole && summary.ended === undefined && !summary.tooOld
    return isDone || plan !== undefined ? EXIT.ok : EXIT.incomplete
  })
    .requiredOption('--source <source>', 'events of this source')
    .requiredOption('--handler <consumer/handler...>', 'the handlers that run again')
    .option('--into <consumer>', 'the consumer whose queue gets them; default: the one in --handler')
    .option('--missing', 'only handlers that have not finished, after a queue was purged')
    .option('--type <type>', 'only events of this type')
    .option('--from <time>', 'only events created since then, such as 2026-01-31T12:00Z')
    .option('--to <time>', 'only events created before then; default: now')
    .option('--per-second <events>', 'at most this many events per second', '100')
    .option('--again', 'repeat a replay that has ended')
    .option('--scan', 'read the table and count the events')
  return addActOptions(command)
}

function selectionOf({ source, handler, into, type, from, to, perSecond = '100' }: Options) {
  const times: Pick<ReplayOptions, 'from' | 'to'> = {
    ...(from === undefined ? {} : { from: timeOf('--from', from) }),
    ...(to === undefined ? {} : { to: timeOf('--to', to) }),
  }
  const rate = Number(perSecond)
  if (!Number.isSafeInteger(rate) || rate < 1 || rate > 1000)
    throw usageError('--per-second must be a whole number from 1 to 1,000.')
  return { source, handlers: handler, perSecond: rate, ...given({ type, consumer: into }), ...times }
}

function timeOf(option: string, text: string): number {
  const at = Date.parse(text)
  if (/^\d{4}-\d{2}-\d{2}/.test(text) && Number.isFinite(at)) return at
  throw usageError(`${option} must be a date or a time such as 2026-01-31T12:00Z.`)
}

function planText(estimate: ScanEstimate, width: number): string {
  const costs = `${scanText(estimate)}, on demand ${priceOf(estimate)} in us-east-1`
  const what = `A replay reads the whole table once: ${costs}. These figures can be six hours old.`
  return `${wrap(what, width)}
Nothing was read yet, and nothing changed. Next, add:
  --scan   to read the table and count the events
  --yes    to read the table and send the events
`
}

const DOLLARS_PER_MILLION_READ_UNITS = 0.125

function priceOf({ readUnits }: ScanEstimate): string {
  const dollars = (readUnits * DOLLARS_PER_MILLION_READ_UNITS) / 1e6
  return dollars < 0.01 ? 'less than $0.01' : `$${dollars.toFixed(2)}`
}

function sentence({ replayed, left, tooOld = 0, whole, ended }: ReplaySummary, yes: boolean): string {
  if (ended !== undefined) return `The same replay ended at ${time(ended)}. Add --again to repeat it.`
  const parts = [
    `${count(replayed, 'event')} ${yes ? 'replayed' : 'would be replayed'}`,
    ...(left > 0 ? [`${left} left out: dead, pending or forgotten`] : []),
    ...(tooOld > 0 ? [`${tooOld} left out: too old for the ledger`] : []),
  ]
  const rest = whole ? '' : ' The table was not read to its end. Run the command again to continue.'
  return `${parts.join('; ')}.${yes ? '' : ' Add --yes to do it.'}${rest}`
}
