import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { readPages } from '../../support/project/pages.ts'

// Without ids, `discard --handler` would select all dead letters of that handler.
it.skipIf(process.platform === 'win32')("the manual's `xargs` runs no command for an empty list", async () => {
  const manual = [...(await readPages()).values()].join('\n')
  const uses = new Set(manual.match(/(?<=\bxargs )-[-\w ]*?\d+/g))
  expect(uses.size).toBeGreaterThan(0)

  for (const flags of uses) {
    const run = (input: string) => execFileSync('xargs', [...flags.split(' '), 'echo', 'discard'], { input }).toString()
    expect([run(''), run('\n'), run('a\nb\n')], flags).toEqual(['', '', 'discard a b\n'])
  }
})
