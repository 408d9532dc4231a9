/**
 * Replaces control characters, which a terminal would interpret as commands. Error messages and payloads are untrusted,
 * and may contain them.
 */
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

/** Returns a character's escape sequence, for example `\u202e`. */
export function unicodeEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
