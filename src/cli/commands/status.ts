import type { Command } from 'commander'
import { systemClock } from '../../base/clock.ts'
import { DEV_VARIABLE } from '../../deployment/settings.ts'
import type { Concern } from '../../ops/concern.ts'
import { splitNote } from '../../ops/replay/unfinished.ts'
import { COUNT_NAMES, nameInOutbox } from '../../ops/state-names.ts'
import { type OutboxStatus, type RowCount, readStatus } from '../../ops/status/status.ts'
import type { Verified } from '../../ops/status/verified.ts'
import type { QueueDepth } from '../../ops/store/sqs-queues.ts'
import { count, duration, shellWord, time } from '../../ops/words.ts'
import { systemCommand } from '../command.ts'
import { sameSystem } from '../find-system.ts'
import { EXIT, type Io, printJson, usageError } from '../io.ts'
import { renderEntries, renderFields, renderLines, renderTable, renderUnchecked, wrap } from '../render.ts'

export function statusCommand(io: Io): Command {
  return systemCommand<{ readonly watch?: string | true }>(
    {
      name: 'status',
      summary: 'show what is pending, retrying, waiting, paused or dead',
      examples: ['status', 'status --watch', 'status --json'],
    },
    io,
    async ({ system, options }) => {
      const every = options.watch === undefined ? undefined : interval(options.watch)
      for (;;) {
        const read = await readStatus(system)
        // In `dev`, the first sweep comes a minute after the start.
        const status = {
          ...read,
          concerns: read.concerns
            .filter(({ kind }) => kind !== 'no-sweeper' || !io.env[DEV_VARIABLE])
            .map((one) => ({ ...one, ...(one.command && { command: one.command + sameSystem(options) }) })),
          notes: read.notes.map((note) => (splitNote(note).command ? note + sameSystem(options) : note)),
        }
        if (options.json) printJson(io, status)
        else io.out(renderStatus(status, system.outboxTable, io.columns))
        if (every === undefined) return status.concerns.length === 0 ? EXIT.ok : EXIT.incomplete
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

export function renderStatus(status: OutboxStatus, outboxTable: string | undefined, width: number): string {
  const { at, pending, waiting, workers, dead, sweepers, consumers, verified } = status
  const outbox: readonly (readonly [string, string])[] = [
    ['outbox table', outboxTable ?? ''],
    ['pending', rows(pending)],
    ...(waiting.nextAt === undefined
      ? []
      : [[nameInOutbox({ state: 'waiting' }), `${rows(waiting)}, the next at ${time(waiting.nextAt)}`] as const]),
    ...workers.map(({ source, ...open }): [string, string] => [`workers ${source}`, rows(open)]),
    ['dead', rows(dead)],
    ...sweepers.map(({ region, agoMs, pending: seen }): [string, string] => [
      `sweeper ${region}`,
      `ran ${duration(agoMs)} ago, saw ${count(seen, 'pending row')}`,
    ]),
    ...(verified === undefined ? [] : [['verifier', lastPass(verified, at)] as const]),
  ]
  const fields = [['at', time(at)] as const, ...(outboxTable === undefined ? [] : outbox)]
  const queues = consumers.map(({ name, queue, deadLetters }) => [
    name,
    ...depth(queue),
    deadLetters.unread ? '?' : String(deadLetters.visible + deadLetters.inFlight),
  ])
  const columns = [
    { head: 'consumer', wide: true as const },
    ...[COUNT_NAMES.visible, 'in flight', 'dead-letter queue'].map((head) => ({ head, right: true as const })),
  ]
  const tables = (queues.length === 0 ? '' : renderTable(columns, queues, width)) + renderHandlers(status, width)
  return renderFields(fields, width) + tables + renderVerdict(status, width)
}

function rows({ count: amount, capped, oldestMs }: RowCount): string {
  const many = `${capped ? 'at least ' : ''}${count(amount, 'row')}`
  return oldestMs === undefined ? many : `${many}, the oldest ${duration(oldestMs)} old`
}

function lastPass({ at, checked, unaccounted, unknown }: Verified, now: number): string {
  if (at === undefined) return 'has had no whole pass yet'
  const rest = unknown > 0 ? `, ${unknown.toLocaleString('en')} cannot be followed` : ''
  return `checked ${count(checked, 'delivery', 'deliveries')} ${duration(now - at)} ago, ${unaccounted.toLocaleString('en')} unaccounted${rest}`
}

function depth({ visible, inFlight, unread }: QueueDepth): string[] {
  return unread === undefined ? [String(visible), String(inFlight)] : ['?', '?']
}

function renderHandlers({ handlers, at }: OutboxStatus, width: number): string {
  const entries = handlers.map(({ name, retrying, waiting, dead, parked, since, failure, example }) => ({
    cells: [name, ...[retrying, waiting, dead, parked].map(String)],
    text: `since ${time(since)} (${duration(at - since)}): ${failure}`,
    exact: `example: ${shellWord(example)}`,
  }))
  return renderEntries(['handler', 'retrying', 'waiting', 'dead', 'parked'], entries, width)
}

function renderVerdict(status: OutboxStatus, width: number): string {
  const { concerns, notes, handlers, unchecked } = status
  const calm =
    handlers.length > 0
      ? 'Events are retrying or waiting. None is overdue yet.'
      : unchecked
        ? 'Nothing that was checked needs attention.'
        : 'Nothing needs attention.'
  const verdict = concerns.map((concern) => renderConcern(concern, width)).join('') || `${calm}\n`
  return verdict + notes.map((note) => renderNote(note, width)).join('') + renderUnchecked(status, width)
}

function renderNote(note: string, width: number): string {
  const { text, command } = splitNote(note)
  return renderLines([text], width) + (command === undefined ? '' : `  dynamodb-outbox ${command}\n`)
}

/** A command is never wrapped, so that you can copy it. */
function renderConcern({ text, command }: Concern, width: number): string {
  if (command === undefined) return `${wrap(`! ${text}`, width)}\n`
  const line = `! ${text}: see \`dynamodb-outbox ${command}\``
  return line.length <= width ? `${line}\n` : `${wrap(`! ${text}:`, width)}\n  dynamodb-outbox ${command}\n`
}
