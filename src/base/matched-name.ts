import { invalidSetting } from './options.ts'

/**
 * White space other than a plain space, and characters without a glyph. A joiner or variation selector after a
 * character outside ASCII is allowed, because emoji and Persian words contain them. This is a string because a RegExp
 * literal would make Node load its Unicode tables on every cold start.
 */
const INVISIBLE = '(?!(?<=[^ -~])[\\u200C\\u200D\\uFE0F])(?! )[\\s\\p{Cc}\\p{Cf}\\p{Default_Ignorable_Code_Point}]'
/** Such as `order.placed order.paid`. The type `Order Placed` is one name. */
const DOTTED_NAMES = /^[^ .]+(\.[^ .]+)+( [^ .]+(\.[^ .]+)+)+$/

/**
 * Checks the types or sources that a route or handler matches. They are compared literally, so with one of these
 * mistakes it would get no event. Throws `INVALID_SETTING`. Values that are not strings are left to the caller.
 */
export function checkMatchedNames(path: string, names: unknown): void {
  for (const name of [names].flat()) {
    const rule = typeof name === 'string' ? brokenRule(name) : undefined
    if (rule !== undefined) throw invalidSetting(path, rule)
  }
}

function brokenRule(name: string): string | undefined {
  const invisible = /^[ -~]*$/.test(name) ? null : new RegExp(INVISIBLE, 'u').exec(name)
  if (invisible !== null) {
    const code = invisible[0].codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0')
    const place = invisible.index === 0 ? 'at its start' : `after ${JSON.stringify(name.slice(0, invisible.index))}`
    return `has the invisible character U+${code} ${place}. Type the name again`
  }

  const got = JSON.stringify(name)
  if (name.includes(',')) return `must not contain a comma; got ${got}. Give several names as an array`
  if (name !== name.trim()) return `must not begin or end with a space; got ${got}`
  if (name.includes('  ')) return `must not contain two spaces in a row; got ${got}`
  if (DOTTED_NAMES.test(name)) return `must not be a list with spaces; got ${got}. Give several names as an array`
  return undefined
}
