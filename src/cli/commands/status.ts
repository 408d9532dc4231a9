import type { Command } from 'commander'
import { systemClock } from '../../base/clock.ts'
import { pluralize, shellQuote } from '../../base/words.ts'
import { DEV_VARIABLE } from '../../deployment/settings.ts'
import { failureKind } from '../../ops/failure-kind.ts'
import { formatDuration, formatTime } from '../../ops/format.ts'
import { backlogText, endText, rateText } from '../../ops/format-limits.ts'
import type { InternalConcern } from '../../ops/notice.ts'
import { COUNT_NAMES } from '../../ops/state-names.ts'
import type { HandlerStatus } from '../../ops/status/failures.ts'
import { isWarning, worstFirst } from '../../ops/status/severity.ts'
import { type InternalStatus, type RowCount, readInternalStatus, toPublicStatus } from '../../ops/status/status.ts'
import type { Verified } from '../../ops/status/verified.ts'
import { type QueueDepth, queueName } from '../../ops/store/sqs-queues.ts'
import { systemCommand } from '../command.ts'
import { functionsOf } from '../function-address.ts'
import { type Io, usageError } from '../io.ts'
import {
  type Block,
  commandBlock,
  entries,
  fields,
  finalReport,
  indented,
  logCommandBlock,
  notChecked,
  notice,
  printReport,
  type Report,
  table,
} from '../report.ts'

export function statusCommand(io: Io): Command {
  return systemCommand<{ readonly watch?: string | true }>(
    {
      name: 'status',
      summary: 'show what is pending, retrying, waiting, paused or dead',
      examples: ['status', 'status --watch', 'status --json'],
    },
    io,
    async (found) => {
      const { system, systemFlags, options } = found
      const read = async (): Promise<Report> => {
        const all = await readInternalStatus(system, functionsOf(found))
        // Under `dev`, do not warn about a missing sweeper heartbeat. `dev` always runs a sweeper itself.
        const concerns = all.concerns.filter(({ kind }) => kind !== 'no-sweeper' || !io.env[DEV_VARIABLE])
        const status = { ...all, concerns }
        const text = describeStatus(status, system.outboxTable)
        return { json: toPublicStatus(status, systemFlags), text, ok: concerns.length === 0 }
      }

      if (options.watch === undefined) return read()

      const every = interval(options.watch)
      do {
        printReport(io, await read(), { ...options, systemFlags })
        await systemClock.sleep(every, io.signal).catch(() => {})
      } while (!io.signal.aborted)
      return { ok: true }
    },
  ).option('--watch [seconds]', 'repeat until Ctrl-C; default: every 5 seconds')
}

function interval(given: string | true): number {
  const seconds = given === true ? 5 : Number(given)
  if (Number.isFinite(seconds) && seconds >= 1) return seconds * 1000
  throw usageError('--watch must be a number of seconds, at least 1.')
}

export function describeStatus(status: InternalStatus, outboxTable: string | undefined): Block {
  const notes = status.notes.filter((note) => !note.isGuess)
  const concerns = worstFirst(status.concerns)
  const next = concerns.find(({ command }) => command !== undefined)?.command

  // A dead letter and the group that it holds are one problem, so such groups are listed under the dead letters.
  const dead = concerns.findLast(({ kind, about }) => kind === 'dead' && about === undefined)
  const details = dead === undefined ? [] : concerns.filter(({ about }) => about === 'dead-letter')
  const problems = concerns.filter((concern) => !details.includes(concern))
  const lines = problems.flatMap((problem) => (problem === dead ? [problem, ...details] : [problem]))

  const describe = (concern: InternalConcern, n: number): Block => {
    const { text, command, shell } = concern
    const comesLater = command === next || command === lines[n + 1]?.command
    const log = shell !== undefined && shell !== lines[n + 1]?.shell && logCommandBlock(shell)
    const line = details.includes(concern) ? indented(`${text}.`) : `! ${text}.`
    return [line, log, command !== undefined && !comesLater && commandBlock(command)]
  }

  return finalReport({
    verdict: verdictOf({ ...status, concerns: problems }),
    list: describeCounts(status, outboxTable),
    warnings: [...lines.map(describe), ...notes.map(notice), notChecked(status)],
    next: next && commandBlock(next, 'Next: '),
  })
}

function describeCounts(status: InternalStatus, outboxTable: string | undefined): Block {
  const { at, pending, scheduled, workers, dead, sweepers, consumers, verified } = status
  const outbox: readonly (readonly [string, string])[] = [
    ['outbox table', outboxTable ?? ''],
    ['pending', rows(pending)],
    ...(scheduled.nextAt === undefined
      ? []
      : [['scheduled', `${rows(scheduled)}, the next at ${formatTime(scheduled.nextAt)}`] as const]),
    ...workers.map(({ source, ...open }): [string, string] => [`workers ${source}`, rows(open)]),
    ['dead', rows(dead)],
    ...sweepers.map(({ region, agoMs, pending: seen }): [string, string] => [
      `sweeper ${region}`,
      `ran ${formatDuration(agoMs)} ago, saw ${pluralize(seen, 'pending row')}`,
    ]),
    ...(verified === undefined ? [] : [['verifier', lastPass(verified, at)] as const]),
  ]
  const head = [['at', formatTime(at)] as const, ...(outboxTable === undefined ? [] : outbox)]

  const isShared = (name: string): boolean => consumers.filter((one) => one.name === name).length > 1
  const queues = consumers.map(({ name, queue, deadLetters }) => [
    isShared(name) ? `${name} (${queueName(queue.queueUrl)})` : name,
    ...depth(queue),
    deadLetters.unread ? '?' : String(deadLetters.visible + deadLetters.inFlight),
  ])
  const columns = [
    { head: 'consumer', wide: true as const },
    ...[COUNT_NAMES.visible, 'in flight', 'dead-letter queue'].map((head) => ({ head, right: true as const })),
  ]

  return [fields(head), queues.length > 0 && table(columns, queues), describeLimits(status), describeHandlers(status)]
}

function rows({ count: amount, capped, oldestMs }: RowCount): string {
  const many = `${capped ? 'at least ' : ''}${pluralize(amount, 'row')}`
  return oldestMs === undefined ? many : `${many}, the oldest ${formatDuration(oldestMs)} old`
}

function lastPass({ at, checked, lookedUp, unaccounted, unknown }: Verified, now: number): string {
  if (at === undefined) return 'has not finished a check yet'
  const rest = unknown > 0 ? `, ${unknown.toLocaleString('en')} cannot be followed` : ''
  const how = lookedUp === undefined ? 'counted' : `looked up ${lookedUp.toLocaleString('en')} of`
  return `${how} ${pluralize(checked, 'delivery', 'deliveries')} ${formatDuration(now - at)} ago, ${unaccounted.toLocaleString('en')} unaccounted${rest}`
}

function depth({ visible, inFlight, unread }: QueueDepth): string[] {
  return unread === undefined ? [String(visible), String(inFlight)] : ['?', '?']
}

function describeLimits({ limits = [], at }: InternalStatus): Block {
  const lines = limits
    .filter(({ backlog }) => backlog > 0)
    .map((one) => [one.name, rateText(one.limit), backlogText(one), endText(one, at)])
  const columns = [
    { head: 'handler', wide: true as const },
    ...['rate limit', 'backlog', 'ends'].map((head) => ({ head })),
  ]
  return lines.length > 0 && table(columns, lines)
}

function describeHandlers({ handlers, at }: InternalStatus): Block {
  const lines = handlers.map(({ name, retrying, waiting, dead, parked, since, example, ...failures }) => ({
    cells: [name, ...[retrying, waiting, dead, parked].map(String)],
    text: `since ${formatTime(since)} (${formatDuration(at - since)}): ${failuresText(failures)}`,
    exact: `example: ${shellQuote(example)}`,
  }))
  return entries(['handler', 'retrying', 'waiting', 'dead', 'parked'], lines)
}

type Errors = Pick<HandlerStatus, 'failure' | 'errors' | 'ofDead'>

/** Does not give one error for events that have several. */
function failuresText({ failure, errors, ofDead }: Errors): string {
  const text = errors === undefined ? failure : `${errors} different errors, most often: ${failure}`
  const isSame = ofDead === undefined || (!ofDead.errors && failureKind(ofDead.failure) === failureKind(failure))
  return isSame ? text : `${text}; dead letters: ${failuresText(ofDead)}`
}

function verdictOf({ concerns, notes, handlers, planned = [], unchecked }: InternalStatus): string {
  if (concerns.length > 0) return `${pluralize(concerns.length, 'problem needs', 'problems need')} attention.`
  if (handlers.length > 0 || planned.some(({ failed, putOff }) => failed ?? putOff))
    return 'Events are retrying or waiting. None is overdue yet.'
  if (notes.some(isWarning)) return 'No event is overdue or dead, but read the notes below.'
  return unchecked ? 'Nothing that was checked needs attention.' : 'Nothing needs attention.'
}
