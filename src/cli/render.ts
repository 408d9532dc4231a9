import Table from 'cli-table3'
import { pagesOf } from '../base/pages.ts'
import type { ScanEstimate } from '../ops/store/scan.ts'
import { scanText } from '../ops/words.ts'
import type { Io } from './io.ts'

/** Breaks text into lines between words. Cuts only words that are longer than a line. */
export function wrap(text: string, width: number): string {
  const lines: string[] = ['']
  for (const word of text.split(/\s+/).flatMap((one) => one.match(new RegExp(`.{1,${width}}`, 'gu')) ?? [])) {
    const line = lines.at(-1) ?? ''
    if (line === '') lines[lines.length - 1] = word
    else if (line.length + 1 + word.length <= width) lines[lines.length - 1] = `${line} ${word}`
    else lines.push(word)
  }
  return lines.join('\n')
}

/** A field without a value is left out. An `exact` value is not wrapped, so that you can copy it. */
export type Field = readonly [name: string, value: string | undefined, exact?: 'exact']

/** Prints `name  value` lines. Long values are wrapped in their own column. */
export function renderFields(all: readonly Field[], width: number): string {
  const fields = all.filter(([, value]) => value !== undefined)
  const names = Math.max(...fields.map(([name]) => name.length)) + 2
  const lines = ([name, value = '', exact]: Field): string =>
    `${name.padEnd(names)}${(exact ? value : wrap(value, Math.max(16, width - names))).replaceAll('\n', `\n${' '.repeat(names)}`)}\n`
  return fields.map(lines).join('')
}

/** Creates a table without colors. */
export function createTable(head: readonly string[], options: Table.TableConstructorOptions = {}): Table.Table {
  return new Table({ head: [...head], style: { head: [], border: [] }, ...options })
}

export type Column = {
  readonly head: string
  /** Wraps if the table is too wide. Only one column can do this. */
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

/** Prints a table that fits the terminal, without lines between its rows. */
export function renderTable(columns: readonly Column[], rows: readonly Row[], width: number): string {
  const head = columns.map((column) => column.head)
  const wide = columns.findIndex((column) => column.wide)
  const draw = (page: readonly Row[]): string => {
    const table = createTable(head, { colAligns: columns.map(({ right }) => (right ? 'right' : 'left')) })
    table.push(...together(page))
    return `${table.toString()}\n`
  }
  return rows.length === 0
    ? draw([])
    : pagesOf(fitted(head, rows, { wide, width }), ENTRIES_PER_TABLE)
        .map(draw)
        .join('')
}

/** `exact` follows the text, and is not wrapped. */
export type TextEntry = { readonly cells: Row; readonly text: string; readonly exact?: string }

/** The time that cli-table3 needs grows faster than a table. */
const ENTRIES_PER_TABLE = 100

/** The borders and padding around a text that spans all columns. */
const FRAME = 4

/**
 * Prints a table in which a text of any length follows each entry. Neighbors with the same text share it. The widest
 * column wraps if necessary, but never the ids in the column `event`.
 */
export function renderEntries(head: Row, entries: readonly TextEntry[], width: number): string {
  return pagesOf(entries, ENTRIES_PER_TABLE)
    .map((page) => renderEntryTable(head, page, width))
    .join('')
}

function renderEntryTable(head: Row, entries: readonly TextEntry[], width: number): string {
  const cells = entries.map((entry) => entry.cells)
  const natural = naturalWidths(head, cells).map((size, n) => (head[n] === 'event' ? 0 : size))
  const rows = fitted(head, cells, { wide: natural.indexOf(Math.max(...natural)), width })
  const table = createTable(head)
  for (let at = 0; at < entries.length; ) {
    const { text = '', exact } = entries[at] ?? {}
    const others = entries.slice(at).findIndex((entry) => entry.text !== text || entry.exact !== exact)
    const end = others === -1 ? entries.length : at + others
    const content = [wrap(text, width - FRAME), exact].filter(Boolean).join('\n')
    table.push(...together(rows.slice(at, end)), [{ content, colSpan: head.length }])
    at = end
  }
  return `${table.toString()}\n`
}

function naturalWidths(head: Row, rows: readonly Row[]): number[] {
  return head.map((name, n) => rows.reduce((widest, row) => Math.max(widest, (row[n] ?? '').length), name.length))
}

/** Wraps one column, so that the others fit. */
function fitted(
  head: Row,
  rows: readonly Row[],
  { wide, width }: { readonly wide: number; readonly width: number },
): readonly Row[] {
  const natural = naturalWidths(head, rows)
  const others = natural.reduce((sum, size, n) => sum + CELL_FRAME + (n === wide ? 0 : size), 1)
  const room = Math.max(16, width - others)
  return rows.map((row) => row.map((cell, n) => (n === wide ? wrap(cell, room) : cell)))
}

/** cli-table3 draws a line between rows. One cell with many lines would do too, but takes cubic time. */
function together(rows: readonly Row[]): Table.Cell[][] {
  const chars = { mid: '', 'left-mid': '', 'mid-mid': '', 'right-mid': '' }
  return rows.map((row, n) => row.map((content) => (n === 0 ? content : { content, chars })))
}

/** Prints what the scan will read. The option `--scan` is the consent. */
export function consentToScan(io: Io): (estimate: ScanEstimate) => boolean {
  return (estimate) => {
    io.err(`Reading the whole table: ${scanText(estimate)}.\n`)
    return !io.signal.aborted
  }
}
