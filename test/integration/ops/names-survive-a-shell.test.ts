import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { shellQuote } from '../../../src/base/words.ts'
import { commandLine, withSystemFlags } from '../../../src/ops/command-line.ts'

it('shellQuote quotes any name so that it round-trips through bash', () => {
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
  const line = names.map(shellQuote).join(' ')
  expect(line).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u)
  expect(execFileSync('bash', ['-c', `printf '%s\\0' ${line}`], { encoding: 'utf8' }).split('\0')).toEqual([
    ...names,
    '',
  ])
})

it.each(['shop', '-shop', "-it's -- $(here)", '-a\n\\ -- b'])(
  'a suggested CLI command keeps `--region` as a flag next to the positional argument %j',
  (name) => {
    const line = withSystemFlags(commandLine('show', [name], { group: `a -- ${name}`, key: name }), ' --region r')
    const words = execFileSync('bash', ['-c', `printf '%s\\0' ${line}`], { encoding: 'utf8' }).split('\0')
    const flags = [
      '--group',
      `a -- ${name}`,
      ...(name === 'shop' ? ['--key', name] : [`--key=${name}`]),
      '--region',
      'r',
    ]
    expect(words).toEqual(name === 'shop' ? ['show', name, ...flags, ''] : ['show', ...flags, '--', name, ''])
  },
)
