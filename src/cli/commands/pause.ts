import type { Command } from 'commander'
import { systemClock } from '../../base/clock.ts'
import { errorName } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { DEV_VARIABLE } from '../../deployment/settings.ts'
import { commandLine } from '../../ops/command-line.ts'
import { type PauseState, pause, resume } from '../../ops/pause/pause.ts'
import { pauseText } from '../../ops/status/concerns.ts'
import { readFailures } from '../../ops/status/failures.ts'
import { checkSystem, type OutboxSystem, selectsHandler } from '../../ops/system.ts'
import { createTally, type Tally } from '../../ops/tally.ts'
import { type Unchecked, undefinedIfEmpty, type WithUnchecked } from '../../ops/unchecked.ts'
import { consumerOf } from '../../ops/wiring/consumer-of.ts'
import { appliesTo } from '../../ops/wiring/heirs.ts'
import { addConfirmOptions, type ConfirmFlags, operatorName, systemCommand } from '../command.ts'
import { resolveDevName } from '../dev-names.ts'
import { collect, withoutLineEnd } from '../flags.ts'
import { type Io, usageError } from '../io.ts'
import { addYes, commandBlock, notChecked } from '../report.ts'
import { lastOf } from '../selections.ts'
import { describeTarget, isLeftAlone, type TargetSystem, withTarget } from '../target.ts'
import { timeOption } from '../time-option.ts'

type Options = ConfirmFlags & { readonly handler?: readonly string[]; readonly until?: string }

const EFFECT = 'The pause normally takes effect within 10 seconds.'
const CHANGES_PAUSE = { changes: true, ignores: ['--worker-source'] } as const

export function pauseCommand(io: Io): Command {
  const about = {
    name: 'pause',
    summary: 'pause a handler or consumer; its events wait (needs --yes)',
    examples: ['pause shop/charge --reason "provider is down" --yes', 'pause shop --until 2h --yes'],
  }

  const command = systemCommand<Options>(
    { ...about, ...CHANGES_PAUSE },
    io,
    async ({ system, target, options, args }) => {
      const { yes = false, reason } = options
      const name = nameOf(io, system, args, options)
      const until = options.until === undefined ? undefined : timeOption(io, '--until', options.until, 'future')
      const request = { name, by: operatorName(options.by, io), ...omitUndefined({ reason, until }) }

      const isKnown = consumerOf(system, { name }) !== undefined
      // Refuse to pause a consumer that the CLI has left out because it might belong to another outbox. `pause` does
      // not know that consumer, so it would store the pause in the ledger tables of all the other consumers instead.
      if (!isKnown && isLeftAlone(target, name) && !(await pause(system, { ...request, dryRun: true })).confirmed)
        throw usageError(`${name} was not paused, because its consumer may belong to another outbox.`)

      const report = await pause(system, { ...request, dryRun: !yes })
      const { pauses, confirmed, handlers, warnings = [] } = report
      const lines = [
        ...pauses.map((one) => `${pauseText(one, systemClock.now(), { dryRun: !yes })}.`),
        ...warnings.map((warning) => `! ${warning}`),
        yes ? `${io.env[DEV_VARIABLE] ? 'The pause has taken effect.' : EFFECT} To end it:` : addYes(),
      ]

      const { tally, open } = await countOpen(system, name, pauses)
      // Exit with 1 for an unknown handler name, which is probably a typo. But a consumer records its handler names in
      // the ledger only when it gets its first event. Until then, accept any handler name for that consumer.
      const isPlausible = confirmed || (handlers.length === 0 && isKnown)
      return {
        json: withTarget({ ...report, ...open }, target, tally),
        text: [
          describeTarget(target, tally),
          notChecked(open),
          lines,
          yes && commandBlock(commandLine('resume', [name], { yes })),
        ],
        ok: isPlausible,
      }
    },
  )

  return addConfirmOptions(
    addName(command).option('--until <time>', 'when the pause ends, such as 2h or 2027-03-01T09:00Z'),
  )
}

export function resumeCommand(io: Io): Command {
  const about = { name: 'resume', summary: 'end a pause (needs --yes)', examples: ['resume shop/charge --yes'] }

  const command = systemCommand<Options>(
    { ...about, ...CHANGES_PAUSE },
    io,
    async ({ system, target, options, args }) => {
      const name = nameOf(io, system, args, options)
      const report = await resume(system, { name, dryRun: !options.yes })

      const wasPaused = report.ended.length > 0
      const others = report.pauses.filter((one) => !wasPaused || appliesTo(one, name) || selectsHandler(name, one.name))

      const ended = options.yes
        ? `The pause of ${name} has ended. Its events usually run within ${io.env[DEV_VARIABLE] ? 'seconds' : '5 minutes'}. If the handler asked for a longer wait, that event and its group wait longer.`
        : addYes(`The pause of ${name} would end. `)
      const isElsewhere = !wasPaused && (await isPausedElsewhere(system, target, name))
      const none = isElsewhere
        ? `! ${name} is paused in a consumer that may belong to another outbox.`
        : `There is no pause of ${name}.`
      const lines = [wasPaused ? ended : none, ...others.map((one) => `! ${pauseText(one, systemClock.now())}.`)]

      const { tally, open } = await countOpen(system, name, [...report.ended, ...report.pauses])
      return {
        json: withTarget({ ...report, ...open }, target, tally),
        text: [describeTarget(target, tally), notChecked(open), lines],
        ok: others.length === 0 && !isElsewhere,
      }
    },
  )

  return addName(command).option('--yes', 'do it; without this flag, it is a dry run')
}

/**
 * Counts the unfinished events of a handler or consumer, for the output of `pause` and `resume`. A read error must not
 * fail the command, because the change has already been applied. So the error is returned in `unchecked` instead of
 * thrown.
 */
async function countOpen(
  system: OutboxSystem,
  name: string,
  pauses: readonly PauseState[],
): Promise<{ readonly tally: Tally; readonly open: WithUnchecked }> {
  const tally = createTally()
  const unchecked: Unchecked = new Set()
  try {
    const { handlers, planned = [] } = await readFailures(
      checkSystem('pause', system),
      unchecked,
      Promise.resolve(pauses),
    )
    for (const waits of planned.filter((one) => selectsHandler(name, one.name)))
      tally.add(waits.name, 'waiting', waits.count)
    for (const handler of handlers.filter((one) => selectsHandler(name, one.name)))
      for (const state of ['retrying', 'waiting', 'dead', 'parked'] as const)
        tally.add(handler.name, state, handler[state])
  } catch (error) {
    unchecked.add(`the unfinished events of ${name}: ${errorName(error)}`)
  }

  return { tally, open: omitUndefined({ unchecked: undefinedIfEmpty(unchecked) }) }
}

/**
 * Checks the consumers that the CLI left out because they might belong to another outbox. Returns true if their ledger
 * tables hold a pause for `name`.
 *
 * If those tables cannot be read, for example because IAM denies it, it assumes a pause whenever `name` belongs to
 * such a consumer.
 */
async function isPausedElsewhere(system: OutboxSystem, target: TargetSystem, name: string): Promise<boolean> {
  const ledgerTables = target.leftAlone.map(({ ledgerTable }) => ledgerTable)
  if (ledgerTables.length === 0) return false
  return resume({ ...system, consumers: [], ledgerTables }, { name, dryRun: true }).then(
    ({ ended }) => ended.length > 0,
    () => isLeftAlone(target, name),
  )
}

function addName(command: Command): Command {
  return command
    .argument('[name]', 'consumer/handler, or consumer for all its handlers')
    .option('--handler <consumer/handler>', 'the same as the argument', collect)
}

function nameOf(io: Io, system: OutboxSystem, [argument]: readonly string[], options: Options): string {
  const handler = lastOf(io, 'handler', options.handler)
  const name = argument === undefined ? handler : resolveDevName(system, io, withoutLineEnd(argument))
  if (name?.includes(',')) throw usageError('A name has no comma. For several, run the command once for each.')
  if (name !== undefined && (handler ?? name) === name) return name
  throw usageError('Name one handler as consumer/handler, or one consumer.')
}
