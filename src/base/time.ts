import { types } from 'node:util'
import { invalidSetting } from './options.ts'

/** `at`: ms since 1970. If the text names no zone, it is read as UTC. */
export type ParsedTime = { readonly at: number; readonly hasZone: boolean }

const DATE = /(?<date>\d{4}-\d{2}-\d{2})/
const CLOCK = /(?<minute>\d{2}:\d{2})(?::(?<second>\d{2})(?:[.,](?<fraction>\d+))?)?/
const ZONE = /(?<zone>Z|UTC|GMT|(?<hours>[+-]\d{2})(?::?(?<minutes>\d{2}))?)/
/** Temporal and Java add the name of the zone, such as `[Europe/Berlin]`. The offset before it decides. */
const ZONE_NAME = /(?:\[[\w/+:-]+\])?/
const ISO_8601 = new RegExp(`^${DATE.source}(?:[T ]${CLOCK.source}(?: ?${ZONE.source}${ZONE_NAME.source})?)?$`, 'i')

/** March 1973. A smaller number is seconds or a duration, and must not be read as a time in 1970. */
const MIN_EPOCH_MS = 1e11
/** RFC 3339 has the years 0 to 9999. */
const FIRST_MS = -62_167_219_200_000
const LAST_MS = 253_402_300_799_999

/**
 * Reads a date, milliseconds since 1970, ISO 8601 text or an HTTP date. Undefined for anything else, and for a day that
 * does not exist. The result never depends on the time zone of the machine.
 */
export function parseTime(value: unknown): ParsedTime | undefined {
  if (types.isDate(value)) return inYears(value.getTime())
  if (typeof value === 'number') return value >= MIN_EPOCH_MS ? inYears(Math.ceil(value)) : undefined
  if (typeof value !== 'string') return undefined
  const text = value.trim()
  if (/^\d{13}$/.test(text)) return parseTime(Number(text))
  const parts = ISO_8601.exec(text)?.groups
  if (parts === undefined) return new Date(text).toUTCString() === text ? inYears(Date.parse(text)) : undefined
  const { date = '', minute = '00:00', second = '00', fraction = '0', zone, hours = '+00', minutes = '00' } = parts
  // `Date.parse` reads 30 February as a day in March.
  if (new Date(date).getUTCDate() !== Number(date.slice(-2))) return undefined
  const time = inYears(Date.parse(`${date}T${minute}:${second}.${fraction.slice(0, 3)}${hours}:${minutes}`))
  return time && { ...time, hasZone: zone !== undefined }
}

function inYears(at: number): ParsedTime | undefined {
  return at >= FIRST_MS && at <= LAST_MS ? { at, hasZone: true } : undefined
}

const UNIT_MS: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 }
const AMOUNT = /(\d{1,9}(?:\.\d+)?) ?(sec(?:ond)?s?|min(?:ute)?s?|hours?|hrs?|days?|weeks?|[smhdw]) ?/gy

/** Reads `90s`, `2h`, `1h30m` or `3 days`, and returns milliseconds. Undefined for other text. */
export function parseDuration(text: string): number | undefined {
  if (text === '' || text.replace(AMOUNT, '') !== '') return undefined
  let ms = 0
  for (const [, amount, unit = ''] of text.matchAll(AMOUNT)) ms += Number(amount) * (UNIT_MS[unit.charAt(0)] ?? 0)
  return Math.round(ms)
}

/**
 * Reads a time that an operator has typed, and returns ms since 1970. A time without a zone is UTC, like all output. A
 * duration counts from `now` in the given direction. Throws `INVALID_SETTING`, with `name` in the message.
 */
export function readTypedTime(name: string, typed: string, now: number, direction: 'past' | 'future' = 'past'): number {
  const text = typed.trim()
  if (text === 'now') return now
  const isPast = direction === 'past'
  const duration = parseDuration(text.replace(isPast ? /^-| ago$/ : /^\+|^in /, ''))
  const isSeconds = /^\d{10}$/.test(text)
  const time =
    duration === undefined
      ? parseTime(isSeconds ? Number(text) * 1000 : text)
      : inYears(isPast ? Math.max(0, now - duration) : now + duration)
  if (time !== undefined) return time.at
  throw invalidSetting(
    name,
    `must be a date or a time such as 2026-01-31T12:00Z, or how long ${isPast ? 'ago' : 'from now'}, such as 30m, 2h or 7d`,
  )
}
