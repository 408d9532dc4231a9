import { isObject } from '../base/members.ts'
import { invalidSetting } from '../base/options.ts'

/**
 * How a handler receives a JSON number that JavaScript would round, such as 9007199254740993. `'string'`: as a string
 * with the exact digits. `'bigint'`: as a bigint if it is an integer, otherwise as a string. `'round'`: as the nearest
 * JavaScript number.
 */
export type LargeNumbers = 'string' | 'bigint' | 'round'

/**
 * How to parse a large JSON number: a {@link LargeNumbers} mode, or a function that converts the number's digits to a
 * value.
 */
export type LargeNumberPolicy = LargeNumbers | ((digits: string) => unknown)

/** Validates the option `largeNumbers`. Throws `INVALID_SETTING` for an unknown value. */
export function checkLargeNumbers(value: LargeNumbers = 'string'): void {
  if (!['string', 'bigint', 'round'].includes(value))
    throw invalidSetting('largeNumbers', 'must be "string", "bigint" or "round"')
}

/**
 * The maximum nesting depth of a message's JSON, the same as EventBridge's limit. Much deeper data would overflow the
 * stack of any code that copies, validates or prints it.
 */
export const MAX_DEPTH = 1000

/** The result of parsing JSON. On failure, `reason` never quotes the input. */
export type JsonResult =
  { readonly ok: true; readonly value: unknown } | { readonly ok: false; readonly reason: string }

export const NOT_JSON = { ok: false, reason: 'the body is not JSON' } as const
const TOO_DEEP = { ok: false, reason: `the body is nested more than ${MAX_DEPTH} levels deep` } as const

/**
 * A quick test for JSON numbers that JavaScript may round. Most messages have none, and do not need the second, exact
 * parse.
 */
const LONG_NUMBER = /(?:^|[:,[\s])-?(?:[\d.]{16}|[\d.]{1,15}e[+-]?\d{3})/i
/**
 * Recognizes an event body that this package wrote, by the order of its fields: `encodeBody` puts `datacontenttype`
 * directly after `time`. The pattern also allows escaped quotes, because the body may be embedded as a string in the
 * `resources` of an EventBridge event.
 */
const OWN_LAYOUT = /"time\\?": ?\\?"[^"]{20,36}", ?\\?"datacontenttype\\?"/

/** Parses JSON from any producer. By default, large numbers keep their exact digits. Never throws. */
export function readJson(given: string, largeNumbers: LargeNumberPolicy = 'string'): JsonResult {
  const text = withoutByteOrderMark(given)
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch {
    return NOT_JSON
  }

  if (text.length > 2 * MAX_DEPTH && isDeeper(value, MAX_DEPTH)) return TOO_DEEP
  if (largeNumbers === 'round' || !LONG_NUMBER.test(text)) return { ok: true, value }

  const isOwn = OWN_LAYOUT.test(text)
  const exact = (_: string, parsed: unknown, { source = '' }: { readonly source?: string } = {}): unknown => {
    if (typeof parsed !== 'number' || fitsNumber(source, parsed)) return parsed
    // If this package serialized the event, a large number such as 1e18 was a JavaScript number when it was passed to
    // `transact`. The handler must receive it as a number too.
    if (isOwn && String(parsed) === source) return parsed
    if (typeof largeNumbers === 'function') return largeNumbers(source)
    return largeNumbers === 'bigint' && /^-?\d+$/.test(source) ? BigInt(source) : source
  }
  return { ok: true, value: JSON.parse(text, exact) }
}

/** Strips a leading byte order mark (U+FEFF), which Windows programs often add to UTF-8 text. */
export function withoutByteOrderMark(text: string): string {
  return text.startsWith('\uFEFF') ? text.slice(1) : text
}

function isDeeper(value: unknown, levels: number): boolean {
  if (!isObject(value)) return false
  return levels === 0 || Object.values(value).some((member) => isDeeper(member, levels - 1))
}

/**
 * A 64-bit float never needs more than 17 significant digits. A JSON number with more digits probably comes from a
 * decimal type, and JavaScript would round it.
 */
const FLOAT_DIGITS = 17

function fitsNumber(source: string, parsed: number): boolean {
  const [mantissa = '', exponent] = source.split(/e/i)
  const [digits = ''] = /[1-9](?:\d*[1-9])?/.exec(mantissa.replace('.', '')) ?? []
  if (parsed === 0) return digits === ''
  const most = exponent === undefined ? Number.MAX_SAFE_INTEGER : Number.MAX_VALUE
  return Math.abs(parsed) <= most && digits.length <= FLOAT_DIGITS
}

const STRING_OR_PUNCTUATION = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g

/**
 * Splits a valid JSON object into its top-level properties, and returns each value as its original, unparsed JSON text.
 */
export function memberTexts(text: string): Map<string, string> {
  const members = new Map<string, string>()
  let depth = 0
  let name: string | undefined
  let start = 0

  for (const { 0: token, index } of text.matchAll(STRING_OR_PUNCTUATION)) {
    if (depth === 1 && (token === ',' || token === '}')) {
      if (name !== undefined) members.set(name, text.slice(start, index).trim())
      name = undefined
    } else if (depth === 1 && token === ':') start = index + 1
    else if (depth === 1) name ??= JSON.parse(token)

    if (token === '{' || token === '[') depth += 1
    if (token === '}' || token === ']') depth -= 1
  }
  return members
}
