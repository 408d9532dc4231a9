/** Makes text safe for a terminal, which would execute its control characters. Failures and payloads can contain any text. */
export function printable(text: string): string {
  return escapeBidi(text).replace(/[^\P{Cc}\n]/gu, '?')
}

/**
 * Escapes bidirectional control characters, such as right-to-left overrides, as `\uXXXX`. Escaped JSON still parses to
 * the same value.
 */
export function escapeBidi(text: string): string {
  return text.replace(/\p{Bidi_Control}/gu, unicodeEscape)
}

/** For example `\u202e`. */
export function unicodeEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
