import type { Command } from 'commander'
import { systemClock } from '../../clock.ts'
import { type OutboxStatus, type RowCount, readStatus } from '../../ops/inspect/status.ts'
import type { QueueDepth } from '../../ops/sqs-queues.ts'
import { DEV_VARIABLE } from '../../settings.ts'
import { systemCommand } from '../command.ts'
import { EXIT, type Io, printJson, usageError } from '../io.ts'
import { count, duration, renderFields, renderTable, time, wrap } from '../render.ts'

/** The sweeper runs every minute. After three missed runs, something is wrong. */
const SWEEPER_LATE_MS = 180_000

export function statusCommand(io: Io): Command {
  return systemCommand<{ readonly watch?: string | true }>(
    {
      name: 'status',
      summary: 'show how many events wait or are dead',
      examples: ['status', 'status --watch', 'status --json'],
    },
    io,
    async ({ system, options }) => {
      const every = options.watch === undefined ? undefined : interval(options.watch)
      for (;;) {
        const status = await readStatus(system)
        if (options.json) printJson(io, status)
        else io.out(renderStatus(status, system.outboxTable, io.columns))
        if (every === undefined) return concerns(status, system.outboxTable).length === 0 ? EXIT.ok : EXIT.incomplete
        await systemClock.sleep(every, io.signal).catch(() => {})
        if (io.signal.aborted) return EXIT.interrupted
      }
    },
  ).option('--watch [seconds]', 'repeat until Ctrl-C; default: every 5 seconds')
}

function interval(given: string | true): number {
  const seconds = given === true ? 5 : Number(given)
  if (Number.isFinite(seconds) && seconds >= 1) return seconds * 1000
  throw usageError('--watch must be a number of seconds, at least 1.')
}

/** Describes everything that needs attention. */
export function concerns({ dead, sweepers, consumers }: OutboxStatus, outboxTable?: string): readonly string[] {
  const late = sweepers.filter(({ agoMs }) => agoMs > SWEEPER_LATE_MS)
  const letters = consumers.reduce((sum, { deadLetters }) => sum + deadLetters.visible + deadLetters.inFlight, 0)
  const unread = consumers.flatMap(({ queue, deadLetters }) => [queue, deadLetters]).filter((depth) => depth.unread)
  return [
    ...(sweepers.length === 0 && outboxTable !== undefined && !process.env[DEV_VARIABLE]
      ? ['the sweeper has never run: see `dynamodb-outbox doctor`']
      : []),
    ...late.map(
      ({ region, agoMs }) => `the sweeper of ${region} last ran ${duration(agoMs)} ago: see \`dynamodb-outbox doctor\``,
    ),
    ...(dead.count > 0 ? [`${count(dead.count, 'dead row')}: see \`dynamodb-outbox dead-letters\``] : []),
    ...(letters > 0 ? [`${count(letters, 'dead letter')}: see \`dynamodb-outbox dead-letters\``] : []),
    ...unread.map(({ queueUrl, unread = '' }) => `${nameOf(queueUrl)} cannot be read (${whyUnread(unread)})`),
  ]
}

export function renderStatus(status: OutboxStatus, outboxTable: string | undefined, width: number): string {
  const { at, pending, waiting, workers, dead, sweepers, consumers } = status
  const outbox: readonly (readonly [string, string])[] = [
    ['outbox table', outboxTable ?? ''],
    ['pending', rows(pending)],
    ...(waiting.nextAt === undefined
      ? []
      : [['for later', `${rows(waiting)}, the next at ${time(waiting.nextAt)}`] as const]),
    ...workers.map(({ source, ...waiting }): [string, string] => [`workers ${source}`, rows(waiting)]),
    ['dead', rows(dead)],
    ...sweepers.map(({ region, agoMs, pending: seen }): [string, string] => [
      `sweeper ${region}`,
      `ran ${duration(agoMs)} ago, saw ${count(seen, 'pending row')}`,
    ]),
  ]
  const fields = [['at', time(at)] as const, ...(outboxTable === undefined ? [] : outbox)]
  const queues = consumers.map(({ name, queue, deadLetters }) => [name, ...depth(queue), ...depth(deadLetters)])
  const columns = [
    { head: 'consumer', wide: true as const },
    ...['waiting', 'in flight', 'dead', 'held'].map((head) => ({ head, right: true as const })),
  ]
  const wrong = concerns(status, outboxTable)
  const words =
    wrong.length === 0 ? 'Nothing needs attention.\n' : wrong.map((line) => `${wrap(`! ${line}`, width)}\n`).join('')
  return `${renderFields(fields, width)}${queues.length === 0 ? '' : renderTable(columns, queues, width)}${words}`
}

function rows({ count: amount, capped, oldestMs }: RowCount): string {
  const many = `${capped ? 'at least ' : ''}${count(amount, 'row')}`
  return oldestMs === undefined ? many : `${many}, the oldest ${duration(oldestMs)} old`
}

function depth({ visible, inFlight, unread }: QueueDepth): string[] {
  return unread === undefined ? [String(visible), String(inFlight)] : ['?', '?']
}

function whyUnread(name: string): string {
  return /AccessDenied/.test(name) ? 'missing permission: sqs:GetQueueAttributes' : name
}

function nameOf(queueUrl: string): string {
  return queueUrl.split('/').at(-1) ?? queueUrl
}
