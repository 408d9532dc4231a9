import { expect, it } from 'vitest'
import { spellingsOf, splitIds } from '../../../../src/ops/find/pasted-id.ts'

const ID = '3fa9c1d2-5b0e-4c47-9a53-0d1f6c2e8b74'
const OTHER = ID.replace('3f', '4e')

it.each([
  `${ID}\r`,
  `${ID}\r\n`,
  `\uFEFF${ID}`,
  `\u00A0${ID}\u200B\t`,
  `"${ID}"`,
  `  "${ID}",\r`,
  `'${ID}'`,
  `\`${ID}\``,
  `“${ID}”`,
  `${ID};;`,
  `(${ID}).`,
  `│ ${ID} │`,
  `"eventId": "${ID}",`,
  `id=${ID}`,
  `\u001b[32m${ID}\u001b[0m`,
  `urn:uuid:${ID}`,
  `{${ID.toUpperCase()}}`,
  ID.replaceAll('-', '\u2011'),
])('extracts the event id from pasted text: %j', (text) => {
  const spellings = spellingsOf(text)
  expect([spellings[0], spellings.at(-1)]).toEqual([text, ID])
})

it.each([ID, '3fa9c1', 'billing/Order 17.', `billing/${ID}`, `${ID}@0123456789abcdef`, `${ID},${OTHER}`])(
  'leaves a pasted event id unchanged if it needs no cleanup: %j',
  (text) => expect(spellingsOf(text)).toEqual([text]),
)

it('a pasted non-hexadecimal id keeps its case and punctuation', () => {
  expect(spellingsOf("'billing/Order 17.'\r").at(-1)).toBe('billing/Order 17.')
})

it.each([
  [`${ID}\r\n\r\n${OTHER}\r\n`, [ID, OTHER]],
  [`${ID} ${OTHER}`, [ID, OTHER]],
  ['a/order 1\r\na/order 2', ['a/order 1', 'a/order 2']],
  [`${ID},${OTHER}`, [`${ID},${OTHER}`]],
  ['\uFEFF\r', []],
])('splits pasted text into event ids: %j', (text, ids) => expect(splitIds(text)).toEqual(ids))

it.each([
  [ID, OTHER],
  ['a/order 1', 'a/order 2'],
])('extracts event ids from a UTF-16 file: %s and %s', (...ids) => {
  const little = Buffer.from(`\uFEFF${ids.join('\r\n')}\r\n`, 'utf16le')
  // Test with and without UTF-16's NUL bytes, because a shell drops them and `readFile` keeps them.
  for (const text of [little.toString(), Buffer.from(little).swap16().toString()])
    for (const read of [text, text.replaceAll('\0', '')])
      expect(splitIds(read).map((part) => spellingsOf(part).at(-1))).toEqual(ids)
})
