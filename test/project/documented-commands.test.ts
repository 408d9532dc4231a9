import { expect, it } from 'vitest'
import { HARMFUL, readPages } from '../support/project/pages.ts'

it('the docs never show --yes on a CLI command that can rerun or drop events', async () => {
  // Without --yes these commands are dry runs, so they are safe to copy.
  const commands = [...(await readPages())].flatMap(([page, text]) =>
    Array.from(text.matchAll(/(?:dynamodb-outbox |`)([a-z-]+ [^`\n]*)/g), ([, line = '']) => ({ page, line })),
  )
  const harmful = commands.filter(({ line }) => HARMFUL.test(line))
  expect(harmful.length).toBeGreaterThan(5)
  expect(
    harmful.filter(({ line }) => line.includes('--yes')),
    'Show the dry run, and say in the text that --yes applies it',
  ).toEqual([])
})
