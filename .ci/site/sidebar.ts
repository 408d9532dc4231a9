import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pageOf, ROOT } from './copy-pages.ts'

type Item = { readonly text: string; readonly link: string }
type Section = { readonly text: string; readonly collapsed: boolean; readonly items: Item[] }

const INDEX = 'docs/README.md'
const REFERENCE = 'docs/reference/README.md'

/** The sections of the manual's index with their links, and the pages of the API reference. The last three start closed. */
export function readSidebar(): Section[] {
  const sections = sectionsOf(INDEX)
    .slice(1)
    .map((section) => ({
      text: section.slice(0, section.indexOf('\n')),
      collapsed: /^(Look up|Internals)/.test(section),
      items: itemsOf(section, INDEX),
    }))
  const [entries = ''] = sectionsOf(REFERENCE)
  const items = itemsOf(entries, REFERENCE).filter(({ link }) => link.startsWith('/docs/reference/'))
  return sections.toSpliced(-1, 0, { text: 'API', collapsed: true, items })
}

const sectionsOf = (page: string): string[] => readFileSync(join(ROOT, page), 'utf8').split(/^## /m)

/** A link in the middle of a sentence starts in lower case, and cannot stand alone. It gets the title of its page. */
function itemsOf(section: string, page: string): Item[] {
  return Array.from(section.matchAll(/\[([^\]]+)\]\(([^)#]+)[^)]*\)/g), ([, label = '', link = '']) => {
    const path = join(dirname(page), link)
    const [, title = label] = /^# (.+)/.exec(readFileSync(join(ROOT, path), 'utf8')) ?? []
    return { text: (/^[a-z]/.test(label) ? title : label).replaceAll('`', ''), link: `/${pageOf(path)}` }
  })
}
