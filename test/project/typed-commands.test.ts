import { globSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { commandsBeside } from '../e2e/deploy/pages.ts'
import { readCommands } from '../support/project/pages.ts'

// The e2e deployment test runs the documented commands, and checks at the end that it missed none. Scanning its source
// here detects a missed docs page without deploying.
const source = globSync('test/e2e/deploy/*.ts').map((file) => readFileSync(file, 'utf8'))
const followed = source.join().match(/(?<=(follow|typeCommands|typeDocumented)\(\s*')[^']+/g) ?? []

it('every shell command in the docs is run by the deployment test or another CI check', async () => {
  expect(
    await commandsBeside((await Promise.all(followed.map(readCommands))).flat()),
    'Pass its section to `follow` or `typeCommands` in test/e2e/deploy. An `aws` command that only reads needs no test',
  ).toEqual([])
})

it.each(followed.filter((page) => page.includes('#')))(
  'a docs section that the deployment test runs still contains commands: %s',
  async (section) => {
    expect(await readCommands(section), 'Update the step in test/e2e/deploy that names this section').not.toEqual([])
  },
)
