import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { SiteConfig } from 'vitepress'
import { readSidebar } from './sidebar.ts'

/**
 * Puts each page's Markdown beside its HTML, and lists the sidebar's pages in `llms.txt`.
 *
 * `vitepress-plugin-llms` would move each folder's index page up a level, which breaks the relative links to and from it.
 */
export function writeLlmsTxt({ srcDir, outDir, site }: SiteConfig): void {
  cpSync(srcDir, outDir, { recursive: true })

  const overview = { text: 'Overview', items: [{ text: 'README', link: '/index.md' }] }
  const sections = [overview, ...readSidebar()].flatMap(({ text, items }) => [
    `## ${text}`,
    items.map((item) => `- [${item.text}](${site.base}${item.link.slice(1)})`).join('\n'),
  ])
  writeFileSync(join(outDir, 'llms.txt'), `${[`# ${site.title}`, `> ${site.description}`, ...sections].join('\n\n')}\n`)
}
