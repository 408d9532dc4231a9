import Table from 'cli-table3'
import stringWidth from 'string-width'
import wrapAnsi from 'wrap-ansi'
import { chunksOf } from '../base/chunks.ts'
import { durationText, isTinyScan, scanText } from '../ops/format.ts'
import { escapeBidi, printable } from '../ops/printable.ts'
import type { ScanEstimate } from '../ops/store/scan.ts'
import type { Io } from './io.ts'

/** Breaks text into lines between words. A word that is longer than a line stays whole, so that you can copy it and search for it. */
export function wrap(text: string, width: number): string {
  return wrapAnsi(text.match(/\S+/g)?.map(printable).join(' ') ?? '', width)
}

/** Breaks a name into lines between any two characters, and keeps all of its spaces. */
function split(name: string, width: number): string {
  return wrapAnsi(name, width, { hard: true, wordWrap: false, trim: false })
}

const LINE_BREAKS = { words: wrap, exact: (value: string): string => value, split }

/**
 * One `name value` line of output. The line is omitted if the value is undefined. `'exact'` turns off word wrapping, so
 * that the value can be copied. `'split'` is for a name that must fit the width: it is broken only if it is too long.
 */
export type Field = readonly [name: string, value: string | undefined, breaks?: 'exact' | 'split']

/** Prints `name  value` lines. Long values are wrapped in their own column. */
export function renderFields(all: readonly Field[], width: number): string {
  const fields = all.filter(([, value]) => value !== undefined)
  const names = Math.max(...fields.map(([name]) => name.length)) + 2
  const lines = ([name, value = '', breaks]: Field): string =>
    `${name.padEnd(names)}${LINE_BREAKS[breaks ?? 'words'](value, Math.max(16, width - names)).replaceAll('\n', `\n${' '.repeat(names)}`)}\n`
  return fields.map(lines).join('')
}

/** Creates a table without colors. */
export function createTable(head: readonly string[], options: Table.TableConstructorOptions = {}): Table.Table {
  return new Table({ head: [...head], style: { head: [], border: [] }, ...options })
}

export type Column = {
  readonly head: string
  /** Wraps between words if the table is too wide. */
  readonly wide?: true
  readonly right?: true
}

type Row = readonly string[]

/** The padding and border that cli-table3 adds to each cell. */
const CELL_FRAME = 3

/** The width of a table without wrapping. */
export function widthOf(head: Row, rows: readonly Row[]): number {
  return naturalWidths(head, rows).reduce((sum, size) => sum + size + CELL_FRAME, 1)
}

/** Prints a table without lines between its rows. If it cannot fit the terminal, each row becomes a list of fields. */
export function renderTable(columns: readonly Column[], cells: readonly Row[], width: number): string {
  // Escape Unicode bidirectional control characters before measuring the columns, because escaping makes a cell wider.
  const rows: readonly Row[] = cells.map((row) => row.map(escapeBidi))
  const head = columns.map((column) => column.head)

  const draw = (page: readonly Row[]): string => {
    const table = createTable(head, { colAligns: columns.map(({ right }) => (right ? 'right' : 'left')) })
    table.push(...together(page))
    return `${table.toString()}\n`
  }

  if (rows.length === 0) return draw([])
  const wrapped = columns.reduce((all, { wide }, n) => (wide ? fitted(head, all, n, width) : all), rows)
  if (widthOf(head, wrapped) > width) return rows.map((row) => `${renderFields(asFields(head, row), width)}\n`).join('')
  return chunksOf(wrapped, ENTRIES_PER_TABLE).map(draw).join('')
}

function asFields(head: Row, row: Row): readonly Field[] {
  return head.map((name, n) => [name, row[n] || undefined])
}

/** A table row with a wrapped `text` below it. A `note` begins a new line. `exact` comes last, without wrapping. */
export type TextEntry = {
  readonly cells: Row
  readonly text: string
  readonly note?: string
  readonly exact?: string
}

/** Long lists are split into tables of this size, because cli-table3's rendering time grows faster than linearly. */
const ENTRIES_PER_TABLE = 100

/** The borders and padding around a text that spans all columns. */
const FRAME = 4

/**
 * Renders a table in which each row is followed by a description that spans all columns. Consecutive rows with the same
 * description print it once.
 *
 * If the table is too wide for the terminal, the widest column is removed, and its value is printed with the
 * description. The first column always stays. If the table still does not fit, the entries are printed without borders.
 */
export function renderEntries(head: Row, entries: readonly TextEntry[], width: number): string {
  const escaped = entries.map((entry) => ({ ...entry, cells: entry.cells.map(escapeBidi) }))
  return chunksOf(escaped, ENTRIES_PER_TABLE)
    .map((page) => renderEntryTable(head, page, width) ?? page.map((one) => renderUnframed(head, one, width)).join(''))
    .join('')
}

function textOf({ text, note = '', exact }: TextEntry, width: number): string {
  return [wrap(text, width), wrap(note, width), exact].filter(Boolean).join('\n')
}

function renderUnframed(head: Row, entry: TextEntry, width: number): string {
  return `${renderFields(asFields(head, entry.cells), width)}${textOf(entry, width)}\n\n`
}

/** Renders the entries as one table. Returns undefined if it would be wider than the terminal. */
function renderEntryTable(head: Row, entries: readonly TextEntry[], width: number): string | undefined {
  // Measuring a whole payload is slow. A line of this length fits only if most of its characters have no width.
  if (entries.some(({ exact = '' }) => exact.split('\n').some((line) => line.length > 4 * width))) return undefined

  const rows = entries.map(({ cells }) => cells)
  const sizes = naturalWidths(head, rows)
  const moved = widthOf(head, rows) > width ? sizes.indexOf(Math.max(...sizes.slice(1)), 1) : -1
  const kept = (row: Row): Row => row.filter((_, n) => n !== moved)
  const texts = entries.map((entry) =>
    [moved > 0 && `${head[moved]} ${entry.cells[moved]}`, textOf(entry, width - FRAME)].filter(Boolean).join('\n'),
  )
  if (widthOf(kept(head), rows.map(kept)) > width || texts.some((text) => longestLine(text) > width - FRAME))
    return undefined

  const table = createTable(kept(head))
  for (let at = 0; at < entries.length;) {
    const content = texts[at] ?? ''
    const others = texts.findIndex((text, n) => n > at && text !== content)
    const end = others === -1 ? entries.length : others
    table.push(...together(rows.slice(at, end).map(kept)), ...together([[asBlock(content)]], kept(head).length))
    at = end
  }
  return `${table.toString()}\n`
}

/** In terminal columns. string-width has the version that cli-table3 uses, so that both agree on a table's width. */
function longestLine(text: string): number {
  return text.split('\n').reduce((longest, line) => Math.max(longest, stringWidth(line)), 0)
}

function naturalWidths(head: Row, rows: readonly Row[]): number[] {
  return head.map((name, n) => rows.reduce((widest, row) => Math.max(widest, longestLine(row[n] ?? '')), name.length))
}

/**
 * Word-wraps the column at index `wide` to the space that the other columns leave, but to no less than 16 characters.
 */
function fitted(head: Row, rows: readonly Row[], wide: number, width: number): readonly Row[] {
  const others = naturalWidths(head, rows).reduce((sum, size, n) => sum + CELL_FRAME + (n === wide ? 0 : size), 1)
  const room = Math.max(16, width - others)
  return rows.map((row) => row.map((cell, n) => (n === wide ? wrap(cell, room) : cell)))
}

/**
 * Turns rows into one table row for each line of text, without rules between them. Cells with several lines would look
 * the same, but cli-table3 takes cubic time to draw them.
 */
function together(rows: readonly Row[], colSpan = 1): Table.Cell[][] {
  const chars = { mid: '', 'left-mid': '', 'mid-mid': '', 'right-mid': '' }
  return rows.flatMap(linesOf).map((line, n) => line.map((content) => ({ content, colSpan, ...(n > 0 && { chars }) })))
}

function linesOf(row: Row): readonly Row[] {
  const cells = row.map((cell) => cell.split('\n'))
  const height = cells.reduce((most, lines) => Math.max(most, lines.length), 1)
  return Array.from({ length: height }, (_, n) => cells.map((lines) => lines[n] ?? ''))
}

/** Pads all lines to one width. cli-table3 would otherwise widen the columns line by line, and round each time. */
function asBlock(text: string): string {
  const width = longestLine(text)
  return text.replace(/[^\n]+/g, (line) => line + ' '.repeat(width - stringWidth(line)))
}

/**
 * Returns an `onEstimate` callback that approves a table scan, and prints its size unless it is tiny. It does not
 * prompt, because the user has already asked for the scan.
 */
export function consentToScan(io: Io): (estimate: ScanEstimate) => boolean {
  return (estimate) => {
    const text = `Reading the whole table: ${scanText(estimate)}.${durationText(estimate)}`
    if (!isTinyScan(estimate)) io.err(`${wrap(text, io.columns)}\n`)
    return !io.signal.aborted
  }
}
