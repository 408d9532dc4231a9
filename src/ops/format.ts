import { pluralize } from '../base/words.ts'

/* Formats times, numbers and names for results and CLI output. */

/** Formats a duration with at most two units, for example `2 d 3 h` or `12 s`. */
export function formatDuration(ms: number): string {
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

/** Formats epoch milliseconds as a UTC time, for example `2026-11-30 20:15:00Z`. */
export function formatTime(ms: number): string {
  const date = new Date(ms)
  // Another program may have stored a number that no date can hold, such as a time in nanoseconds.
  if (Number.isNaN(date.getTime())) return String(ms)
  return date
    .toISOString()
    .replace(/\.\d+Z$/, 'Z')
    .replace('T', ' ')
}

/** How many groups a warning names in the CLI's text output. */
export const GROUPS_IN_WARNING = 20

/** Sorts and joins results of `groupText`. It names the first `most`, and counts the others. */
export function listGroups(groups: readonly string[], most = Number.POSITIVE_INFINITY): string {
  const more = groups.length > most ? ` and ${groups.length - most} more (--json lists all)` : ''
  return groups.toSorted().slice(0, most).join(', ') + more
}

/** Whether a scan is too cheap to mention. */
export function isTinyScan({ readUnits }: { readonly readUnits: number }): boolean {
  return readUnits <= 2000
}

/** Formats the size and cost of a table scan, for example `about 1,200 rows, 1.4 MB, 180 read units`. */
export function scanText({ rows, bytes, readUnits }: Readonly<Record<'rows' | 'bytes' | 'readUnits', number>>): string {
  return `about ${pluralize(rows, 'row')}, ${size(bytes)}, ${pluralize(readUnits, 'read unit')}`
}

/** Says how long a scan takes, as a sentence with a leading space. Empty if that is under a minute. */
export function durationText({ seconds }: { readonly seconds?: Readonly<Record<'min' | 'max', number>> }): string {
  if (seconds === undefined || seconds.max < 60) return ''
  const { min, max } = seconds
  if (max < 1.25 * min) return ` That takes about ${roughDuration(max * 1000)}.`
  return ` That takes about ${roughDuration(min * 1000)}, and up to ${roughDuration(max * 1000)} if it selects many events.`
}

/** Rounds an estimate to whole minutes, or to ten seconds in its last minute. */
export function roughDuration(ms: number): string {
  const step = ms > 60_000 ? 60_000 : 10_000
  return formatDuration(Math.max(1, Math.round(ms / step)) * step)
}

/** How far a scan has come, from 0 to 1, at a time in epoch milliseconds. */
type ScanMoment = { readonly share: number; readonly at: number }

/** Before this, the speed of a scan says too little. */
const FIRST_ESTIMATE_MS = 3000

/**
 * Returns a function that estimates the rest of a scan from its speed so far, in milliseconds. A resumed scan starts
 * midway, and a command may scan twice.
 */
export function watchTimeLeft(): (now: ScanMoment) => number | undefined {
  let first: ScanMoment | undefined
  let lastShare = 0

  return ({ share, at }) => {
    if (first === undefined || share < lastShare) first = { share, at }
    lastShare = share

    const elapsed = at - first.at
    if (elapsed < FIRST_ESTIMATE_MS || share === first.share || share === 1) return undefined
    return (elapsed * (1 - share)) / (share - first.share)
  }
}

/** Formats the progress of a scan, for example `12% of this scan, about 18 min left`. */
export function progressText(share: number, msLeft: number | undefined): string {
  const done = `${Math.floor(100 * share)}% of this scan`
  return msLeft === undefined ? done : `${done}, about ${roughDuration(msLeft)} left`
}

function size(bytes: number): string {
  const megabytes = bytes / 1024 ** 2
  return megabytes < 1
    ? `${Math.ceil(bytes / 1024)} KB`
    : `${megabytes.toLocaleString('en', { maximumFractionDigits: 1 })} MB`
}

/** Formats named counts, for example `1,200 handled, 3 dead`. */
export function countsText(counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts)
    .map(([name, amount]) => `${amount.toLocaleString('en')} ${name}`)
    .join(', ')
}

/** Says why an event was not found under a source and a key or group. */
export const NOT_IN_SOURCE =
  'Its source may differ, because keys and groups belong to one source. Or it was never written, or it has expired.'

/**
 * Formats what a redrive or discard takes, for example `1 dead letter and 3 parked events`. `total` includes the
 * events in `counts` that are not dead letters. Both count a parked event once for each handler, and `parked` only once.
 */
export function lettersText(
  total: number,
  counts: Readonly<Record<string, Readonly<Record<string, number | undefined>>>> | undefined,
  parked: number,
): string {
  const others = (['parked', 'retrying', 'waiting', 'running'] as const)
    .map((state) => ({ state, events: Object.values(counts ?? {}).reduce((sum, one) => sum + (one[state] ?? 0), 0) }))
    .filter(({ events }) => events > 0)
  const dead = others.reduce((rest, { events }) => rest - events, total)

  const parts = [
    ...(dead > 0 || others.length === 0 ? [pluralize(dead, 'dead letter')] : []),
    ...others.map(({ state, events }) => pluralize(state === 'parked' ? parked : events, `${state} event`)),
  ]
  return [parts.slice(0, -1).join(', '), parts.at(-1)].filter(Boolean).join(' and ')
}
