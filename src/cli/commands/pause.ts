import type { Command } from 'commander'
import { pauseText } from '../../ops/inspect/concerns.ts'
import { pause, resume } from '../../ops/pause.ts'
import { covers } from '../../ops/system.ts'
import { given } from '../../options.ts'
import { type ActFlags, addActOptions, sameSystem, systemCommand, whoActs } from '../command.ts'
import { EXIT, type Io, printJson, usageError } from '../io.ts'
import { renderLines } from '../render.ts'
import { timeOption } from '../time-option.ts'

type Options = ActFlags & { readonly handler?: string; readonly until?: string }

export function pauseCommand(io: Io): Command {
  const about = {
    name: 'pause',
    summary: 'let the events of a handler or consumer wait (needs --yes)',
    examples: ['pause shop/charge --reason "provider is down" --yes', 'pause shop --until 2h --yes'],
  }
  const command = systemCommand<Options>(about, io, async ({ system, options, args }) => {
    const { yes = false, reason } = options
    const name = nameOf(args, options)
    const until = options.until === undefined ? undefined : timeOption(io, '--until', options.until, 'future')
    const report = await pause(system, { name, by: whoActs(options.by, io), dryRun: !yes, ...given({ reason, until }) })
    const { pauses, confirmed, handlers } = report
    const seen = handlers.length === 0 ? '' : ` These have: ${handlers.join(', ')}.`
    const lines = [
      ...pauses.map((one) => `${yes ? '' : 'After this: '}${pauseText(one)}.`),
      !confirmed && `! No sign that ${name} has handled an event. If the name is wrong, nothing stops.${seen}`,
      yes ? 'The pause takes effect within 10 seconds. To end it:' : 'Add --yes to do it.',
    ]
    if (options.json) printJson(io, report)
    else
      io.out(
        renderLines(lines, io.columns) + (yes ? `  dynamodb-outbox resume ${name} --yes${sameSystem(options)}\n` : ''),
      )
    // Before a consumer's first event, nothing speaks against the name.
    const isPlausible = confirmed || (handlers.length === 0 && system.consumers.some((one) => covers(one.name, name)))
    return isPlausible ? EXIT.ok : EXIT.incomplete
  })
  return addActOptions(addName(command).option('--until <time>', 'end it then, such as 2h or 2027-03-01T09:00Z'))
}

export function resumeCommand(io: Io): Command {
  const about = { name: 'resume', summary: 'end a pause (needs --yes)', examples: ['resume shop/charge --yes'] }
  const command = systemCommand<Options>(about, io, async ({ system, options, args }) => {
    const name = nameOf(args, options)
    const report = await resume(system, { name, dryRun: !options.yes })
    const wasPaused = report.ended.length > 0
    const others = report.pauses.filter((one) => !wasPaused || covers(one.name, name) || covers(name, one.name))
    const ended = options.yes
      ? `The pause of ${name} has ended. Waiting events go on at their next delivery, usually within 5 minutes. One that asked for a longer wait keeps it, and so does its group.`
      : `The pause of ${name} would end. Add --yes to do it.`
    const lines = [wasPaused ? ended : `There is no pause of ${name}.`, ...others.map((one) => `! ${pauseText(one)}.`)]
    if (options.json) printJson(io, report)
    else io.out(renderLines(lines, io.columns))
    return others.length === 0 ? EXIT.ok : EXIT.incomplete
  })
  return addName(command).option('--yes', 'do it')
}

function addName(command: Command): Command {
  return command
    .argument('[name]', 'consumer/handler, or consumer for all its handlers')
    .option('--handler <consumer/handler>', 'the same as the argument')
}

function nameOf([argument]: readonly string[], { handler }: Options): string {
  const name = argument ?? handler
  if (name !== undefined && (handler ?? name) === name) return name
  throw usageError('Name one handler as consumer/handler, or one consumer.')
}
