import type { Figure } from './figure.ts'

/** One way of doing the work. */
export type Side = {
  /** Prepares everything, and returns the work. Only the work is measured. */
  readonly prepare: () => Promise<Work> | Work
  /** Throws if the work was not done completely. This is not measured. */
  readonly verify?: () => Promise<void>
}

type Work = () => Promise<unknown>

/** `cpu` is the user and system time of this process. Both are in seconds. */
export type Sample = { readonly cpu: number; readonly time: number }

export type RoundsOptions = {
  /** Each round runs every side once. */
  readonly rounds: number
  /** Rounds before those that are not counted. */
  readonly warmUp: number
  /** Skips the garbage collection before each side. For many short rounds, most of which meet no collection anyway. */
  readonly isShort?: boolean
}

/**
 * Runs the sides one after the other, and in reverse order in every second round. So other work on the machine affects
 * all of them equally. Returns the samples of each side, by round.
 */
export async function interleave(sides: readonly Side[], options: RoundsOptions): Promise<Sample[][]> {
  const { rounds, warmUp, isShort = false } = options
  const all = sides.map((side) => ({ side, samples: [] as Sample[] }))
  for (let round = -warmUp; round < rounds; round += 1) {
    for (const { side, samples } of round % 2 === 0 ? all : all.toReversed()) {
      const sample = await measure(side, isShort)
      if (round >= 0) samples.push(sample)
    }
  }
  return all.map(({ samples }) => samples)
}

async function measure({ prepare, verify }: Side, isShort: boolean): Promise<Sample> {
  const work = await prepare()
  // Collect the garbage of the side before, so that this side does not pay for it.
  if (!isShort) globalThis.gc?.()
  const before = process.cpuUsage()
  const started = performance.now()
  await work()
  const time = (performance.now() - started) / 1000
  const { user, system } = process.cpuUsage(before)
  await verify?.()
  return { cpu: (user + system) / 1e6, time }
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  const middle = (sorted.length - 1) / 2
  return ((sorted[Math.floor(middle)] ?? Number.NaN) + (sorted[Math.ceil(middle)] ?? Number.NaN)) / 2
}

export function spread(values: readonly number[]): number {
  return (Math.max(...values) - Math.min(...values)) / median(values)
}

/**
 * Compares two sides. The result is the median of the ratios of all rounds, because both sides of a round ran right
 * after each other.
 */
export function compare(
  quantity: { readonly unit: string; readonly of: (sample: Sample) => number },
  ours: readonly Sample[] = [],
  peer: readonly Sample[] = [],
): Pick<Figure, 'value' | 'spread' | 'sides'> {
  const [left, right] = [ours.map(quantity.of), peer.map(quantity.of)]
  const ratios = left.map((value, round) => value / (right[round] ?? Number.NaN))
  const sides = { unit: quantity.unit, ours: median(left), peer: median(right) }
  return { value: median(ratios), spread: spread(ratios), sides }
}
