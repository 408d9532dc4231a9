import { expect, it } from 'vitest'
import { describeRows } from '../../../src/cli/commands/list.ts'
import { renderEntries, renderTable, widthOf as tableWidth } from '../../../src/cli/render.ts'
import { render } from '../../../src/cli/report.ts'

const widthOf = (text: string) => Math.max(...text.split('\n').map(({ length }) => length))

it('prints a table with a line for each row', () => {
  const columns = [{ head: 'name' }, { head: 'n', right: true as const }]
  const rows = [
    ['one', '1'],
    ['two', '22'],
  ]
  expect(`\n${renderTable(columns, rows, 80)}`).toBe(`
┌──────┬────┐
│ name │  n │
├──────┼────┤
│ one  │  1 │
│ two  │ 22 │
└──────┴────┘
`)
})

it('wraps only the column marked `wide` if a table does not fit the terminal', () => {
  const rows = [
    ['a '.repeat(60), 'x'],
    ['b', 'y'],
  ]
  const text = renderTable([{ head: 'wide', wide: true }, { head: 'n' }], rows, 40)
  expect(widthOf(text)).toBeLessThanOrEqual(40)
  expect(text).toMatch(/│ b +│ y │/)
  expect(text.match(/x/g)).toHaveLength(1)
})

it('prints a failure message only once for consecutive table rows that share it', () => {
  const entries = [1, 2, 3].map((n) => ({ cells: [`event-${n}`, 'shop/mail'], text: n < 3 ? 'full' : 'gone' }))
  const lines = renderEntries(['event', 'handler'], entries, 80).match(/[\w-]+[\w/ │-]*\w/g)
  expect(lines?.map((line) => line.replaceAll(/[ │]+/g, ' '))).toEqual([
    'event handler',
    'event-1 shop/mail',
    'event-2 shop/mail',
    'full',
    'event-3 shop/mail',
    'gone',
  ])
})

it('wraps long messages, but never splits a long name', () => {
  const cells = ['12', `${'c'.repeat(64)}/${'h'.repeat(64)}`, '2026-11-30 23:58:44Z', 'e4ad63f72504']
  const text = renderEntries(['count', 'handler', 'first seen', 'example'], [{ cells, text: 'long '.repeat(99) }], 80)
  expect(text).toContain(cells[1])
  expect(widthOf(text.replace(cells[1] ?? '', ''))).toBeLessThanOrEqual(80)
})

it("moves an event's type, source and key to a separate line in a narrow terminal", () => {
  const row = (key: string, type = 'order.placed') => {
    const stored = { pk: `K#shop/${key}`, sk: '-', state: 'pending', created: 0, redrives: 0 } as const
    return { ...stored, id: 'a'.repeat(36), source: 'shop', key, type, accepted: [], history: [] }
  }
  expect(
    render(describeRows({ rows: [row('k1'), row('k2')], more: false }), { width: 100, systemFlags: '' }).match(/\n/g),
  ).toHaveLength(7)
  const long = render(describeRows({ rows: [row('k1'), row('k'.repeat(128), 't'.repeat(100))], more: true }), {
    width: 80,
    systemFlags: '',
  })
  expect(widthOf(long.replace(/k{128}|t{100}/g, ''))).toBeLessThanOrEqual(80)
  expect(long).toContain('type order.placed, source shop, key k1')
  expect(long).toContain('2 rows, and there are more.')
})

it('measures the width of a 200,000-row table without overflowing the stack', () => {
  expect(tableWidth(['n'], Array(200_000).fill(['abc']))).toBe(7)
})

it('prints each row of a long table', () => {
  const rows = Array.from({ length: 1050 }, (_, n) => [`event-${n}`, 'shop'])
  expect(renderTable([{ head: 'event' }, { head: 'source' }], rows, 80).match(/event-\d+/g)).toEqual(
    rows.map(([id]) => id),
  )
})

it('escapes Unicode bidirectional control characters in table cells', () => {
  const cells = ['a\u202egpj.exe', '\u2067שלום']
  const table = renderTable([{ head: 'key' }, { head: 'group' }], [cells], 80)
  for (const text of [table, renderEntries(['key', 'group'], [{ cells, text: 'no \u202d' }], 80)]) {
    expect(text).toMatch(/a\\u202egpj.exe.*\\u2067שלום/)
    expect(text).not.toMatch(/\p{Bidi_Control}/u)
    for (const line of text.trimEnd().split('\n')) expect(line).toHaveLength(widthOf(text))
  }
})
