import { writeFileSync } from 'node:fs'
import { availableParallelism, loadavg } from 'node:os'
import { join } from 'node:path'

/** A figure of the benchmark. */
type Figure = { readonly key: string; readonly value: number }

/** Bars of one group are drawn to one scale, each with its value behind it. */
type Plot = {
  readonly title: string
  readonly note: string
  readonly unit: (value: number) => string
  readonly groups: readonly { readonly name?: string; readonly bars: readonly Bar[] }[]
}
type Bar = { readonly label: string; readonly value: number; readonly isOurs: boolean }

const COSTS = { '': 'dynamodb-outbox', ByHand: 'outbox written by hand', OnlySend: 'SQS without an outbox' }
const LATENCIES = {
  latencyP50Ms: 'half of the events',
  latencyP90Ms: '90 % of the events',
  latencyP99Ms: '99 % of the events',
}

/** Draws `docs/images/cost.svg` and `latency.svg`, as far as their figures were measured. Returns their paths. */
export function drawPlots(figures: readonly Figure[]): readonly string[] {
  const figureOf = (key: string): number | undefined => figures.find((figure) => figure.key === key)?.value
  const barsOf = (labels: Readonly<Record<string, string>>, prefix = ''): readonly Bar[] =>
    Object.entries(labels).flatMap(([key, label]) => {
      const value = figureOf(`${prefix}${key}`)
      return value === undefined ? [] : [{ label, value, isOurs: !/ByHand|OnlySend/.test(key) }]
    })
  const sizes = figures.flatMap(({ key }) => /^usd([\d.]+)Kb$/.exec(key)?.[1] ?? [])
  const cost: Plot = {
    title: 'Dollars for a million events, by the size of their data',
    note: 'With full batches. The bars of one size have the same scale.',
    unit: (value) => `$${value.toFixed(value < 10 ? 2 : 0)}`,
    groups: sizes.map((kb) => ({ name: `${kb} KB`, bars: barsOf(COSTS, `usd${kb}Kb`) })),
  }
  const latency: Plot = {
    title: 'From your transaction to your handler, on local engines',
    note: `Measured on ${new Date().toISOString().slice(0, 10)} with ${machine()}.`,
    unit: (value) => `${Math.round(value).toLocaleString('en-US')} ms`,
    groups: [{ bars: barsOf(LATENCIES) }],
  }
  return Object.entries({ cost, latency })
    .filter(([, { groups }]) => groups.some(({ bars }) => bars.length > 0))
    .map(([name, plot]) => {
      const file = join(process.env['PLOTS_FOLDER'] ?? join(import.meta.dirname, '../../docs/images'), `${name}.svg`)
      writeFileSync(file, draw(plot))
      return file
    })
}

function machine(): string {
  const cores = availableParallelism()
  const [load = 0] = loadavg()
  return `${cores} cores${load > 3 * cores ? ', which other programs used too' : ''}`
}

const WIDTH = 720
const LABELS = 205
const LINE = 24

/** Readable on light and dark pages, because it has a background of its own. */
const STYLE = `
  text { font: 14px system-ui, sans-serif; fill: #1f2328 }
  .title { font-weight: 600; font-size: 16px }
  .name { font-weight: 600 }
  .page { fill: #f6f8fa }
  .ours { fill: #0969da }
  .other { fill: #8c959f }
  @media (prefers-color-scheme: dark) {
    text { fill: #e6edf3 }
    .page { fill: #161b22 }
    .ours { fill: #4493f8 }
    .other { fill: #6e7681 }
  }
`

function draw({ title, note, unit, groups }: Plot): string {
  let y = 32
  const text = (x: number, content: string, style = ''): string => `<text x="${x}" y="${y}"${style}>${content}</text>`
  const lines = [text(20, title, ' class="title"')]
  y += LINE
  lines.push(text(20, note))
  for (const { name, bars } of groups) {
    y += LINE / 2
    if (name !== undefined) {
      y += LINE
      lines.push(text(20, name, ' class="name"'))
    }
    const longest = Math.max(...bars.map(({ value }) => value))
    for (const { label, value, isOurs } of bars) {
      y += LINE
      const width = Math.max(1, Math.round((value / longest) * (WIDTH - LABELS - 100)))
      const bar = `<rect x="${LABELS}" y="${y - 13}" width="${width}" height="16" rx="2" class="${isOurs ? 'ours' : 'other'}"/>`
      lines.push(text(20, label), bar, text(LABELS + width + 8, unit(value)))
    }
  }
  const height = y + 20
  const values = groups.map(({ name, bars }) => {
    const texts = bars.map(({ label, value }) => `${label} ${unit(value)}`)
    return `${name === undefined ? '' : `${name}: `}${texts.join(', ')}`
  })
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}" role="img" aria-labelledby="title values">
<title id="title">${title}</title>
<desc id="values">${values.join('; ')}</desc>
<style>${STYLE}</style>
<rect width="100%" height="100%" rx="8" class="page"/>
${lines.join('\n')}
</svg>
`
}
