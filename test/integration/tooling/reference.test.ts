import { expect, it } from 'vitest'
import { renewReference } from '../../../docs/build-reference.ts'
import { readPages } from '../../support/pages.ts'

it('docs/reference.md has all options and errors, with the comments of the code', { timeout: 60_000 }, async () => {
  const page = (await readPages()).get('docs/reference.md') ?? ''
  expect(page.match(/^.*\| +(?:required )?\| +\|$/gm) ?? [], 'options without a comment').toEqual([])
  expect(page, 'docs/reference.md is out of date. Run `npm run docs`').toBe(renewReference(page))
})
