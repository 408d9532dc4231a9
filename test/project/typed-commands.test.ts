import { globSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { commandsBeside } from '../e2e/deploy/pages.ts'
import { readCommands } from '../support/pages.ts'

// The deployment test checks at its end what it has really typed. This finds a forgotten page without deploying.
const source = globSync('test/e2e/deploy/*.ts').map((file) => readFileSync(file, 'utf8'))
const followed = source.join().match(/(?<=(follow|typeDocumented)\(\s*')[^']+/g) ?? []

it('the deployment test follows every page that has commands', async () => {
  expect(await commandsBeside((await Promise.all(followed.map(readCommands))).flat())).toEqual([])
})

it.each(followed.filter((page) => page.includes('#')))('%s, which it follows, has commands', async (section) => {
  expect(await readCommands(section)).not.toEqual([])
})
