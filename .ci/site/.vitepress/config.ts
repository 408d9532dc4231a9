import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineConfig, type MarkdownRenderer } from 'vitepress'
import { copyPages, ROOT } from '../copy-pages.ts'
import { readSidebar } from '../sidebar.ts'

const { name, description, version, repository } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))

copyPages(join(ROOT, '.ci/site/pages'))

/** The anchor that GitHub gives a heading, which the links of the manual use. */
const slugify = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, '')
    .replaceAll(' ', '-')

function renderAsOnGitHub(markdown: MarkdownRenderer): void {
  const { rules } = markdown.renderer
  const { fence } = rules
  rules['fence'] = (tokens, index, ...more) => {
    const { info, content = '' } = tokens[index] ?? {}
    if (info === 'mermaid') return `<MermaidDiagram source="${markdown.utils.escapeHtml(content)}" />`
    return fence?.(tokens, index, ...more) ?? ''
  }
  // Vue would evaluate {{ … }} in it.
  rules['code_inline'] = (tokens, index) =>
    `<code v-pre>${markdown.utils.escapeHtml(tokens[index]?.content ?? '')}</code>`
}

/**
 * Ranks the manual above the API reference, and that above what contributors read. A page that is named after a word comes
 * first for it, and the list of errors for an error code. This function runs in the browser, without the rest of this file.
 */
function boostDocument(id: string, word: string): number {
  const named = id.replace(/^.*\/|\.html.*/g, '').includes(word) ? 2 : 1
  if (/\/(internals\/|architecture|CONTRIBUTING|CHANGELOG)/.test(id)) return 0.3 * named
  if (id.includes('/reference/errors.')) return word.includes('_') ? 5 : 2 * named
  if (id.includes('/reference/guarantees.')) return 1.5 * named
  return (/\/(reference|examples)\//.test(id) ? 0.5 : 1) * named
}

export default defineConfig({
  title: name,
  description,
  lang: 'en-US',
  srcDir: 'pages',
  outDir: 'dist',
  // GitHub Pages serves a repository's site below its name.
  base: process.env['SITE_BASE'] ?? '/',
  // Without an icon, a browser asks for /favicon.ico.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  markdown: { anchor: { slugify }, attrs: { disable: true }, config: renderAsOnGitHub },
  // Mermaid is large, and only pages with a diagram load it.
  vite: { build: { chunkSizeWarningLimit: 3000 } },
  themeConfig: {
    nav: [
      { text: 'Get started', link: '/docs/start/get-started' },
      { text: 'All pages', link: '/docs/' },
      { text: version, link: '/CHANGELOG' },
      ...(repository ? [{ text: 'GitHub', link: repository.url.replace(/^git\+|\.git$/g, '') }] : []),
    ],
    sidebar: readSidebar(),
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: {
          // An error code stays one word.
          options: { tokenize: (text: string) => text.split(/[^\p{L}\p{N}_]+/u) },
          searchOptions: { combineWith: 'AND', boostDocument },
        },
      },
    },
  },
})
