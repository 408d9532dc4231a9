import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { shellWord } from '../../../src/ops/words.ts'

it('a printed name is text in a terminal, and the same name after a shell has read it', () => {
  const names = [
    'order/17',
    '',
    'São  Paulo',
    "O'Brien",
    '$(echo x) `echo y`',
    '*',
    '~',
    'a\nb',
    "\u001b[31m'\\",
    'x\u202ey',
  ]
  const line = names.map(shellWord).join(' ')
  expect(line).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u)
  expect(execFileSync('bash', ['-c', `printf '%s\\0' ${line}`], { encoding: 'utf8' }).split('\0')).toEqual([
    ...names,
    '',
  ])
})
