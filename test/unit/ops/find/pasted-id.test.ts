import { expect, it } from 'vitest'
import { spellingsOf, splitIds } from '../../../../src/ops/find/pasted-id.ts'

const ID = '3fa9c1d2-5b0e-4c47-9a53-0d1f6c2e8b74'
const OTHER = ID.replace('3f', '4e')

it.each([
  ['with a trailing carriage return', `${ID}\r`],
  ['with a trailing CRLF', `${ID}\r\n`],
  ['with a byte order mark', `\uFEFF${ID}`],
  ['with invisible whitespace', `\u00A0${ID}\u200B\t`],
  ['with a no-break space in Windows-1252', `${ID}\uFFFD\r`],
  ['in curly quotes in Windows-1252', `\uFFFD${ID}\uFFFD,`],
  ['in double quotes', `"${ID}"`],
  ['as an indented item of a JSON array', `  "${ID}",\r`],
  ['in single quotes', `'${ID}'`],
  ['in backticks', `\`${ID}\``],
  ['in curly quotes', `“${ID}”`],
  ['with trailing semicolons', `${ID};;`],
  ['in parentheses at the end of a sentence', `(${ID}).`],
  ['with the borders of a table cell', `│ ${ID} │`],
  ['as a JSON property', `"eventId": "${ID}",`],
  ['as id=value', `id=${ID}`],
  ['with ANSI color codes', `\u001b[32m${ID}\u001b[0m`],
  ['as a urn:uuid: URN', `urn:uuid:${ID}`],
  ['as an uppercase GUID in braces', `{${ID.toUpperCase()}}`],
  ['with non-breaking hyphens', ID.replaceAll('-', '\u2011')],
])('recognizes an event id that is pasted %s', (_, text) => {
  const spellings = spellingsOf(text)
  expect([spellings[0], spellings.at(-1)]).toEqual([text, ID])
})

it.each([
  ['a plain UUID', ID],
  ['the start of a UUID', '3fa9c1'],
  ['a custom id with a space and a period', 'billing/Order 17.'],
  ['a custom id whose last letter is not valid UTF-8', 'menu/caf\uFFFD'],
  ['a UUID with a source prefix', `billing/${ID}`],
  ['a UUID with an @ suffix', `${ID}@0123456789abcdef`],
  ['two UUIDs joined by a comma', `${ID},${OTHER}`],
])('leaves a pasted event id unchanged if it is %s', (_, text) => expect(spellingsOf(text)).toEqual([text]))

it('a pasted non-hexadecimal id keeps its case and punctuation', () => {
  expect(spellingsOf("'billing/Order 17.'\r").at(-1)).toBe('billing/Order 17.')
})

it.each([
  ['is split at line breaks, ignoring empty lines', `${ID}\r\n\r\n${OTHER}\r\n`, [ID, OTHER]],
  ['is split at a space between UUIDs', `${ID} ${OTHER}`, [ID, OTHER]],
  ['is split at a no-break space in Windows-1252', `${ID}\uFFFD${OTHER}\n\uFFFD\n`, [ID, OTHER]],
  ['is not split at a space inside a custom id', 'a/order 1\r\na/order 2', ['a/order 1', 'a/order 2']],
  ['is not split at a comma', `${ID},${OTHER}`, [`${ID},${OTHER}`]],
  ['is empty if it has only a byte order mark and a line break', '\uFEFF\r', []],
])('a pasted list of event ids %s', (_, text, ids) => expect(splitIds(text)).toEqual(ids))

it.each([
  ['UUID event ids', ID, OTHER],
  ['custom event ids with spaces', 'a/order 1', 'a/order 2'],
])('extracts %s from a UTF-16 file', (_, ...ids) => {
  const little = Buffer.from(`\uFEFF${ids.join('\r\n')}\r\n`, 'utf16le')
  // Test with and without UTF-16's NUL bytes, because a shell drops them and `readFile` keeps them.
  for (const text of [little.toString(), Buffer.from(little).swap16().toString()])
    for (const read of [text, text.replaceAll('\0', '')])
      expect(splitIds(read).map((part) => spellingsOf(part).at(-1))).toEqual(ids)
})
