import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, inject, it } from 'vitest'
import { loadEnvFiles } from '../../../src/cli/env-files.ts'

function load(contents: readonly (string | Buffer)[], env: NodeJS.ProcessEnv = {}) {
  const folder = mkdtempSync(join(inject('testFiles'), 'env-'))
  const files = contents.map((content, n) => {
    writeFileSync(join(folder, `${n}.env`), content)
    return join(folder, `${n}.env`)
  })
  return { warnings: loadEnvFiles(files, env).warnings, env }
}

const [BOM, FIRST, SECOND] = ['\uFEFF', 'CITY="Köln €"\r\n', 'STAGE=dev\r\n']
const env = { CITY: 'Köln €', STAGE: 'dev' }
const utf16 = (text: string) => Buffer.from(text, 'utf16le')

it.each([
  ['UTF-8', FIRST + SECOND],
  ['UTF-8 with a byte order mark', BOM + FIRST + SECOND],
  ['two concatenated UTF-8 parts with byte order marks', BOM + FIRST + BOM + SECOND],
  ['UTF-8 with CR line endings', (FIRST + SECOND).replaceAll('\n', '')],
  ['UTF-16 LE', utf16(BOM + FIRST + SECOND)],
  ['UTF-16 BE', utf16(BOM + FIRST + SECOND).swap16()],
])('an env file in %s is read without warnings', (_, content) => {
  expect(load([content])).toEqual({ env, warnings: [] })
})

it.each([
  ['Windows-1252', [Buffer.from(`CITY="Köln \x80"\r\n${SECOND}`, 'latin1')], 'Windows-1252'],
  ['UTF-8 with a comment in Latin-1', [Buffer.from('# für\n', 'latin1'), Buffer.from(FIRST + SECOND)], 'Windows-1252'],
  ['UTF-8 with UTF-16 lines appended by PowerShell', [Buffer.from(FIRST), utf16(SECOND)], 'PowerShell'],
  ['UTF-32', [utf16((BOM + FIRST + SECOND).replace(/./gs, '$&\0'))], 'UTF-32'],
  ['UTF-16 LE without a byte order mark', [utf16(SECOND)], 'UTF-16 without a byte order mark'],
  ['UTF-16 BE without a byte order mark', [utf16(SECOND).swap16()], 'UTF-16 without a byte order mark'],
  ['UTF-16 that is cut off', [utf16(BOM + SECOND).subarray(0, -1)], 'not valid UTF-16LE'],
])('an env file in %s is refused, and sets nothing', (_, parts, cause) => {
  const env = {}
  expect(() => load([Buffer.concat(parts)], env)).toThrow(new RegExp(`0\\.env .*${cause}.* Save the file as UTF-8`))
  expect(env).toEqual({})
})

it('the CLI warns that references such as $HOST in an env file are not expanded', () => {
  const { env, warnings } = load([`A=desk@\${DOMAIN}\nB=$HOST/desk\nC=\${PORT:-80}\nHASH=$2b$10$Abc\nPRICE=$5`])
  expect(env['A']).toBe(`desk@\${DOMAIN}`)
  expect(warnings).toEqual([expect.stringContaining('references in A, B, C are not expanded')])
  expect(warnings.join()).not.toContain('desk@')
})

it('the CLI omits the warning about an unexpanded $HOST if the variable that contains it is overridden', () => {
  expect(load(['A=$HOST\nB=$HOST', '', 'B=later'], { A: '' })).toEqual({ env: { A: '', B: 'later' }, warnings: [] })
})

it.each([
  'MAIL_KEY= \n',
  'MAIL_KEY=\t \r\n',
  'MAIL_KEY= \r',
  'export MAIL_KEY=\n',
  '  export MAIL_KEY = \n\n',
  'MAIL_KEY= \n# a comment\n',
  '# MAIL_KEY="old\nMAIL_KEY= \n',
])('the blank value in %j does not swallow the next variable', (blank) => {
  expect(load([`${blank}ORDERS_TABLE="orders"`]).env).toEqual({ MAIL_KEY: '', ORDERS_TABLE: 'orders' })
})

it.each(['"', "'", '`'])('a value of several lines in %s quotes keeps its trailing blanks', (quote) => {
  const value = 'first= \nsecond= \nthird'
  const { env } = load([`A= \nB=\t\nPEM= ${quote}${value}${quote}\nOWNER=it's me\nC= \nD='d'`])
  expect(env).toEqual({ A: '', B: '', PEM: value, OWNER: "it's me", C: '', D: 'd' })
})

it.each(['A="a"\n  # OLD= \n', 'A="a"\n\t# OLD="b\n', 'A=a\n# OLD= \n'])(
  'the comment in %j is no variable, and does not swallow the next one',
  (start) => {
    expect(load([`${start}ORDERS_TABLE="orders"`]).env).toEqual({ A: 'a', ORDERS_TABLE: 'orders' })
  },
)

it('a blank value does not close the lone quote of an earlier value', () => {
  expect(load(['SECRET="a1\nPORT=80\nEMPTY=\nLAST= ']).env).toEqual({ SECRET: '"a1', PORT: '80', EMPTY: '', LAST: '' })
})
