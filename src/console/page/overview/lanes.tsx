/**
 * An arrow on the system map, from one row (a source or handler) to the rows of the handlers that receive its events.
 * Arrows run in vertical tracks beside the rows, and `lane` is the number of this arrow's track.
 */
export type Line = { readonly from: number; readonly to: readonly number[]; readonly lane: number }

/**
 * The vertical positions at which an arrow enters and leaves a row of the system map, as fractions of the row's height.
 */
const ENTERS = 0.3
const LEAVES = 0.72
const LANE_WIDTH = 12
const MAX_WIDTH = 96
const ARROW_WIDTH = 14
const COLORS = 4

function spanOf({ from, to }: Omit<Line, 'lane'>): readonly [top: number, bottom: number] {
  const ends = [from + LEAVES, ...to.map((row) => row + ENTERS)]
  return [Math.min(...ends), Math.max(...ends)]
}

/**
 * Assigns each arrow of the system map the free vertical track (lane) closest to the rows. Short arrows are placed
 * first, to reduce crossings.
 */
export function placeLines(wanted: readonly Omit<Line, 'lane'>[]): readonly Line[] {
  const length = (line: Omit<Line, 'lane'>): number => spanOf(line)[1] - spanOf(line)[0]

  const placed: Line[] = []
  for (const line of wanted.toSorted((a, b) => length(a) - length(b))) {
    const [top, bottom] = spanOf(line)
    const taken = new Set(
      placed.filter((other) => spanOf(other)[0] <= bottom && spanOf(other)[1] >= top).map(({ lane }) => lane),
    )
    let lane = 0
    while (taken.has(lane)) lane += 1
    placed.push({ ...line, lane })
  }

  return placed.sort((a, b) => a.from - b.from)
}

/**
 * Draws the parts of the system map's arrows that lie next to one row. They are hidden from screen readers, because the
 * row's text has the same information.
 */
export function Lanes({ lines, row }: { readonly lines: readonly Line[]; readonly row: number }) {
  if (lines.length === 0) return null

  const lanes = Math.max(...lines.map(({ lane }) => lane)) + 1
  const step = Math.min(LANE_WIDTH, MAX_WIDTH / lanes)
  const width = lanes * step + ARROW_WIDTH
  const y = (part: number): string => `${100 * Math.min(1, Math.max(0, part))}%`

  return (
    <div class="lanes" style={{ width: `${width}px` }}>
      <svg aria-hidden="true">
        {lines.map((line, n) => {
          const x = (lanes - 1 - line.lane) * step + 2
          const [top, bottom] = spanOf(line)
          return (
            <g key={line.from} class={`color-${n % COLORS}`}>
              <line x1={x} x2={x} y1={y(top - row)} y2={y(bottom - row)} />
              {line.from === row && (
                <>
                  <line x1={x - 1} x2={width} y1={y(LEAVES)} y2={y(LEAVES)} />
                  <circle cx={width} cy={y(LEAVES)} r="3" />
                </>
              )}
              {line.to.includes(row) && (
                <svg aria-hidden="true" y={y(ENTERS)}>
                  <path d={`M${x - 1} 0H${width - 2}l-5 -3v6l5 -3`} />
                </svg>
              )}
            </g>
          )
        })}
      </svg>
    </div>
  )
}
