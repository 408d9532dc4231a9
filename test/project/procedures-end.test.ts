import { expect, it } from 'vitest'
import { anchorsOf, linkedSections, readSection } from '../support/project/pages.ts'

/** The pages whose sections are procedures that lead to each other. */
const PAGES = [
  'docs/guides/changes.md',
  'docs/guides/workers.md',
  'docs/operate/lost-events.md',
  'docs/operate/runbook.md',
]

it('no procedure leads back to itself through its links', async () => {
  const links = new Map<string, readonly string[]>()
  for (const page of PAGES)
    for (const anchor of anchorsOf(await readSection(page)))
      links.set(`${page}#${anchor}`, await linkedSections(`${page}#${anchor}`))

  const circlesFrom = (section: string, path: readonly string[]): readonly string[] => {
    if (path.includes(section)) return [[...path.slice(path.indexOf(section)), section].join(' → ')]
    return (links.get(section) ?? []).flatMap((next) => circlesFrom(next, [...path, section]))
  }

  expect(links.get('docs/guides/changes.md#roll-back')).toContain('docs/guides/changes.md#send-missed-events')
  expect(
    new Set(links.keys().flatMap((section) => circlesFrom(section, []))),
    'Put the instruction into the step, and remove the link that leads back',
  ).toEqual(new Set())
})
