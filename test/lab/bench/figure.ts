import Table from 'cli-table3'

/** One measured figure. It becomes a row of the table, and a part of the JSON line. */
export type Figure = {
  /** Its name in the JSON line. */
  readonly key: string
  /** What it is, with its unit. */
  readonly label: string
  /** The ratio to the peer, or the quantity itself. */
  readonly value: number
  /** The quantity of both sides. */
  readonly sides?: { readonly unit: string; readonly ours: number; readonly peer: number }
  /** Largest minus smallest value of the rounds, as a share of their median. */
  readonly spread?: number
  readonly bound?: Bound
}

export type Bound = { readonly atLeast: number } | { readonly atMost: number }

/** Says what is being done now. */
export type Say = (text: string) => void

/** One part of the benchmark. */
export type Part = (say: Say) => Promise<readonly Figure[]>

/** Whether a figure is finite, and within its bound if it has one. */
export function holds({ value, bound = { atMost: Number.MAX_VALUE } }: Figure): boolean {
  return Number.isFinite(value) && ('atLeast' in bound ? value >= bound.atLeast : value <= bound.atMost)
}

/** Renders the figures as a table, and lists those that are out of bounds. */
export function renderTable(figures: readonly Figure[], seconds: number): string {
  const head = ['figure', 'ours', 'peer', 'value', 'spread', 'bound', 'holds']
  const table = new Table({ head, style: { head: [], border: [] } })
  for (const figure of figures) {
    const { label, value, sides, spread, bound } = figure
    const side = (of: 'ours' | 'peer'): string => (sides === undefined ? '' : `${readable(sides[of])} ${sides.unit}`)
    const limit = bound && ('atLeast' in bound ? `≥ ${bound.atLeast}` : `≤ ${bound.atMost}`)
    const width = spread === undefined ? '' : `${readable(spread * 100)} %`
    table.push([label, side('ours'), side('peer'), readable(value), width, limit ?? '', holds(figure) ? 'yes' : 'NO'])
  }
  const broken = figures.filter((figure) => !holds(figure)).map(({ key, value }) => `${key} (${readable(value)})`)
  const verdict = broken.length === 0 ? 'Every bound holds.' : `DOES NOT HOLD: ${broken.join(', ')}.`
  return `${table.toString()}\n${verdict} ${readable(seconds)} s.\n`
}

/** Rounds to three significant digits, or to a whole number from 100 on: `0.6231` → `0.623`, `48213.4` → `48,213`. */
function readable(value: number): string {
  const rounded = Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(3))
  return rounded.toLocaleString('en-US', { maximumFractionDigits: 4 })
}

/**
 * Renders one JSON line. It has each figure under its key, with `…Ours`, `…Peer` and `…Spread`, and the keys of those
 * that are out of bounds.
 */
export function renderLine(figures: readonly Figure[], seconds: number): string {
  const members = figures.flatMap(({ key, value, sides, spread }) => [
    [key, value],
    [`${key}Ours`, sides?.ours],
    [`${key}Peer`, sides?.peer],
    [`${key}Spread`, spread],
  ])
  const failed = figures.filter((figure) => !holds(figure)).map(({ key }) => key)
  const line = { ...Object.fromEntries(members), failed, seconds }
  return `${JSON.stringify(line, (_, value) => (typeof value === 'number' ? Number(value.toPrecision(4)) : value))}\n`
}
