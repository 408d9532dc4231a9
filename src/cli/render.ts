import Table from 'cli-table3'
import type { ScanEstimate } from '../ops/inspect/list-rows.ts'
import type { Io } from './io.ts'

/** Tables show only the first two parts of a UUID. Commands accept them. */
const SHOWN_ID = 13

export function shortId(id: string): string {
  return /^[0-9a-f-]{36,64}$/.test(id) ? id.slice(0, SHOWN_ID) : id
}

/** For example `2 d 3 h` or `12 s`. */
export function duration(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1000))
  const parts: [number, string][] = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [seconds % 60, 's'],
  ]
  const first = parts.findIndex(([amount]) => amount > 0)
  if (first < 0) return '0 s'
  return parts
    .slice(first, first + 2)
    .filter(([amount]) => amount > 0)
    .map(([amount, unit]) => `${amount} ${unit}`)
    .join(' ')
}

/** For example `2026-11-30 20:15:00Z`. */
export function time(ms: number): string {
  return new Date(ms)
    .toISOString()
    .replace(/\.\d+Z$/, 'Z')
    .replace('T', ' ')
}

export function count(amount: number, noun: string, plural = `${noun}s`): string {
  return `${amount.toLocaleString('en')} ${amount === 1 ? noun : plural}`
}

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

/** Prints `name  value` lines. Long values are wrapped in their own column. */
export function renderFields(fields: readonly (readonly [string, string])[], width: number): string {
  const names = Math.max(...fields.map(([name]) => name.length)) + 2
  const lines = ([name, value]: readonly [string, string]): string =>
    `${name.padEnd(names)}${wrap(value, width - names).replaceAll('\n', `\n${' '.repeat(names)}`)}\n`
  return fields.map(lines).join('')
}

/** Creates a table without colors. */
export function createTable(head: readonly string[], options: Table.TableConstructorOptions = {}): Table.Table {
  return new Table({ head: [...head], style: { head: [], border: [] }, ...options })
}

type Column = {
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
  const table = createTable(head, { colAligns: columns.map(({ right }) => (right ? 'right' : 'left')) })
  if (rows.length > 0) table.push(together(fitted(head, rows, { wide, width })))
  return `${table.toString()}\n`
}

type TextEntry = { readonly cells: Row; readonly text: string }

/** The borders and padding around a text that spans all columns. */
const FRAME = 4

/**
 * Prints a table in which a text of any length follows each entry. Neighbors with the same text share it. The widest
 * column wraps if necessary.
 */
export function renderEntries(head: Row, entries: readonly TextEntry[], width: number): string {
  const cells = entries.map((entry) => entry.cells)
  const natural = naturalWidths(head, cells)
  const rows = fitted(head, cells, { wide: natural.indexOf(Math.max(...natural)), width })
  const table = createTable(head)
  for (let at = 0; at < entries.length; ) {
    const { text = '' } = entries[at] ?? {}
    const others = entries.slice(at).findIndex((entry) => entry.text !== text)
    const end = others === -1 ? entries.length : at + others
    table.push(together(rows.slice(at, end)), [{ content: wrap(text, width - FRAME), colSpan: head.length }])
    at = end
  }
  return `${table.toString()}\n`
}

function naturalWidths(head: Row, rows: readonly Row[]): number[] {
  return head.map((name, n) => Math.max(name.length, ...rows.map((row) => (row[n] ?? '').length)))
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

/** Joins rows into one, because cli-table3 draws a line between rows. */
function together(rows: readonly Row[]): string[] {
  const padded = rows.map((row) => {
    const lines = row.map((cell) => cell.split('\n'))
    const height = Math.max(...lines.map(({ length }) => length))
    return lines.map((cell) => [...cell, ...Array<string>(height - cell.length).fill('')])
  })
  return (rows[0] ?? []).map((_, n) => padded.flatMap((row) => row[n] ?? []).join('\n'))
}

/** Prints what the scan will read. The option `--scan` is the consent. */
export function consentToScan(io: Io): (estimate: ScanEstimate) => boolean {
  return (estimate) => {
    io.err(`Reading the whole table: ${scanText(estimate)}.\n`)
    return !io.signal.aborted
  }
}

/** For example `about 1,200 rows, 1.4 MB, 180 read units`. */
export function scanText({ rows, bytes, readUnits }: ScanEstimate): string {
  return `about ${count(rows, 'row')}, ${size(bytes)}, ${count(readUnits, 'read unit')}`
}

function size(bytes: number): string {
  const megabytes = bytes / 1024 ** 2
  return megabytes < 1
    ? `${Math.ceil(bytes / 1024)} KB`
    : `${megabytes.toLocaleString('en', { maximumFractionDigits: 1 })} MB`
}
