import { stripVTControlCharacters } from 'node:util'

/* How an id looks after its way through a file, a spreadsheet, a chat or a log line. */

/** Line ends, spaces of any kind, a byte order mark, and other characters that you cannot see. */
const BLANK = /^[\s\p{Cc}\p{Cf}]+|[\s\p{Cc}\p{Cf}]+$/gu
/** What is left of a file in UTF-16 that was read as UTF-8: its byte order mark, and the second byte of each character. */
const OF_UTF_16 = /^\uFFFD{2}|\0/g
const QUOTED = /^(?:"(.+)"|'(.+)'|`(.+)`|[“„](.+)[”“]|[‘‚](.+)[’‘]|«(.+)»)[,;]?$/su
/** A UUID or its first characters, with the name of a field in front, or punctuation and borders of a table around it. */
const IN_TEXT =
  /^[\s"'`“„‘([{<|│]*(?:(?:event[_ -]?)?id["']?\s*[:=]\s*["']?|urn:uuid:)?([0-9a-f][0-9a-f-]{5,35})[\s"'`”“’)\]}>|│,;:.…]*$/iu
const DASH = /[\u2010-\u2015\u2212]/g
/** An id of another program can be this long. Longer text is not searched for patterns. */
const LONGEST = 2048

/**
 * The ids that a text may mean, the most literal first. The text itself comes first, because the id that another program
 * gave its event can contain any character. Empty if the text is blank.
 */
export function spellingsOf(text: string): readonly string[] {
  if (text.length > LONGEST) return [text]
  const trimmed = stripVTControlCharacters(text.replace(OF_UTF_16, '')).replace(BLANK, '')
  if (trimmed === '') return []
  const bare = QUOTED.exec(trimmed)?.slice(1).join('').replace(BLANK, '') || trimmed
  const [, hex = []] = IN_TEXT.exec(bare.replace(DASH, '-')) ?? []
  return [...new Set([text, trimmed, bare, ...[hex].flat().flatMap((id) => [id, id.toLowerCase()])])]
}

/** Splits one argument that has a list of ids: one on each line, or UUIDs with spaces between them. */
export function splitIds(text: string): readonly string[] {
  const isId = (part: string): boolean => spellingsOf(part).length > 0
  const words = text.split(/\s+/).filter(isId)
  const areUuids = words.every((word) => spellingsOf(word).some(isOwnId))
  return areUuids ? words : text.split(/\r\n?|\n/).filter(isId)
}

/** Whether this is a UUID as this package writes it. */
export function isOwnId(id: string): boolean {
  return /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(id)
}
