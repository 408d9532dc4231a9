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
])('%j means the id, unless an event has exactly this text as its id', (text) => {
  const spellings = spellingsOf(text)
  expect([spellings[0], spellings.at(-1)]).toEqual([text, ID])
})

it.each([ID, '3fa9c1', 'billing/Order 17.', `billing/${ID}`, `${ID}@0123456789abcdef`, `${ID},${OTHER}`])(
  '%j has no other spelling',
  (text) => expect(spellingsOf(text)).toEqual([text]),
)

it('keeps the case and the punctuation of an id that is not hexadecimal', () => {
  expect(spellingsOf("'billing/Order 17.'\r").at(-1)).toBe('billing/Order 17.')
})

it.each([
  [`${ID}\r\n\r\n${OTHER}\r\n`, [ID, OTHER]],
  [`${ID} ${OTHER}`, [ID, OTHER]],
  ['a/order 1\r\na/order 2', ['a/order 1', 'a/order 2']],
  [`${ID},${OTHER}`, [`${ID},${OTHER}`]],
  ['\uFEFF\r', []],
])('splits %j', (text, ids) => expect(splitIds(text)).toEqual(ids))

it.each([
  [ID, OTHER],
  ['a/order 1', 'a/order 2'],
])('finds %s and %s in a file in UTF-16', (...ids) => {
  const little = Buffer.from(`\uFEFF${ids.join('\r\n')}\r\n`, 'utf16le')
  // A shell drops the zero bytes, and `readFile` keeps them.
  for (const text of [little.toString(), Buffer.from(little).swap16().toString()])
    for (const read of [text, text.replaceAll('\0', '')])
      expect(splitIds(read).map((part) => spellingsOf(part).at(-1))).toEqual(ids)
})
