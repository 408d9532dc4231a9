import { isObject } from '../base/members.ts'
import { invalidSetting } from '../base/options.ts'

/**
 * What a handler gets for a number that JavaScript would round, such as 9007199254740993. `'string'`: its exact digits.
 * `'bigint'`: a bigint if it is a whole number, otherwise its digits. `'round'`: the nearest number.
 */
export type LargeNumbers = 'string' | 'bigint' | 'round'

/** One of {@link LargeNumbers}, or a function that makes the value from the digits. */
export type NumberReading = LargeNumbers | ((digits: string) => unknown)

/** Throws `INVALID_SETTING` if this is not a value of the option `largeNumbers`. */
export function checkLargeNumbers(value: LargeNumbers = 'string'): void {
  if (!['string', 'bigint', 'round'].includes(value))
    throw invalidSetting('largeNumbers', 'must be "string", "bigint" or "round"')
}

/**
 * The deepest nesting of a message. EventBridge has this limit too. Much deeper data would overflow the stack of any code
 * that copies, checks or prints it.
 */
export const MAX_DEPTH = 1000

/** `reason` contains nothing of the text. */
export type ReadJson = { readonly ok: true; readonly value: unknown } | { readonly ok: false; readonly reason: string }

export const NOT_JSON = { ok: false, reason: 'the body is not JSON' } as const
const TOO_DEEP = { ok: false, reason: `the body is nested more than ${MAX_DEPTH} levels deep` } as const

/** Finds every number that may be rounded. Most texts have none, and are parsed only once. */
const LONG_NUMBER = /(?:^|[:,[\s])-?(?:[\d.]{16}|[\d.]{1,15}e[+-]?\d{3})/i
/** `encodeBody` writes these members next to each other. In `resources` of an EventBridge event, the quotes are escaped. */
const OWN_LAYOUT = /"time\\?": ?\\?"[^"]{20,36}", ?\\?"datacontenttype\\?"/

/** Parses JSON of any program, without losing digits. Never throws. */
export function readJson(given: string, largeNumbers: NumberReading = 'string'): ReadJson {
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
    // A number that was given to `transact`, such as 1e18, must arrive as that number.
    if (isOwn && String(parsed) === source) return parsed
    if (typeof largeNumbers === 'function') return largeNumbers(source)
    return largeNumbers === 'bigint' && /^-?\d+$/.test(source) ? BigInt(source) : source
  }
  return { ok: true, value: JSON.parse(text, exact) }
}

/** Programs on Windows often begin UTF-8 text with U+FEFF. */
export function withoutByteOrderMark(text: string): string {
  return text.startsWith('\uFEFF') ? text.slice(1) : text
}

function isDeeper(value: unknown, levels: number): boolean {
  if (!isObject(value)) return false
  return levels === 0 || Object.values(value).some((member) => isDeeper(member, levels - 1))
}

/** No program prints a 64-bit float with more digits. A longer number comes from a decimal type. */
const FLOAT_DIGITS = 17

function fitsNumber(source: string, parsed: number): boolean {
  const [mantissa = '', exponent] = source.split(/e/i)
  const [digits = ''] = /[1-9](?:\d*[1-9])?/.exec(mantissa.replace('.', '')) ?? []
  if (parsed === 0) return digits === ''
  const most = exponent === undefined ? Number.MAX_SAFE_INTEGER : Number.MAX_VALUE
  return Math.abs(parsed) <= most && digits.length <= FLOAT_DIGITS
}

const STRING_OR_PUNCTUATION = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g

/** The members of a valid JSON object, each value as the text that was written. */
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
