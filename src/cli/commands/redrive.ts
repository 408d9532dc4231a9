import type { Command } from 'commander'
import {
  discard,
  type RedriveOutcome,
  type RedriveSummary,
  redrive,
  type Selection,
} from '../../ops/dead-letters/redrive.ts'
import { resolveIds } from '../../ops/inspect/find-event.ts'
import type { OutboxSystem } from '../../ops/system.ts'
import { given } from '../../options.ts'
import { addActOptions, systemCommand, whoActs } from '../command.ts'
import { EXIT, type Io, printJson, showProgress, usageError } from '../io.ts'
import { count, renderEntries, shortId, wrap } from '../render.ts'
import { HANDLER_HELP } from './dead-letters.ts'

type Options = {
  readonly handler?: string
  readonly as?: string
  readonly failure?: string
  readonly all?: boolean
  readonly yes?: boolean
  readonly by?: string
  readonly reason?: string
}

const WORDS = {
  redrive: { act: redrive, done: 'redriven', plan: 'would be redriven' },
  discard: { act: discard, done: 'discarded', plan: 'would be discarded' },
} as const

/** Creates the command `redrive` or `discard`. */
export function redriveCommand(io: Io, name: keyof typeof WORDS): Command {
  const { act, done, plan } = WORDS[name]
  const summary = `${name === 'redrive' ? 'send dead letters again' : 'give dead letters up, with a reason'} (needs --yes)`
  const reason = name === 'discard' ? ' --reason "a test"' : ''
  const examples = [
    `${name} 3fa9c1${reason}`,
    `${name} --handler shop/mail --yes${reason}`,
    `${name} --all --yes${reason}`,
  ]
  const command = systemCommand<Options>({ name, summary, examples }, io, async ({ system, options, args }) => {
    const select = await selectionOf(system, options, args)
    if (name === 'discard' && options.reason === undefined)
      throw usageError('discard needs --reason. Say why you give these events up. The reason is recorded.')
    const outcomes: RedriveOutcome[] = []
    const progress = showProgress(io, 'dead letters read')
    const request: Parameters<typeof redrive>[1] = {
      select,
      by: whoActs(options.by, io),
      ...given({ reason: options.reason, as: options.as }),
      dryRun: options.yes !== true,
      signal: io.signal,
      onProgress: progress.seen,
      onOutcome: (outcome) => outcomes.push(outcome),
    }
    const summary = await act(system, request).finally(progress.end)
    if (options.json) printJson(io, { ...summary, outcomes })
    else
      io.out(
        renderOutcomes(outcomes, io.columns) +
          `${wrap(sentence(summary, options.yes ? done : plan, options.all), io.columns)}\n`,
      )
    return summary.kept > 0 || (args.length > 0 && summary.done + summary.planned === 0) ? EXIT.incomplete : EXIT.ok
  })
    .argument('[id...]', 'event ids, or their first characters')
    .option('--handler <consumer/handler>', HANDLER_HELP)
    .option('--failure <text>', 'only those with this text in the failure, as dead-letters shows it')
    .option('--all', 'all dead letters')
  if (name === 'redrive') command.option('--as <consumer/handler>', 'the new name of --handler, if it was renamed')
  return addActOptions(command)
}

async function selectionOf(
  system: OutboxSystem,
  { handler, failure, all }: Options,
  args: readonly string[],
): Promise<Selection> {
  if (args.length === 0 && handler === undefined && failure === undefined && all !== true)
    throw usageError(
      'Select dead letters by id, --handler, --failure or --all. To see them: `dynamodb-outbox dead-letters`.',
    )
  const ids = args.length === 0 ? undefined : await resolveIds(system, args)
  return given({ ids, handler, failure, all: all || undefined })
}

/** Longer tables are cut. */
const SHOWN = 50

function renderOutcomes(outcomes: readonly RedriveOutcome[], width: number): string {
  if (outcomes.length === 0) return ''
  const entries = outcomes.slice(0, SHOWN).map(({ id, handler, reason, outcome }) => ({
    cells: [shortId(id), handler, outcome],
    text: reason,
  }))
  const more = outcomes.length > SHOWN ? `… and ${outcomes.length - SHOWN} more (--json lists all)\n` : ''
  return renderEntries(['event', 'handler', 'outcome'], entries, width) + more
}

function sentence({ done, planned, kept, left, hidden }: RedriveSummary, word: string, all = false): string {
  const parts = [
    `${count(done + planned, 'dead letter')} ${word}`,
    ...(kept > 0 ? [`${kept} failed: run it again`] : []),
    ...(left > 0 ? [all ? `${left} failed again, and came back` : `${left} not selected`] : []),
    ...(hidden > 0 ? [`${hidden} hidden, because SQS shows only ten of each group`] : []),
  ]
  return `${parts.join('; ')}.${planned > 0 ? ' Add --yes to do it.' : ''}`
}
