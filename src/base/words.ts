/* Formats counts and names for messages. */

export function pluralize(amount: number, noun: string, plural = `${noun}s`): string {
  return `${amount.toLocaleString('en')} ${amount === 1 ? noun : plural}`
}

/**
 * Characters that are unsafe to print in a terminal: control characters such as ESC, line separators, and Unicode text
 * direction controls.
 */
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu

/** Quotes a name, so that a shell passes it on as one argument and runs nothing in it. */
export function shellQuote(text: string): string {
  if (/^[\w@%+:,./-]+$/.test(text)) return text
  if (text.search(UNPRINTABLE) < 0) return `'${text.replaceAll("'", "'\\''")}'`
  const bytes = (character: string): string => encodeURIComponent(character).replaceAll('%', '\\x')
  return `$'${text.replace(/['\\]/g, '\\$&').replace(UNPRINTABLE, bytes)}'`
}

/**
 * Formats a group for a message, such as `group c-7 of shop`. Returns `a group` if the name is unknown, as it can be
 * for an SQS message that another program sent.
 */
export function groupText({ source = '', group }: { readonly source?: string; readonly group?: string }): string {
  return group === undefined ? 'a group' : `group ${shellQuote(group)} of ${shellQuote(source)}`
}
