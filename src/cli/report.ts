import { LOGS_INSIGHTS } from '../deployment/logs-advice.ts'
import { BEFORE_SEPARATOR, fullCommand } from '../ops/command-line.ts'
import type { Notice } from '../ops/notice.ts'
import { unicodeEscape } from '../ops/printable.ts'
import { mergeAlike, type WithUnchecked } from '../ops/unchecked.ts'
import type { Io } from './io.ts'
import { type Column, type Field, renderEntries, renderFields, renderTable, type TextEntry, wrap } from './render.ts'

/** The output and success status of a CLI command. */
export type Report = {
  /** Printed with `--json`. */
  readonly json?: object
  /** Printed without `--json`. */
  readonly text?: Block
  /** Printed after `text`, or to stderr with `--json`. */
  readonly hints?: Block
  /** Printed last, always to stderr. */
  readonly remarks?: Block
  /** False ends the command with exit code 1. */
  readonly ok: boolean
}

/** Rendering settings. `systemFlags` is appended to every suggested command, so that it targets the same outbox. */
export type Layout = {
  readonly width: number
  readonly systemFlags: string
  /** Whether the command was typed with `--`, because a name begins with a dash. */
  readonly hasSeparator?: boolean
}

/** A piece of text output. Strings are word-wrapped as paragraphs, and falsy values are ignored. */
export type Block = string | false | 0 | undefined | readonly Block[] | ((layout: Layout) => string)

/** Prints a command's result. With `--json`, stdout gets only the JSON document, and hints go to stderr. */
export function printReport(io: Io, report: Report, { json = false, systemFlags = '', hasSeparator = false }): void {
  const layout = { width: io.columns, systemFlags, hasSeparator }
  const out = json ? jsonLine(report.json) : render([report.text, report.hints], layout)
  const err = render([json && report.hints, report.remarks], layout)
  if (out !== '') io.out(out)
  if (err !== '') io.err(err)
}

function jsonLine(value: object | undefined): string {
  return value === undefined ? '' : `${jsonText(value)}\n`
}

/** Formats a value as JSON. Escapes all control characters, because a terminal would interpret them. */
export function jsonText(value: object): string {
  return JSON.stringify(value).replace(/\p{Cc}/gu, unicodeEscape)
}

/** Prints a message to stderr while the command is still running. */
export function printToStderr(io: Io, block: Block, systemFlags = ''): void {
  printReport(io, { remarks: block, ok: true }, { systemFlags })
}

export function render(block: Block, layout: Layout): string {
  if (!block) return ''
  if (typeof block === 'string') return `${wrap(block, layout.width)}\n`
  return typeof block === 'function' ? block(layout) : block.map((part) => render(part, layout)).join('')
}

type FinalReport = {
  readonly verdict: Block
  readonly list?: Block
  /** Warnings about lost events or repeated effects. Each item is one warning, with its command if it has one. */
  readonly dangers?: readonly Block[]
  /** All other warnings, the worst first. */
  readonly warnings?: readonly Block[]
  /** What to run next. */
  readonly next?: Block
}

/** Lays out the result of a command: the verdict, the list, each warning once, and last the next command. */
export function finalReport({ verdict, list, dangers = [], warnings = [], next }: FinalReport): Block {
  const eachOnce: Block = (layout) => [...new Set([...dangers, ...warnings].map((one) => render(one, layout)))].join('')
  return [verdict, list, eachOnce, next]
}

/** A line that is never wrapped. */
export function verbatim(line: string): Block {
  return () => `${line}\n`
}

/** Prints a command for the user to copy. It includes the flags that select the system, and is never wrapped. */
export function commandBlock(command: string, before = '  '): Block {
  return ({ systemFlags }) => `${before}${fullCommand(command, systemFlags)}\n`
}

/** Prints a command of the AWS CLI that reads a function's log, and what to use where it fails. */
export function logCommandBlock(shell: string): Block {
  return [verbatim(`  ${shell}`), indented(LOGS_INSIGHTS)]
}

/** Ends a dry run by saying how to do it for real. `before` begins the same paragraph. */
export function addYes(before = ''): Block {
  return (layout) => render(`${before}Add --yes${layout.hasSeparator ? ` ${BEFORE_SEPARATOR}` : ''} to do it.`, layout)
}

export function notice({ text, command }: Pick<Notice, 'text' | 'command'>): Block {
  return [text, command !== undefined && commandBlock(command)]
}

export function indented(block: Block): Block {
  return (layout) => render(block, { ...layout, width: layout.width - 2 }).replace(/^(?=.)/gm, '  ')
}

export function fields(all: readonly Field[]): Block {
  return ({ width }) => renderFields(all, width)
}

export function table(columns: readonly Column[], rows: readonly (readonly string[])[]): Block {
  return ({ width }) => renderTable(columns, rows, width)
}

export function entries(head: readonly string[], all: readonly TextEntry[]): Block {
  return ({ width }) => renderEntries(head, all, width)
}

export function notChecked({ unchecked = [] }: WithUnchecked): Block {
  return mergeAlike(unchecked).map((what) => `Not checked: ${what}.`)
}

export function nextPageNote(next: string | undefined): Block {
  return next !== undefined && verbatim(`There are more. For the next page, add:\n  --after ${next}`)
}

/** Shows the first `most` items of a list, followed by the number of omitted items. */
export function truncatedList<Item>(items: readonly Item[], show: (first: readonly Item[]) => Block, most = 50): Block {
  return [
    show(items.slice(0, most)),
    items.length > most && verbatim(`… and ${items.length - most} more (--json lists all)`),
  ]
}
